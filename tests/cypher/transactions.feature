Feature: Several statements in one transaction

  Background:
    Given an empty graph
    And beginning a transaction
    And having executed:
      """
      CREATE (:A {x: 1})
      """

  Scenario: A statement sees earlier writes, and others see them after the commit
    When executing query:
      """
      MATCH (a:A) SET a.x = a.x + 1 RETURN a.x
      """
    Then the result should be, in any order:
      | a.x |
      | 2   |
    And the statement type should be rw
    And the counters should be:
      | properties-set | 1 |
    And no side effects
    When committing the transaction
    Then the side effects should be:
      | +nodes      | 1 |
      | +labels     | 1 |
      | +properties | 1 |

  Scenario: A rollback discards the writes
    When rolling back the transaction
    And executing query:
      """
      MATCH (a) RETURN a
      """
    Then the result should be empty

  Scenario: An error leaves nothing behind
    When executing query:
      """
      MATCH (a:A) RETURN a.x / 0
      """
    Then an ArithmeticError should be raised at runtime: DivisionByZero
    And the error message should contain: zero
    And no side effects
