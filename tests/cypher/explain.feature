Feature: EXPLAIN reports the type of its statement, and changes nothing
  Read-only tools decide by that type whether to run the statement.

  Scenario Outline: The type
    Given the piers graph
    When executing query:
      """
      EXPLAIN <statement>
      """
    Then the statement type should be <type>
    And the result should be empty
    And no side effects

    Examples:
      | statement                                          | type |
      | MATCH (n) RETURN n                                 | r    |
      | CALL db.labels()                                   | r    |
      | CREATE (:Town)                                     | w    |
      | MATCH (n) DETACH DELETE n                          | w    |
      | MATCH (n) REMOVE n.k                               | w    |
      | FOREACH (x IN [1] \| CREATE ())                    | w    |
      | MATCH (n) CALL (n) { SET n.k = 0 } IN TRANSACTIONS | w    |
      | MERGE (n:Town) RETURN n                            | rw   |
      | MATCH (n) CALL (n) { SET n.k = 0 } RETURN n        | rw   |
      | RETURN 1 AS x UNION CREATE () RETURN 2 AS x        | rw   |
      | CREATE INDEX FOR (p:Pier) ON (p.k)                 | s    |
