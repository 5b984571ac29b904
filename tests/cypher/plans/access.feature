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
      AllNodesScan (n) ⇒ n ≈ 1000
      """

  Scenario: A label
    When executing query:
      """
      EXPLAIN MATCH (p:Person) RETURN p
      """
    Then the plan should be:
      """
      NodeByLabelScan (p:Person) ⇒ p ≈ 100
      """

  Scenario: A value in a map
    When executing query:
      """
      EXPLAIN MATCH (p:Person {age: 7}) RETURN p
      """
    Then the plan should be:
      """
      NodeValueSeek (p:Person {age: 7}) ⇒ p ≈ 1
      """

  Scenario: A value in WHERE
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE $age = p.age RETURN p
      """
    Then the plan should be:
      """
      NodeValueSeek (p:Person {age: $age}) ⇒ p ≈ 1
      """

  Scenario: A list of values
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age IN [1, 2] RETURN p
      """
    Then the plan should be:
      """
      NodeValueSeek (p:Person) WHERE p.age IN [1, 2] ⇒ p ≈ 2
      """

  Scenario: A value from each row
    When executing query:
      """
      EXPLAIN UNWIND $ages AS age MATCH (p:Person {age: age}) RETURN p
      """
    Then the plan should be:
      """
      Unwind $ages AS age ⇒ age ≈ 10
      NodeValueSeek (p:Person {age: age}) ⇒ age, p ≈ 10
      Projection p ⇒ p ≈ 10
      """

  Scenario: An index
    When executing query:
      """
      EXPLAIN MATCH (t:Town {name: $name}) RETURN t
      """
    Then the plan should be:
      """
      NodeIndexSeek (t:Town {name: $name}) by names ⇒ t ≈ 1
      """

  Scenario: An element id
    When executing query:
      """
      EXPLAIN MATCH (n) WHERE elementId(n) = $id RETURN n
      """
    Then the plan should be:
      """
      NodeByElementIdSeek elementId(n) IN [$id] ⇒ n ≈ 1
      """

  Scenario: A relationship type
    When executing query:
      """
      EXPLAIN MATCH ()-[r:KNOWS]->() RETURN r
      """
    Then the plan should be:
      """
      RelationshipTypeScan (anon_0)-[r:KNOWS]->(anon_2) ⇒ r ≈ 50
      Projection r ⇒ r ≈ 50
      """

  Scenario: The rarer label
    When executing query:
      """
      EXPLAIN MATCH (p:Person)-[:LIVES_IN]->(t:Town) RETURN p, t
      """
    Then the plan should be:
      """
      NodeByLabelScan (t:Town) ⇒ t ≈ 2
      Expand(All) (t)<-[anon_1:LIVES_IN]-(p:Person) ⇒ p, t ≈ 50
      Projection p, t ⇒ p, t ≈ 50
      """

  Scenario: A join by value
    When executing query:
      """
      EXPLAIN MATCH (a:Person), (b:Person) WHERE b.age = a.age + 1 RETURN a, b
      """
    Then the plan should be:
      """
      NodeByLabelScan (a:Person) ⇒ a ≈ 100
      NodeValueSeek (b:Person {age: a.age + 1}) ⇒ a, b ≈ 100
      """

  Scenario: A numeric id
    When executing query:
      """
      EXPLAIN MATCH (p:Person)-->(t) WHERE id(p) = $id RETURN id(t)
      """
    Then the plan should be:
      """
      NodeByIdSeek id(p) IN [$id] ⇒ p ≈ 1
      Filter p IS NOT NULL AND p:Person ⇒ p ≈ 1
      Expand(All) (p)-[anon_1]->(t) ⇒ p, t ≈ 1
      NumericId id(t) ⇒ p, t, `id(t)` ≈ 1
      Projection `id(t)` ⇒ `id(t)` ≈ 1
      """

  Scenario: One of two numeric ids
    When executing query:
      """
      EXPLAIN MATCH (p) WHERE id(p) = $i OR id(p) = $j RETURN p
      """
    Then the plan should be:
      """
      NodeByIdSeek id(p) IN [$i, $j] ⇒ p ≈ 2
      Filter p IS NOT NULL ⇒ p ≈ 2
      """

  Scenario: Numeric ids of relationships
    When executing query:
      """
      EXPLAIN MATCH (p)-[r]->() WHERE id(r) IN $ids RETURN p
      """
    Then the plan should be:
      """
      RelationshipByIdSeek id(r) IN $ids ⇒ r ≈ 10
      ProjectEndpoints (p)-[r]->(anon_2) ⇒ p, r ≈ 10
      Projection p ⇒ p ≈ 10
      """

  Scenario: A file
    When executing query:
      """
      EXPLAIN LOAD CSV WITH HEADERS FROM $url AS row MATCH (t:Town {name: row.name}) RETURN t
      """
    Then the plan should be:
      """
      LoadCSV $url AS row ⇒ row ≈ 1000
      NodeIndexSeek (t:Town {name: row.name}) by names ⇒ row, t ≈ 20
      Projection t ⇒ t ≈ 20
      """
