Feature: Plans on a projection

  Background:
    Given the towns graph

  Scenario: A label is counted without a scan
    When executing query:
      """
      EXPLAIN MATCH (p:Person) RETURN count(p)
      """
    Then the plan should be:
      """
      x
      """

  Scenario: A type is counted without a scan
    When executing query:
      """
      EXPLAIN MATCH ()-[r:KNOWS]->() RETURN count(r)
      """
    Then the plan should be:
      """
      x
      """

  Scenario: A range
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age >= 3 AND p.age < 7 RETURN p
      """
    Then the plan should be:
      """
      x
      """

  Scenario: A prefix
    When executing query:
      """
      EXPLAIN MATCH (t:Town) WHERE t.name STARTS WITH 'town 1' RETURN t
      """
    Then the plan should be:
      """
      x
      """

  Scenario: An index gives the order
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age > 3 RETURN p.age ORDER BY p.age DESC LIMIT 2
      """
    Then the plan should be:
      """
      x
      """

  Scenario: A range on relationships
    When executing query:
      """
      EXPLAIN MATCH (a)-[r:KNOWS]->(b) WHERE r.since > 2024 RETURN a, b
      """
    Then the plan should be:
      """
      x
      """

  Scenario: An equality join
    When executing query:
      """
      EXPLAIN MATCH (a:Person), (b:Person) WHERE a.age = b.age + 1 RETURN count(*)
      """
    Then the plan should be:
      """
      x
      """

  Scenario: Consecutive clauses are one pattern
    When executing query:
      """
      EXPLAIN MATCH (p:Person) MATCH (p)-[:LIVES_IN]->(t:Town {name: 'town 1'}) RETURN p
      """
    Then the plan should be:
      """
      x
      """

  Scenario: A cycle is closed by an intersection
    When executing query:
      """
      EXPLAIN MATCH (a)-[:KNOWS]->(b)-[:KNOWS]->(c), (a)-[:KNOWS]->(c) RETURN count(*)
      """
    Then the plan should be:
      """
      x
      """

  Scenario: A branch that is only counted
    When executing query:
      """
      EXPLAIN MATCH (t:Town)<-[:LIVES_IN]-(:Person) RETURN t.name, count(*)
      """
    Then the plan should be:
      """
      x
      """

  Scenario: Reachability is breadth-first
    When executing query:
      """
      EXPLAIN MATCH (:Town {name: 'town 1'})-[*1..4]-(p) RETURN count(DISTINCT p)
      """
    Then the plan should be:
      """
      x
      """

  Scenario: An anti join
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE NOT (p)-[:KNOWS]->() RETURN p
      """
    Then the plan should be:
      """
      x
      """

  Scenario: An outer join
    When executing query:
      """
      EXPLAIN MATCH (t:Town) OPTIONAL MATCH (t)<--(p) WHERE p.age > 7 RETURN t, p
      """
    Then the plan should be:
      """
      x
      """

  Scenario: A write reads the store from there on
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age > 50 SET p.old = true WITH p MATCH (p)<--(q) RETURN q
      """
    Then the plan should be:
      """
      x
      """
