Feature: The summary of a statement

  Background:
    Given the people graph

  Scenario: Each statement reports its type and its changes
    When executing query:
      """
      MATCH (n) RETURN n
      """
    Then the statement type should be r
    And the counters should be zero
    When executing query:
      """
      CREATE (a:A:B {x: 1, y: null})-[:R {z: 2}]->()
      """
    Then the statement type should be w
    And the counters should be:
      | nodes-created         | 2 |
      | relationships-created | 1 |
      | properties-set        | 2 |
      | labels-added          | 2 |
    When executing query:
      """
      MATCH (a:A) SET a.x = null, a:A REMOVE a:B RETURN a
      """
    Then the statement type should be rw
    And the counters should be:
      | properties-set | 1 |
      | labels-removed | 1 |
    When executing query:
      """
      MATCH (a:A) DETACH DELETE a
      """
    Then the statement type should be w
    And the counters should be:
      | nodes-deleted         | 1 |
      | relationships-deleted | 1 |
    When executing query:
      """
      CREATE INDEX ages FOR (n:Person) ON (n.age)
      """
    Then the statement type should be s
    And the counters should be:
      | indexes-added | 1 |
    When executing query:
      """
      CREATE INDEX ages IF NOT EXISTS FOR (n:Person) ON (n.age)
      """
    Then the statement type should be s
    And the counters should be zero
    When executing query:
      """
      DROP INDEX ages
      """
    Then the statement type should be s
    And the counters should be:
      | indexes-removed | 1 |
    When executing query:
      """
      CREATE CONSTRAINT names FOR (n:Person) REQUIRE n.name IS UNIQUE
      """
    Then the statement type should be s
    And the counters should be:
      | constraints-added | 1 |
    When executing query:
      """
      SHOW CONSTRAINTS YIELD name
      """
    Then the statement type should be r
    And the counters should be zero
