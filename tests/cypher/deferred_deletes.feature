Feature: A deleted node must have lost its relationships by the commit

  Background:
    Given having executed:
      """
      CREATE (m:Mill)-[:FEEDS]->(:Bakery), (m)-[:FEEDS]->(:Bakery)
      """

  Scenario: Row by row in FOREACH
    When executing query:
      """
      MATCH (m:Mill)-[r]->() FOREACH (x IN [1] | DELETE r, m)
      """
    And executing control query:
      """
      MATCH (n) RETURN count(n)
      """
    Then the result should be, in any order:
      | count(n) |
      | 2        |

  Scenario: Row by row in CALL
    When executing query:
      """
      MATCH (m:Mill)-[r]->() CALL (m, r) { DELETE r, m }
      """
    And executing control query:
      """
      MATCH (n) RETURN count(n)
      """
    Then the result should be, in any order:
      | count(n) |
      | 2        |

  Scenario: The relationships go in a later clause
    When executing query:
      """
      MATCH (m:Mill)-[r]->() DELETE m WITH r DELETE r
      """
    And executing control query:
      """
      MATCH (n) RETURN count(n)
      """
    Then the result should be, in any order:
      | count(n) |
      | 2        |

  Scenario: The relationships go with their other ends
    When executing query:
      """
      MATCH (m:Mill) DELETE m WITH count(*) AS n MATCH (b:Bakery) DETACH DELETE b
      """
    And executing control query:
      """
      MATCH (n) RETURN count(n)
      """
    Then the result should be, in any order:
      | count(n) |
      | 0        |

  Scenario: DETACH DELETE follows DELETE
    When executing query:
      """
      MATCH (m:Mill) DELETE m WITH m DETACH DELETE m
      """
    And executing control query:
      """
      MATCH (n) RETURN count(n)
      """
    Then the result should be, in any order:
      | count(n) |
      | 2        |

  Scenario: Paths that share a node
    When executing query:
      """
      MATCH p = (:Mill)-->() CALL (p) { DELETE p }
      """
    And executing control query:
      """
      MATCH (n) RETURN count(n)
      """
    Then the result should be, in any order:
      | count(n) |
      | 0        |

  Scenario: The deleted node is not found by its label
    When executing query:
      """
      MATCH (m:Mill)-[r]->() DELETE m WITH r, COUNT { (:Mill) } AS n DELETE r RETURN n
      """
    Then the result should be, in any order:
      | n |
      | 0 |
      | 0 |

  Scenario: The deleted node is not found by a scan
    When executing query:
      """
      MATCH (m:Mill)-[r]->() DELETE m WITH r, COUNT { (x) } AS n DELETE r RETURN n
      """
    Then the result should be, in any order:
      | n |
      | 2 |
      | 2 |

  Scenario: One relationship is left
    When executing query:
      """
      MATCH (m:Mill)-[r]->() DELETE m WITH r LIMIT 1 DELETE r
      """
    Then a ConstraintVerificationFailed should be raised at any time: *
    And no side effects

  Scenario: LIMIT 0 does not hide the error
    When executing query:
      """
      MATCH (m:Mill) DELETE m RETURN 1 AS x LIMIT 0
      """
    Then a ConstraintVerificationFailed should be raised at any time: *
    And no side effects

  Scenario: The relationships go in a later statement
    Given beginning a transaction
    And having executed:
      """
      MATCH (m:Mill) DELETE m
      """
    When executing query:
      """
      MATCH (:Bakery)<-[r]-() DELETE r
      """
    And committing the transaction
    Then the side effects should be:
      | -nodes         | 1 |
      | -relationships | 2 |
      | -labels        | 1 |

  Scenario: A later statement leaves one
    Given beginning a transaction
    And having executed:
      """
      MATCH (m:Mill) DELETE m
      """
    When executing query:
      """
      MATCH (b:Bakery) WITH b LIMIT 1 DETACH DELETE b
      """
    And committing the transaction
    Then a ConstraintVerificationFailed should be raised at runtime: DeleteConnectedNode
    And no side effects
