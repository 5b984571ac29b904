Feature: Hops without a type, in a graph with many types

  # A ring of 60 nodes, in which each relationship has a type of its own. Node 0 is also a hub, and has a loop.
  Background:
    Given an empty graph
    And having executed:
      """
      UNWIND range(0, 59) AS i CREATE (n:N:$(['Even', 'Odd'][i % 2]) {i: i}) WITH collect(n) AS all
      UNWIND range(0, 59) AS i WITH i, all[i] AS a, all[(i + 1) % 60] AS b, all[0] AS hub
      CREATE (a)-[:$('RING' + i)]->(b), (hub)-[:$('SPOKE' + i % 40)]->(a)
      """

  Scenario Outline: Each operator finds every type
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement | result |
      | MATCH (a:N) OPTIONAL MATCH (a)--(b) RETURN count(b) AS v | 239 |
      | MATCH (:N {i: 0})-->(b:Odd) RETURN count(b) AS v | 31 |
      | MATCH (:N {i: 0})<-[r]-() WITH type(r) AS t ORDER BY t RETURN collect(t) AS v | ['RING59', 'SPOKE0'] |
      | MATCH (:N {i: 50})-[r]-() WITH type(r) AS t ORDER BY t RETURN collect(t) AS v | ['RING49', 'RING50', 'SPOKE10'] |
      | MATCH (a:N {i: 0}), (b:N {i: 59}) MATCH (a)-[r]-(b) RETURN count(r) AS v | 2 |
      | MATCH (a:N {i: 0})-->(b)-->(c)<--(a) RETURN count(*) AS v | 62 |
      | MATCH (:N {i: 50})-[*1..3]->(b) RETURN sum(b.i) AS v | 156 |
      | MATCH (:N {i: 50})-[*]->(b) RETURN count(DISTINCT b) AS v | 60 |
      | MATCH p = (:N {i: 58})-[*3]->() RETURN count(p) AS v | 61 |
      | MATCH p = shortestPath((:N {i: 55})-[*]->(:N {i: 30})) RETURN length(p) AS v | 6 |
      | CREATE () WITH 1 AS one MATCH ()-[r]->() RETURN count(r) AS v | 120 |
      | MATCH (a:N) SET a.seen = true WITH a MATCH (a)-[r]-() RETURN count(r) AS v | 239 |
