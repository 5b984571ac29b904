Feature: Shortest paths

  Background:
    Given the people graph

  Scenario Outline: Searches
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                                                                    | rows                      |
      | MATCH p = shortestPath((:Old)-[*]->(:City)) RETURN [n IN nodes(p) \| n.name]             | [['Cid', 'Ann', 'Rome']]  |
      | MATCH (a {name: 'Bob'}), (b:City) RETURN length(shortestPath((a)-[:KNOWS\|LIKES*]-(b)))  | [2]                       |
      | MATCH (a {name: 'Bob'}), (b:City) RETURN shortestPath((a)-[:LIKES*]-(b))                 | [null]                    |
      | MATCH p = shortestPath((:Old)-[*..1]->(:City)) RETURN p                                  |                           |
      | MATCH p = shortestPath(({name: 'Ann'})-[:KNOWS*]-(:Old)) WHERE all(r IN relationships(p) WHERE r.since > 0) RETURN length(p) | [2]                       |
      | MATCH p = shortestPath(({name: 'Ann'})-[rs*]-(:Old)) WHERE none(r IN rs WHERE r.since IS NULL) AND length(p) > 1 RETURN length(p) | [2]                       |
      | MATCH p = ({name: 'Ann'})-[*]->(b) WHERE all(n IN nodes(p) WHERE n:Person) RETURN b.name | ['Bob'], ['Cid'], ['Ann'] |
      | MATCH (a:Old), (b:City) CREATE (a)-[:VIA]->()-[:VIA]->(b) WITH a, b MATCH p = allShortestPaths((a)-[*]->(b)) RETURN length(p) | [2], [2]                  |
      | MATCH (a:City) MATCH p = shortestPath((a)-[*0..]-(a)) RETURN length(p)                   | [0]                       |

  Scenario Outline: A predicate decides which path is the shortest
    When executing query:
      """
      MATCH (a {name: 'Ann'}), (b {name: 'Bob'})
      MATCH p = <function>((a)-[r<length>]-(b))
      WHERE <predicate>
      RETURN length(p)
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | function         | length | predicate                                         | rows |
      | shortestPath     | *      | length(p) > 1                                     | [2]  |
      | shortestPath     | *      | size(r) <> 1 AND length(p) < 3                    | [2]  |
      | shortestPath     | *      | any(n IN nodes(p) WHERE n:Old)                    | [2]  |
      | shortestPath     | *      | any(x IN r WHERE x.since = 2001)                  | [1]  |
      | shortestPath     | *..1   | length(p) > 1                                     |      |
      | shortestPath     | *      | length(p) > 2                                     |      |
      | shortestPath     | *      | length(p) > 1 AND none(n IN nodes(p) WHERE n:Old) |      |
      | allShortestPaths | *      | length(p) > 1                                     | [2]  |
      | allShortestPaths | *      | size(r) <> 1 AND length(p) < 3                    | [2]  |
      | allShortestPaths | *      | any(n IN nodes(p) WHERE n:Old)                    | [2]  |
      | allShortestPaths | *      | any(x IN r WHERE x.since = 2001)                  | [1]  |
      | allShortestPaths | *..1   | length(p) > 1                                     |      |
      | allShortestPaths | *      | length(p) > 2                                     |      |
      | allShortestPaths | *      | length(p) > 1 AND none(n IN nodes(p) WHERE n:Old) |      |

  Scenario Outline: A predicate selects either of two shortest paths
    When executing query:
      """
      CREATE (a)-[:T]->({v: 1})-[:T]->(b), (a)-[:T]->({v: 2})-[:T]->(b)
      WITH a, b
      MATCH p = shortestPath((a)-[*]->(b))
      WHERE nodes(p)[1].v = <v>
      RETURN length(p)
      """
    Then the rows should be, in any order: [2]

    Examples:
      | v |
      | 1 |
      | 2 |
