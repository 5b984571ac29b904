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
      NodeCountFromCountStore (p:Person) in the projection ⇒ p ≈ 100
      Aggregation count(*) AS `count(p)` ⇒ `count(p)` ≈ 1
      """

  Scenario: A type is counted without a scan
    When executing query:
      """
      EXPLAIN MATCH ()-[r:KNOWS]->() RETURN count(r)
      """
    Then the plan should be:
      """
      RelationshipCountFromCountStore ()-[r:KNOWS]-() in the projection ⇒ r ≈ 50
      Aggregation count(*) AS `count(r)` ⇒ `count(r)` ≈ 1
      """

  Scenario: A range
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age >= 3 AND p.age < 7 RETURN p
      """
    Then the plan should be:
      """
      NodeIndexSeekByRange (p:Person) WHERE p.age >= 3 AND p.age <= 7 in the projection ⇒ p ≈ 5
      Filter p.age >= 3 AND p.age < 7 ⇒ p ≈ 5
      """

  Scenario: A prefix
    When executing query:
      """
      EXPLAIN MATCH (t:Town) WHERE t.name STARTS WITH 'town 1' RETURN t
      """
    Then the plan should be:
      """
      NodeIndexSeekByRange (t:Town) WHERE t.name STARTS WITH "town 1" in the projection ⇒ t ≈ 1
      Filter t.name STARTS WITH "town 1" ⇒ t ≈ 1
      """

  Scenario: An index gives the order
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age > 3 RETURN p.age ORDER BY p.age DESC LIMIT 2
      """
    Then the plan should be:
      """
      NodeIndexSeekByRange (p:Person) WHERE p.age >= 3 ORDER BY p.age DESC in the projection ⇒ p ≈ 20
      Filter p.age > 3 ⇒ p ≈ 20
      Top p.age DESC, p ⇒ p ≈ 2
      Limit 2 ⇒ p ≈ 2
      Projection p.age ⇒ p, `p.age` ≈ 2
      Projection `p.age` ⇒ `p.age` ≈ 2
      """

  Scenario: An ordered scan may give way to a range
    Given having executed:
      """
      UNWIND range(0, 1999) AS i CREATE (:Crate {i: i, weight: i * 7 % 2000})
      """
    When executing query:
      """
      EXPLAIN MATCH (c:Crate) WHERE c.weight >= toInteger('1995') RETURN c.i ORDER BY c.i LIMIT 3
      """
    Then the plan should be:
      """
      NodeIndexScan (c:Crate) ORDER BY c.i, or a short range of c.weight in the projection ⇒ c ≈ 2000
      Filter c.weight >= toInteger("1995") ⇒ c ≈ 400
      Top c.i, c ⇒ c ≈ 3
      Limit 3 ⇒ c ≈ 3
      Projection c.i ⇒ c, `c.i` ≈ 3
      Projection `c.i` ⇒ `c.i` ≈ 3
      """

  Scenario: A range on relationships
    When executing query:
      """
      EXPLAIN MATCH (a)-[r:KNOWS]->(b) WHERE r.since > 2024 RETURN a, b
      """
    Then the plan should be:
      """
      RelationshipIndexSeekByRange ()-[r:KNOWS]-() WHERE r.since >= 2024 in the projection ⇒ r ≈ 10
      ProjectEndpoints (a)-[r]->(b) ⇒ a, r, b ≈ 50
      Filter r.since > 2024 ⇒ a, r, b ≈ 10
      Projection a, b ⇒ a, b ≈ 10
      """

  Scenario: An equality join
    When executing query:
      """
      EXPLAIN MATCH (a:Person), (b:Person) WHERE a.age = b.age + 1 RETURN count(*)
      """
    Then the plan should be:
      """
      NodeByLabelScan (a:Person) in the projection ⇒ a ≈ 100
      ValueHashJoin (b:Person) WHERE b.age + 1 = a.age in the projection ⇒ a, b ≈ 100
      Aggregation count(*) ⇒ `count(*)` ≈ 1
      """

  Scenario: Consecutive clauses are one pattern
    When executing query:
      """
      EXPLAIN MATCH (p:Person) MATCH (p)-[:LIVES_IN]->(t:Town {name: 'town 1'}) RETURN p
      """
    Then the plan should be:
      """
      NodeIndexSeek (t:Town) WHERE t.name = "town 1" in the projection ⇒ t ≈ 1
      Expand(All) (t)<-[anon_1:LIVES_IN]-(p:Person) ⇒ p, t ≈ 25
      Projection p ⇒ p ≈ 25
      """

  Scenario: A cycle is closed by an intersection
    When executing query:
      """
      EXPLAIN MATCH (a)-[:KNOWS]->(b)-[:KNOWS]->(c), (a)-[:KNOWS]->(c) RETURN count(*)
      """
    Then the plan should be:
      """
      RelationshipTypeScan ()-[anon_1:KNOWS]-() in the projection ≈ 50
      ProjectEndpoints (a)-[anon_1]->(b) ⇒ a, b ≈ 50
      Expand(Intersect) (b)-[anon_3:KNOWS]->(c), (a)-[anon_5:KNOWS]->(c) ⇒ a, b, c ≈ 1
      Aggregation count(*) ⇒ `count(*)` ≈ 1
      """

  Scenario: A branch that is only counted
    When executing query:
      """
      EXPLAIN MATCH (t:Town)<-[:LIVES_IN]-(:Person) RETURN t.name, count(*)
      """
    Then the plan should be:
      """
      NodeByLabelScan (t:Town) in the projection ⇒ t ≈ 2
      Expand(Degree) (t)<-[anon_1:LIVES_IN]-(anon_2:Person) ⇒ t ≈ 50
      Aggregation t.name, count(*) ⇒ `t.name`, `count(*)` ≈ 8
      """

  Scenario: Reachability is breadth-first
    When executing query:
      """
      EXPLAIN MATCH (:Town {name: 'town 1'})-[*1..4]-(p) RETURN count(DISTINCT p)
      """
    Then the plan should be:
      """
      NodeIndexSeek (anon_0:Town) WHERE anon_0.name = "town 1" in the projection ≈ 1
      VarLengthExpand(BFS) (anon_0)-[anon_1*1..4]-(p) ⇒ p ≈ 102
      Aggregation count(DISTINCT p) ⇒ `count(DISTINCT p)` ≈ 1
      """

  Scenario: An anti join
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE NOT (p)-[:KNOWS]->() RETURN p
      """
    Then the plan should be:
      """
      NodeByLabelScan (p:Person) in the projection ⇒ p ≈ 100
      Subquery EXISTS AS anon_1 ⇒ p ≈ 100
        Expand(Degree) (p)-[anon_1:KNOWS]->(anon_2) ⇒ p ≈ 50
        Limit 1 ⇒ p ≈ 50
      Filter NOT anon_1 ⇒ p ≈ 50
      Projection p ⇒ p ≈ 50
      """

  Scenario: An outer join
    When executing query:
      """
      EXPLAIN MATCH (t:Town) OPTIONAL MATCH (t)<--(p) WHERE p.age > 7 RETURN t, p
      """
    Then the plan should be:
      """
      NodeByLabelScan (t:Town) in the projection ⇒ t ≈ 2
      Optional in input order ⇒ t, p ≈ 10
        Expand(All) (t)<-[anon_1]-(p) ⇒ t, p ≈ 50
        Filter p.age > 7 ⇒ t, p ≈ 10
      Projection t, p ⇒ t, p ≈ 10
      """

  Scenario: A write reads the store from there on
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age > 50 SET p.old = true WITH p MATCH (p)<--(q) RETURN q
      """
    Then the plan should be:
      """
      NodeIndexSeekByRange (p:Person) WHERE p.age >= 50 in the projection ⇒ p ≈ 20
      Filter p.age > 50 ⇒ p ≈ 20
      Set p.old = true ⇒ p ≈ 20
      Expand(All) (p)<-[anon_1]-(q) ⇒ p, q ≈ 10
      Projection q ⇒ q ≈ 10
      """

  Scenario: A numeric id
    When executing query:
      """
      EXPLAIN MATCH (p)-->(t) WHERE id(p) = $id RETURN id(t)
      """
    Then the plan should be:
      """
      NodeByIdSeek id(p) IN [$id] ⇒ p ≈ 1
      Expand(All) (p)-[anon_1]->(t) ⇒ p, t ≈ 1
      NumericId id(t) ⇒ p, t, `id(t)` ≈ 1
      Projection `id(t)` ⇒ `id(t)` ≈ 1
      """
