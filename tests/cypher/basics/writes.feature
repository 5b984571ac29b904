Feature: Writing clauses

  Background:
    Given the people graph

  Scenario Outline: The next clause sees a write
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                                                                    | rows             |
      | MATCH (a:Person) CREATE (:Person) WITH count(*) AS c MATCH (b:Person) RETURN c, count(b) | [3, 6]           |
      | MATCH (a:City), (b:City) SET a.size = 1 RETURN b.size                                    | [1]              |
      | MATCH (a:City) WITH a, [a] AS l, {k: a} AS m SET a.size = 1 RETURN l[0].size, m.k.size   | [1, 1]           |
      | UNWIND [1, 2, 3] AS x MATCH (a:City) SET a.n = coalesce(a.n, 0) + x RETURN DISTINCT a.n  | [6]              |
      | MATCH (a:City) SET a += {x: 1, name: null} RETURN a                                      | [(:City {x: 1})] |
      | MATCH (a:City) SET a = {x: 1}, a:Big REMOVE a:City, a.x RETURN a                         | [(:Big)]         |
      | MATCH (a:City) DETACH DELETE a WITH 1 AS x MATCH (b) RETURN count(b)                     | [3]              |
      | FOREACH (x IN [1, 2] \| CREATE (:New {x: x}) MERGE (:Newer)) WITH 1 AS y MATCH (n) RETURN count(n) | [7]              |
      | CREATE (a:New) RETURN a LIMIT 0                                                          |                  |

  Scenario Outline: MERGE creates what is missing once
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                          | rows     |
      | UNWIND [1, 2, 1, 1.0] AS x MERGE (a:New {x: x}) WITH count(*) AS rows MATCH (b:New) RETURN rows, count(b) | [4, 2]   |
      | UNWIND [1, 1, 1] AS x MERGE (a:New {x: x}) ON CREATE SET a.c = 1 ON MATCH SET a.c = a.c + 1 RETURN DISTINCT a.c | [3]      |
      | UNWIND [1, 2, 3] AS x MERGE (a:New {x: 1}) ON CREATE SET a.x = x WITH count(*) AS y MATCH (b:New) RETURN b.x | [1]      |
      | UNWIND [1, 2] AS x MERGE (a:New {x: 1}) ON CREATE SET a.x = 2 WITH count(*) AS y MATCH (b:New) RETURN b.x | [2], [2] |
      | MATCH (a:Person), (b:City) MERGE (a)-[r:LIKES]->(b) WITH count(*) AS x MATCH ()-[r:LIKES]->() RETURN count(r) | [3]      |
      | MATCH (a:Person), (b:Person) MERGE (a)-[:NEAR]-(b) WITH count(*) AS x MATCH ()-[r:NEAR]->() RETURN count(r) | [6]      |
      | MERGE p = (:New)-[:R]->(:New) RETURN length(p) | [1]      |

  Scenario Outline: Subqueries in the actions of MERGE
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                                                             | rows                                           |
      | UNWIND ['Ann', 'Dan', 'Dan'] AS x MERGE (p:Person {name: x}) ON CREATE SET p.new = COUNT { (:Person) } ON MATCH SET p.out = COUNT { (p)-->() } RETURN p.name, p.new, p.out | ['Ann', null, 2], ['Dan', 4, 0], ['Dan', 4, 0] |
      | MATCH (a:Old), (b:City) MERGE (a)-[r:LIKES]->(b) ON CREATE SET r.to = endNode(r).name RETURN r.to | ['Rome']                                       |
      | MERGE (:City) ON MATCH SET (CASE WHEN EXISTS { () } THEN null END).x = 1 RETURN 1 | [1]                                            |

  Scenario: MERGE refuses NaN
    When executing query:
      """
      MERGE ({v: 0.0 / 0.0})
      """
    Then a SemanticError should be raised at runtime: *
    And the error message should contain: NaN
