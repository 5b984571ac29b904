Feature: Plans of writing statements

  Background:
    Given the towns graph
    And having executed:
      """
      CREATE INDEX names FOR (t:Town) ON (t.name)
      """

  Scenario: CREATE
    When executing query:
      """
      EXPLAIN MATCH (t:Town {name: $name}) CREATE (:Person)-[:LIVES_IN]->(t)
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: MERGE
    When executing query:
      """
      EXPLAIN UNWIND $rows AS row MERGE (t:Town {name: row.name}) ON CREATE SET t.size = row.size
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A read after a write
    When executing query:
      """
      EXPLAIN MATCH (p:Person) SET p.age = p.age + 1 WITH p MATCH (p)-->(q) RETURN q.age
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: DETACH DELETE
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age > 50 DETACH DELETE p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: FOREACH
    When executing query:
      """
      EXPLAIN FOREACH (age IN $ages | CREATE (:Person {age: age}))
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: IN TRANSACTIONS
    When executing query:
      """
      EXPLAIN MATCH (p:Person) CALL (p) { REMOVE p.age } IN TRANSACTIONS OF 10 ROWS
      """
    Then the plan should be:
      """
      ?
      """
