Feature: SHOW TRANSACTIONS and TERMINATE TRANSACTIONS

  Background:
    Given an empty graph

  Scenario: The default columns
    When executing query:
      """
      SHOW TRANSACTION 'unknown'
      """
    Then the result should be, in any order:
      | database | transactionId | currentQueryId | connectionId | clientAddress | username | currentQuery | startTime | status | elapsedTime |

  Scenario: An empty list of ids names nothing
    When executing query:
      """
      SHOW TRANSACTIONS [] YIELD * RETURN count(*) AS n
      """
    Then the result should be, in any order:
      | n |
      | 0 |

  Scenario: YIELD renames, sorts, limits and filters
    When executing query:
      """
      TERMINATE TRANSACTIONS 'a', ['b', 'c'] YIELD message, transactionId AS id ORDER BY id DESC LIMIT 2 WHERE id <> 'c'
      """
    Then the result should be, in any order:
      | message                  | id  |
      | 'Transaction not found.' | 'b' |
    And the statement type should be s

  Scenario: TERMINATE needs ids
    When executing query:
      """
      TERMINATE TRANSACTIONS
      """
    Then a SyntaxError should be raised at any time: *
    And the error message should contain: a transaction id

  Scenario: WHERE does not choose what to terminate
    When executing query:
      """
      TERMINATE TRANSACTIONS 'a' WHERE username = 'bob'
      """
    Then a SyntaxError should be raised at any time: *

  Scenario: Ids are strings
    When executing query:
      """
      TERMINATE TRANSACTIONS 7
      """
    Then a TypeError should be raised at any time: *
