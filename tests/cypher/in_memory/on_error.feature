Feature: ON ERROR keeps the batches that succeed

  Scenario: ON ERROR CONTINUE
    When executing query:
      """
      UNWIND [1, 2, 3, 0, 5] AS i
      CALL (i) { CREATE (q:Q {v: i}) SET q.w = 1 / i RETURN q } IN 2 CONCURRENT TRANSACTIONS OF 2 ROWS ON ERROR CONTINUE REPORT STATUS AS s
      RETURN i, q.v, s.started, s.committed, s.errorMessage IS NULL AS fine
      """
    Then the result should be, in order:
      | i | q.v  | s.started | s.committed | fine  |
      | 1 | 1    | true      | true        | true  |
      | 2 | 2    | true      | true        | true  |
      | 3 | null | true      | false       | false |
      | 0 | null | true      | false       | false |
      | 5 | 5    | true      | true        | true  |
    When executing control query:
      """
      MATCH (q:Q) RETURN sum(q.v) AS sum
      """
    Then the result should be, in order:
      | sum |
      | 8   |

  Scenario: ON ERROR BREAK
    When executing query:
      """
      UNWIND [1, 2, 3, 0, 5] AS i
      CALL (i) { CREATE (q:Q {v: i}) SET q.w = 1 / i RETURN q } IN 2 CONCURRENT TRANSACTIONS OF 2 ROWS ON ERROR BREAK REPORT STATUS AS s
      RETURN i, q.v, s.started, s.committed, s.errorMessage IS NULL AS fine
      """
    Then the result should be, in order:
      | i | q.v  | s.started | s.committed | fine  |
      | 1 | 1    | true      | true        | true  |
      | 2 | 2    | true      | true        | true  |
      | 3 | null | true      | false       | false |
      | 0 | null | true      | false       | false |
      | 5 | null | false     | false       | true  |
    When executing control query:
      """
      MATCH (q:Q) RETURN sum(q.v) AS sum
      """
    Then the result should be, in order:
      | sum |
      | 3   |
