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
      NodeByLabelScan (n:Town) at the data: WITH n WHERE (n.`name` > $p0) RETURN n AS c0; $p0 = "a" ⇒ t ≈ 2
      Expand(All) (t)<-[anon_1]-(p) ⇒ t, p ≈ 1000
      Expand(All) (p)-[anon_3]->(q) ⇒ t, p, q ≈ 1000
      Filter p.age < q.age ⇒ t, p, q ≈ 200
      Projection q ⇒ q ≈ 200
      """

  Scenario: A random predicate runs last
    When executing query:
      """
      EXPLAIN MATCH (t:Town)<--(p) WHERE rand() < 0.5 RETURN p
      """
    Then the plan should be:
      """
      NodeByLabelScan (t:Town) ⇒ t ≈ 2
      Expand(All) (t)<-[anon_1]-(p) ⇒ t, p ≈ 1000
      Filter rand() < 0.5 ⇒ t, p ≈ 500
      Projection p ⇒ p ≈ 500
      """

  Scenario: A map waits for its variables
    When executing query:
      """
      EXPLAIN MATCH (a:Person {age: 1})-[:KNOWS {since: b.age}]->(b) RETURN b
      """
    Then the plan should be:
      """
      NodeValueSeek (a:Person {age: 1}) ⇒ a ≈ 1
      Expand(All) (a)-[anon_1:KNOWS]->(b) ⇒ a, b ≈ 1
      Filter anon_1.since = b.age ⇒ a, b ≈ 1
      Projection b ⇒ b ≈ 1
      """

  Scenario: An aggregation is pushed down
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age > 7 RETURN p.age, count(*)
      """
    Then the plan should be:
      """
      NodeByLabelScan (n:Person) at the data: WITH n WHERE (n.`age` > $p0) RETURN n.`age` AS c0, count(*) AS c1; $p0 = 7 ≈ 100
      Aggregation anon_0, sum(anon_1) AS anon_1 ≈ 100
      Projection anon_0 AS `p.age`, anon_1 AS `count(*)` ⇒ `p.age`, `count(*)` ≈ 100
      """

  Scenario: The top rows are pushed down
    When executing query:
      """
      EXPLAIN MATCH (p:Person) RETURN p.age ORDER BY p.age DESC LIMIT 3
      """
    Then the plan should be:
      """
      NodeByLabelScan (n:Person) at the data: RETURN n.`age` AS c1, n.`age` AS c2, n AS c3 ORDER BY c2 DESC, c3 LIMIT $p0; $p0 = 3 ⇒ `p.age` ≈ 100
      Top anon_2 DESC, anon_3 ⇒ `p.age` ≈ 3
      Projection without the sort keys ⇒ `p.age` ≈ 3
      Limit 3 ⇒ `p.age` ≈ 3
      Projection `p.age` ⇒ `p.age` ≈ 3
      """

  Scenario: Distinct neighbours
    When executing query:
      """
      EXPLAIN MATCH (:Town)--(p) RETURN DISTINCT p
      """
    Then the plan should be:
      """
      NodeByLabelScan (anon_0:Town) ≈ 2
      Expand(All) (anon_0)-[anon_1]-(p) ⇒ p ≈ 2000
      Projection p ⇒ p ≈ 2000
      Distinct p ⇒ p ≈ 1000
      """

  Scenario: A variable length
    When executing query:
      """
      EXPLAIN MATCH (:Person {age: 1})-[:KNOWS*1..3]->(b) RETURN b
      """
    Then the plan should be:
      """
      NodeValueSeek (anon_0:Person {age: 1}) ≈ 1
      VarLengthExpand (anon_0)-[anon_1:KNOWS*1..3]->(b) ⇒ b ≈ 1
      Projection b ⇒ b ≈ 1
      """

  Scenario: A variable length whose duplicates are dropped
    When executing query:
      """
      EXPLAIN MATCH (:Person {age: 1})-[:KNOWS*1..3]->(b) RETURN DISTINCT b
      """
    Then the plan should be:
      """
      NodeValueSeek (anon_0:Person {age: 1}) ≈ 1
      VarLengthExpand(BFS) (anon_0)-[anon_1:KNOWS*1..3]->(b) ⇒ b ≈ 1
      Projection b ⇒ b ≈ 1
      Distinct b ⇒ b ≈ 1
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
      NodeValueSeek (anon_0:Person {age: 1}) ≈ 1
      NodeByLabelScan (anon_2:Town) ≈ 2
      ShortestPath (anon_0)-[anon_1*1..5 WHERE (n.open)]-(anon_2) ≈ 2
      BindPath p ⇒ p ≈ 2
      Filter all(n IN nodes(p) WHERE n.open) ⇒ p ≈ 1
      Projection p ⇒ p ≈ 1
      """

  Scenario: OPTIONAL MATCH
    When executing query:
      """
      EXPLAIN MATCH (t:Town) OPTIONAL MATCH (t)<--(p) WHERE p.age > 7 RETURN t, p
      """
    Then the plan should be:
      """
      NodeByLabelScan (t:Town) ⇒ t ≈ 2
      Optional in input order ⇒ t, p ≈ 200
        Expand(All) (t)<-[anon_1]-(p) ⇒ t, p ≈ 1000
        Filter p.age > 7 ⇒ t, p ≈ 200
      Projection t, p ⇒ t, p ≈ 200
      """

  Scenario: EXISTS
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE NOT EXISTS { (p)-[:KNOWS]->() } RETURN p
      """
    Then the plan should be:
      """
      NodeByLabelScan (p:Person) ⇒ p ≈ 100
      Subquery EXISTS AS anon_1 ⇒ p ≈ 100
        Expand(All) (p)-[anon_1:KNOWS]->(anon_2) ⇒ p ≈ 50
        Limit 1 ⇒ p ≈ 50
      Filter NOT anon_1 ⇒ p ≈ 50
      Projection p ⇒ p ≈ 50
      """

  Scenario: CALL
    When executing query:
      """
      EXPLAIN MATCH (t:Town) CALL (t) { MATCH (t)<--(p) RETURN max(p.age) AS oldest } RETURN t, oldest
      """
    Then the plan should be:
      """
      NodeByLabelScan (t:Town) ⇒ t ≈ 2
      Apply in input order ⇒ t, oldest ≈ 2
        Expand(All) (t)<-[anon_1]-(p) ⇒ t, p ≈ 1000
        Aggregation max(p.age) AS oldest ⇒ t, oldest ≈ 2
        Projection oldest ⇒ oldest ≈ 2
      """

  Scenario: UNION
    When executing query:
      """
      EXPLAIN MATCH (n:Town) RETURN n UNION MATCH (n:Person) RETURN n
      """
    Then the plan should be:
      """
      Union ⇒ n ≈ 102
        NodeByLabelScan (n:Town) ⇒ n ≈ 2
        NodeByLabelScan (n:Person) ⇒ n ≈ 100
      Distinct n ⇒ n ≈ 11
      """
