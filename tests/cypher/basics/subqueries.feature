Feature: Subqueries

  Background:
    Given the people graph

  Scenario Outline: A subquery runs for each row
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                                                                           | rows             |
      | MATCH (a:Person) WHERE exists { (a)-[:LIKES]->() } RETURN a.name                                | ['Ann']          |
      | MATCH (a:Person) WHERE (a)-[:LIKES]->() OR a:Old RETURN a.name                                  | ['Ann'], ['Cid'] |
      | MATCH (a:Person) WHERE exists { MATCH (a)-->(b) WITH count(b) + a.age AS n WHERE n = 32 RETURN n } RETURN a.name | ['Ann']          |
      | MATCH (a:Old) RETURN COLLECT { MATCH (b:Person) WHERE b <> a RETURN b.age ORDER BY b.age DESC } | [[40, 30]]       |
      | MATCH (a:Person) WITH collect(a) AS all RETURN size([x IN all WHERE (x)-->(:Old)])              | [1]              |
      | MATCH (a:Person) WITH collect(a) AS all RETURN any(x IN all WHERE (x)-->(:Old)), all(x IN all WHERE (x)-->(:Old)) | [true, false]    |
      | MATCH (a:Person) RETURN [x IN collect(a) WHERE (x)-->(:Old) \| x.name]                          | [['Bob']]        |
      | MATCH ()-[r:LIKES]->() RETURN startNode(r).name, endNode(r).name                                | ['Ann', 'Rome']  |
      | UNWIND [1, 2] AS x CALL { WITH x UNWIND range(1, x) AS y RETURN sum(y) AS s } RETURN x, s       | [1, 1], [2, 3]   |
      | UNWIND [1, 2] AS x CALL { CREATE (:New) WITH 1 AS one MATCH (n:New) RETURN count(n) AS c } RETURN x, c | [1, 1], [2, 2]   |
      | CALL { RETURN 1 AS a, 2 AS b UNION ALL RETURN 3 AS b, 4 AS a } RETURN a, b                      | [1, 2], [4, 3]   |

  Scenario Outline: A subquery runs for each row, sorted
    When executing query:
      """
      <query>
      """
    Then the rows should be, in order: <rows>

    Examples:
      | query                                                             | rows                               |
      | MATCH (a:Person) RETURN a.name, COUNT { (a)--() } ORDER BY a.name | ['Ann', 3], ['Bob', 2], ['Cid', 2] |
      | MATCH (a:Person) RETURN [(a)-->(b:City) \| b.name] ORDER BY a.age | [['Rome']], [[]], [[]]             |
      | UNWIND [1, 2] AS x CALL (x) { MATCH (a:Person) RETURN a.age AS age ORDER BY age LIMIT 1 } RETURN x, age | [1, 30], [2, 30]                   |

  Scenario Outline: CALL sees the writes of earlier rows
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query | rows           |
      | MATCH (n:Old) UNWIND [1, 2] AS i CALL (n, i) { MERGE (:M {i: i}) ON CREATE SET n.age = n.age + i } RETURN n.age | [53], [53]     |
      | UNWIND [1, 1, 2] AS i CALL (i) { MERGE (m:M {i: i}) ON CREATE SET m.c = 1 ON MATCH SET m.c = m.c + 1 } WITH count(*) AS all MATCH (m:M) RETURN all, m.c | [3, 2], [3, 1] |
      | MATCH (n:Person)--() CALL { WITH n DETACH DELETE n } WITH count(*) AS all MATCH (m) RETURN all, m.name | [7, 'Rome']    |
