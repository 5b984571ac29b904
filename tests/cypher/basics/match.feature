Feature: MATCH and OPTIONAL MATCH

  Background:
    Given the people graph

  Scenario Outline: Patterns
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                                                                 | rows                             |
      | MATCH (n:City) RETURN n                                                               | [(:City {name: 'Rome'})]         |
      | MATCH (a)-[:KNOWS]->(b {name: 'Bob'}) RETURN a.name                                   | ['Ann']                          |
      | MATCH (a)-[r]->(b) WHERE r.since > 2001 RETURN b.name                                 | ['Cid']                          |
      | MATCH (a:Person\|City) WHERE NOT a:Old RETURN a.name                                  | ['Ann'], ['Bob'], ['Rome']       |
      | MATCH (a:Person&!Old) RETURN a.name                                                   | ['Ann'], ['Bob']                 |
      | MATCH (a WHERE a.age > 40) RETURN a.name                                              | ['Cid']                          |
      | MATCH ()-[r:KNOWS WHERE r.since = 2001]->(b) RETURN b.name                            | ['Bob']                          |
      | MATCH (a {name: 'Ann'})-[:KNOWS*2]->(b) RETURN b.name                                 | ['Cid']                          |
      | MATCH (a {name: 'Ann'})<-[:KNOWS*..2]-(b) RETURN b.name                               | ['Cid'], ['Bob']                 |
      | MATCH p = (:City)<--()-[:KNOWS* {since: 2001}]->() RETURN length(p)                   | [2]                              |
      | MATCH (a {name: 'Ann'})-[:KNOWS]->{2}(b)-[:KNOWS]->*(c) RETURN c.name                 | ['Cid'], ['Ann']                 |
      | MATCH (a)--(b)--(a) RETURN count(*)                                                   | [0]                              |
      | MATCH (a:Old), (b:City) MATCH (a)-->(c)-->(b) RETURN c.name                           | ['Ann']                          |
      | MATCH ()-[r:LIKES]-() MATCH (a)-[r]->(b) RETURN a.name, b.name                        | ['Ann', 'Rome'], ['Ann', 'Rome'] |
      | UNWIND ['Ann', 'Bob', null, 'Ann'] AS x MATCH (p {name: x}) RETURN p.age              | [30], [40], [30]                 |
      | MATCH (a:Person), (b:Person) WHERE a.age = b.age + 10 RETURN a.name                   | ['Bob'], ['Cid']                 |
      | MATCH (a) WHERE elementId(a) = elementId(a) RETURN count(*)                           | [4]                              |
      | MATCH (a:Old) WITH elementId(a) AS id MATCH (b) WHERE elementId(b) = id RETURN b.name | ['Cid']                          |

  Scenario Outline: OPTIONAL MATCH
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                                                    | rows                                          |
      | OPTIONAL MATCH (a:None) RETURN a, a.name, labels(a)                      | [null, null, null]                            |
      | MATCH (a:Person) OPTIONAL MATCH (a)-[r:LIKES]->(b) RETURN a.name, b.name | ['Ann', 'Rome'], ['Bob', null], ['Cid', null] |
      | MATCH (a:City) OPTIONAL MATCH (a)<--(b) WHERE b.age > 30 RETURN b        | [null]                                        |
      | OPTIONAL MATCH (a:None) OPTIONAL MATCH (a)-->(b) RETURN b                | [null]                                        |

  Scenario Outline: Pruning duplicates in a hop changes no result
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                                               | rows                       |
      | MATCH (:Person)--(b) RETURN count(DISTINCT b), min(b.age)           | [4, 30]                    |
      | MATCH (:Person)--(b) RETURN count(DISTINCT b), count(b)             | [4, 7]                     |
      | MATCH (a:Person)--(b) RETURN count(DISTINCT [a, b])                 | [7]                        |
      | MATCH (:Person)-[r]-(b) WHERE r.since = 2002 RETURN DISTINCT b.name | ['Bob'], ['Cid']           |
      | MATCH (:Old)--()--(b) RETURN DISTINCT b.name                        | ['Ann'], ['Bob'], ['Rome'] |
