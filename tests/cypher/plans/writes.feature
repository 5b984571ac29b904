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
      NodeIndexSeek (t:Town {name: $name}) by names ⇒ t ≈ 1
      Create (anon_1:Person), (anon_1)-[anon_2:LIVES_IN]->(t) ⇒ t ≈ 1
      """

  Scenario: MERGE
    When executing query:
      """
      EXPLAIN UNWIND $rows AS row MERGE (t:Town {name: row.name}) ON CREATE SET t.size = row.size
      """
    Then the plan should be:
      """
      Unwind $rows AS row ⇒ row ≈ 10
      Merge (t:Town {name: row.name}) ON CREATE SET t.size = row.size ⇒ row, t ≈ 10
        NodeIndexSeek (t:Town {name: row.name}) by names ⇒ row, t ≈ 1
      """

  Scenario: A read after a write
    When executing query:
      """
      EXPLAIN MATCH (p:Person) SET p.age = p.age + 1 WITH p MATCH (p)-->(q) RETURN q.age
      """
    Then the plan should be:
      """
      NodeByLabelScan (p:Person) ⇒ p ≈ 100
      Set p.age = p.age + 1 ⇒ p ≈ 100
      Expand(All) (p)-[anon_1]->(q) ⇒ p, q ≈ 1000
      Projection q.age ⇒ p, q, `q.age` ≈ 1000
      Projection `q.age` ⇒ `q.age` ≈ 1000
      """

  Scenario: DETACH DELETE
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age > 50 DETACH DELETE p
      """
    Then the plan should be:
      """
      NodeByLabelScan (p:Person) ⇒ p ≈ 100
      Filter p.age > 50 ⇒ p ≈ 20
      DetachDelete p ⇒ p ≈ 20
      """

  Scenario: FOREACH
    When executing query:
      """
      EXPLAIN FOREACH (age IN $ages | CREATE (:Person {age: age}))
      """
    Then the plan should be:
      """
      Foreach age IN $ages ≈ 1
        Create (anon_1:Person {age: age}) ≈ 1
      """

  Scenario: IN TRANSACTIONS
    When executing query:
      """
      EXPLAIN MATCH (p:Person) CALL (p) { REMOVE p.age } IN TRANSACTIONS OF 10 ROWS
      """
    Then the plan should be:
      """
      NodeByLabelScan (p:Person) ⇒ p ≈ 100
      TransactionApply 10 ⇒ p ≈ 100
        Apply ⇒ p ≈ 100
          Set p.age = null ⇒ p ≈ 100
      """
