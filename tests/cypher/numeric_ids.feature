Feature: id()

  Background:
    Given an empty graph
    And having executed:
      """
      UNWIND range(1, 20) AS i CREATE (a:Pier {i: i})-[r:TO {i: i}]->(b:Boat {i: i})
      SET a.id = id(a), r.id = id(r)
      """

  Scenario Outline: Ids are small and distinct, and never change
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement | result |
      | MATCH (a:Pier) WHERE toInteger(toFloat(id(a))) = id(a) RETURN count(a) AS v | 20 |
      | MATCH (a:Pier) RETURN sum(id(a)) >= 0 AS v | true |
      | MATCH (a)-[r]->() WHERE id(a) >= 2^53 OR id(r) >= 2^53 RETURN count(*) AS v | 0 |
      | MATCH (n) RETURN count(DISTINCT id(n)) AS v | 40 |
      | MATCH (a)-[r]->() WHERE a.id = id(a) AND r.id = id(r) RETURN count(*) AS v | 20 |
      | MATCH p = (a {i: 3})-->(b) RETURN [n IN nodes(p) \| id(n)] = [a.id, id(b)] AS v | true |
      | MATCH (a:Pier)--() WITH id(a) AS id, count(*) AS c ORDER BY id(a) RETURN count(id) AS v | 20 |
      | MATCH (a:Pier {i: 3})-[r]->() WITH a, r, a.id AS x, r.id AS y DETACH DELETE a RETURN [id(a), id(r)] = [x, y] AS v | true |
      | MERGE (n:New) ON CREATE SET n.id = id(n) RETURN n.id = id(n) AS v | true |
      | OPTIONAL MATCH (n:Pier {i: 0}) RETURN id(n) AS v | null |

  Scenario Outline: A condition on an id finds what a filter would
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement | result |
      | MATCH (a:Pier {i: 3}) MATCH (n) WHERE id(n) = a.id RETURN n.i AS v | 3 |
      | MATCH (a:Pier {i: 3}) MATCH (n)-->(b) WHERE toFloat(a.id) = id(n) RETURN b.i AS v | 3 |
      | MATCH (a:Pier {i: 3}) MATCH (n:Boat) WHERE id(n) = a.id RETURN count(n) AS v | 0 |
      | MATCH (a:Pier {i: 3}) MATCH (n) WHERE id(n) IN [a.id, a.id, -1, null, 'x', 0.5] RETURN count(n) AS v | 1 |
      | MATCH (a:Pier) WITH collect(a.id) AS ids MATCH (n)--(b) WHERE id(n) IN ids AND NOT id(b) IN ids RETURN count(*) AS v | 20 |
      | MATCH ()-[s {i: 3}]->() MATCH (a)-[r]->(b) WHERE id(r) = s.id RETURN [a.i, r.i, b.i] AS v | [3, 3, 3] |
      | MATCH ()-[s {i: 3}]->() MATCH ()-[r]-() WHERE id(r) IN [s.id] RETURN count(*) AS v | 2 |
      | MATCH ()-[s {i: 3}]->() MATCH ()-[r:FROM]->() WHERE id(r) = s.id RETURN count(*) AS v | 0 |
      | MATCH (a:Pier), (b) WHERE id(a) = id(b) RETURN count(*) AS v | 20 |
      | OPTIONAL MATCH (n) WHERE id(n) = null RETURN n AS v | null |
      | CREATE (a {i: 0})-[s:TO]->() WITH a, s MATCH (n)-[r]->() WHERE id(n) = id(a) AND id(r) = id(s) RETURN n.i AS v | 0 |
      | MATCH (a:Pier {i: 3}) SET a.i = 0 WITH a.id AS id MATCH (n) WHERE id(n) = id RETURN n.i AS v | 0 |
      | MATCH (a:Pier {i: 3}) WITH a, a.id AS id DETACH DELETE a WITH id MATCH (n) WHERE id(n) = id RETURN count(n) AS v | 0 |
      | MATCH (a:Pier {i: 3}), (b:Pier {i: 4}) MATCH (n)-[*]-(m) WHERE id(n) = a.id OR b.id = id(n) OR id(n) = a.id RETURN sum(m.i) AS v | 7 |
      | MATCH (a:Pier {i: 3}), (b:Pier {i: 4}) MATCH (n) WHERE id(n) IN a.none OR id(n) = a.id OR id(n) IN [a.id, b.id] RETURN sum(n.i) AS v | 7 |
      | MATCH (a:Pier {i: 3}) MATCH (n:Pier) WHERE id(n) = a.id OR n.i = 5 RETURN sum(n.i) AS v | 8 |
      | MATCH (a:Pier {i: 3})-->(b) MATCH (n)--(m) WHERE id(n) = a.id OR id(m) = a.id RETURN count(*) AS v | 2 |
      | MATCH (a:Pier {i: 3}) MATCH (n:Pier) WHERE id(n) = a.id OR id(n) IN [n.id] RETURN count(*) AS v | 20 |
