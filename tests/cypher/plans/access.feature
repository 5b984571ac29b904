Feature: Where a pattern begins

  Background:
    Given the towns graph
    And having executed:
      """
      CREATE INDEX names FOR (t:Town) ON (t.name)
      """

  Scenario: All nodes
    When executing query:
      """
      EXPLAIN MATCH (n) RETURN n
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A label
    When executing query:
      """
      EXPLAIN MATCH (p:Person) RETURN p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A value in a map
    When executing query:
      """
      EXPLAIN MATCH (p:Person {age: 7}) RETURN p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A value in WHERE
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE $age = p.age RETURN p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A list of values
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age IN [1, 2] RETURN p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A value from each row
    When executing query:
      """
      EXPLAIN UNWIND $ages AS age MATCH (p:Person {age: age}) RETURN p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: An index
    When executing query:
      """
      EXPLAIN MATCH (t:Town {name: $name}) RETURN t
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: An element id
    When executing query:
      """
      EXPLAIN MATCH (n) WHERE elementId(n) = $id RETURN n
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A relationship type
    When executing query:
      """
      EXPLAIN MATCH ()-[r:KNOWS]->() RETURN r
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: The rarer label
    When executing query:
      """
      EXPLAIN MATCH (p:Person)-[:LIVES_IN]->(t:Town) RETURN p, t
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A join by value
    When executing query:
      """
      EXPLAIN MATCH (a:Person), (b:Person) WHERE b.age = a.age + 1 RETURN a, b
      """
    Then the plan should be:
      """
      ?
      """
