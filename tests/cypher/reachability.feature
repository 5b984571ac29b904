Feature: Where only the distinct ends of paths matter, the paths are not enumerated

  Scenario Outline: A clique has too many paths to list
    Given having executed:
      """
      UNWIND range(1, 14) AS i CREATE (:Peak {i: i})
      """
    And having executed:
      """
      MATCH (a:Peak), (b:Peak) WHERE a.i < b.i CREATE (a)-[:ROPE]->(b)
      """
    When executing query:
      """
      MATCH (:Peak {i: 1})-[:ROPE*]-(b) WHERE b.i > 11 <result>
      """
    Then the rows should be, in order: <rows>

    Examples:
      | result                             | rows             |
      | RETURN count(DISTINCT b), max(b.i) | [3, 14]          |
      | RETURN DISTINCT b.i ORDER BY b.i   | [12], [13], [14] |

  Scenario Outline: The start is an end only if it lies on a cycle that is short enough
    Given having executed:
      """
      CREATE (tail:Stop {i: 0})-[:RAIL]->(a:Stop {i: 1})-[:RAIL]->(:Stop {i: 2})-[:RAIL]->(:Stop {i: 3})-[:RAIL]->(:Stop {i: 4})-[:RAIL]->(a)
      """
    When executing query:
      """
      MATCH (a:Stop)<pattern>(b) WHERE a.i - b.i = 0 RETURN count(DISTINCT b)
      """
    Then the rows should be, in order: <rows>

    Examples:
      | pattern     | rows |
      | -[*1..3]-   | [0]  |
      | -[*1..4]-   | [4]  |
      | -[*]-       | [4]  |
      | -[*1..3]->  | [0]  |
      | <-[*1..4]-  | [4]  |
      | -[*0..1]-   | [5]  |
