Feature: LOAD CSV, as far as it needs no file

  Background:
    Given an empty graph

  Scenario Outline: Without a file there is no position
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement | result |
      | RETURN [file(), linenumber()] AS v | [null, null] |
      | UNWIND [] AS url LOAD CSV FROM url AS row RETURN count(row) AS v | 0 |

  Scenario Outline: What cannot work
    When executing query:
      """
      <statement>
      """
    Then a SyntaxError should be raised at compile time: <detail>

    Examples:
      | statement | detail |
      | LOAD CSV FROM 1 AS row RETURN row | InvalidArgumentType |
      | LOAD CSV FROM 'file:///a' AS row FIELDTERMINATOR ';;' RETURN row | UnexpectedSyntax |
      | LOAD CSV FROM 'file:///a' AS row | InvalidClauseComposition |
      | WITH 1 AS row LOAD CSV FROM 'file:///a' AS row RETURN row | VariableAlreadyBound |
      | RETURN linenumber(1) | InvalidNumberOfArguments |
