Feature: Plans of reading statements

  Background:
    Given the towns graph
    And having executed:
      """
      CREATE INDEX names FOR (t:Town) ON (t.name)
      """

  Scenario: A predicate runs as soon as its variables are bound
    When executing query:
      """
      EXPLAIN MATCH (t:Town)<--(p)-->(q) WHERE t.name > 'a' AND p.age < q.age RETURN q
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A random predicate runs last
    When executing query:
      """
      EXPLAIN MATCH (t:Town)<--(p) WHERE rand() < 0.5 RETURN p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A map waits for its variables
    When executing query:
      """
      EXPLAIN MATCH (a:Person {age: 1})-[:KNOWS {since: b.age}]->(b) RETURN b
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: An aggregation is pushed down
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age > 7 RETURN p.age, count(*)
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: The top rows are pushed down
    When executing query:
      """
      EXPLAIN MATCH (p:Person) RETURN p.age ORDER BY p.age DESC LIMIT 3
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: Distinct neighbours
    When executing query:
      """
      EXPLAIN MATCH (:Town)--(p) RETURN DISTINCT p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A variable length
    When executing query:
      """
      EXPLAIN MATCH (:Person {age: 1})-[:KNOWS*1..3]->(b) RETURN b
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: A shortest path with a predicate
    When executing query:
      """
      EXPLAIN
      MATCH p = shortestPath((:Person {age: 1})-[*..5]-(:Town))
      WHERE all(n IN nodes(p) WHERE n.open)
      RETURN p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: OPTIONAL MATCH
    When executing query:
      """
      EXPLAIN MATCH (t:Town) OPTIONAL MATCH (t)<--(p) WHERE p.age > 7 RETURN t, p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: EXISTS
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE NOT EXISTS { (p)-[:KNOWS]->() } RETURN p
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: CALL
    When executing query:
      """
      EXPLAIN MATCH (t:Town) CALL (t) { MATCH (t)<--(p) RETURN max(p.age) AS oldest } RETURN t, oldest
      """
    Then the plan should be:
      """
      ?
      """

  Scenario: UNION
    When executing query:
      """
      EXPLAIN MATCH (n:Town) RETURN n UNION MATCH (n:Person) RETURN n
      """
    Then the plan should be:
      """
      ?
      """
