Feature: Clauses after IN TRANSACTIONS see the writes of all batches

  Scenario: A node in every row
    Given having executed:
      """
      CREATE (:Till {sum: 0})
      """
    When executing query:
      """
      MATCH (t:Till)
      UNWIND [1, 2, 3] AS i
      CALL (t) { SET t.sum = t.sum + 1 } IN TRANSACTIONS OF 1 ROW
      RETURN DISTINCT t.sum
      """
    Then the result should be, in any order:
      | t.sum |
      | 3     |

  Scenario: A node that is matched again
    Given having executed:
      """
      CREATE (:Till {sum: 0})
      """
    When executing query:
      """
      MATCH (t:Till)
      UNWIND [1, 2] AS i
      CALL (t) { SET t.sum = t.sum + 1 } IN TRANSACTIONS OF 1 ROW
      WITH DISTINCT t
      MATCH (u:Till)
      RETURN t = u, t.sum, u.sum
      """
    Then the result should be, in any order:
      | t = u | t.sum | u.sum |
      | true  | 2     | 2     |

  Scenario: A relationship, with a last batch that is short
    Given having executed:
      """
      CREATE (:Till {sum: 0})-[:IN {sum: 0}]->(:Shop)
      """
    When executing query:
      """
      MATCH ()-[r]->()
      UNWIND [1, 2, 3] AS i
      CALL (r) { SET r.sum = r.sum + 1 } IN TRANSACTIONS OF 2 ROWS
      RETURN DISTINCT r.sum
      """
    Then the result should be, in any order:
      | r.sum |
      | 3     |

  Scenario: A node inside a list and a path
    Given having executed:
      """
      CREATE (:Till {sum: 0})-[:IN {sum: 0}]->(:Shop)
      """
    When executing query:
      """
      MATCH p = (t)-->()
      UNWIND [[t], [t]] AS l
      CALL (t) { SET t.sum = t.sum + 1 } IN TRANSACTIONS OF 1 ROW
      RETURN DISTINCT l[0].sum, nodes(p)[0].sum
      """
    Then the result should be, in any order:
      | l[0].sum | nodes(p)[0].sum |
      | 2        | 2               |

  Scenario: A returned node is current, a returned number is not
    Given having executed:
      """
      CREATE (:Till {sum: 0})-[:IN {sum: 0}]->(:Shop)
      """
    When executing query:
      """
      UNWIND [1, 2] AS i
      CALL () { MATCH (t:Till) SET t.sum = t.sum + 1 RETURN t, t.sum AS was } IN TRANSACTIONS OF 1 ROW
      RETURN was, t.sum
      """
    Then the result should be, in any order:
      | was | t.sum |
      | 1   | 2     |
      | 2   | 2     |
