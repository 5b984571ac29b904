Feature: SHORTEST k stops at k, in a graph whose paths could never be enumerated

  Background:
    Given an empty graph
    And having executed:
      """
      UNWIND range(1, 12) AS k CREATE (:N {k: k})
      WITH count(*) AS created
      MATCH (a:N), (b:N) WHERE a.k < b.k CREATE (a)-[:R {w: b.k - a.k}]->(b)
      """

  Scenario Outline: Paths in the order of their length
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement | result |
      | MATCH p = SHORTEST 3 ({k: 1})--+({k: 2}) WITH length(p) AS x ORDER BY x RETURN collect(x) AS v | [1, 2, 2] |
      | MATCH p = SHORTEST 2 GROUPS ({k: 1})--+({k: 2}) RETURN count(*) AS v | 11 |
      | MATCH p = SHORTEST 2 ({k: 1})--{4,}({k: 2}) RETURN collect(length(p)) AS v | [4, 4] |
      | MATCH p = SHORTEST 2 (a {k: 1})--*(a) WITH length(p) AS x ORDER BY x RETURN collect(x) AS v | [0, 3] |
      | MATCH p = SHORTEST 9 ({k: 1})-->+({k: 4}) WITH length(p) AS x ORDER BY x RETURN collect(x) AS v | [1, 2, 2, 3] |
      | MATCH p = SHORTEST 9 ({k: 4})<--{1,2}({k: 1}) WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v | [[4, 1], [4, 2, 1], [4, 3, 1]] |
      | MATCH p = SHORTEST 9 ({k: 1})-[:R {w: 1}]-+({k: 4}) RETURN collect(length(p)) AS v | [3] |
      | MATCH SHORTEST 2 (p = ({k: 1})--+({k: 2}) WHERE length(p) > 2) RETURN collect(length(p)) AS v | [3, 3] |
      | MATCH SHORTEST 2 ({k: 1})--+(b) WHERE b.k > 1 RETURN count(*) AS v | 22 |
      | MATCH ANY 2 ({k: 2})-->+({k: 1}) RETURN count(*) AS v | 0 |
