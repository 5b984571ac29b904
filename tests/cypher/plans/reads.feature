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
      NodeByLabelScan (n:Town) at the data: WITH n WHERE (n.`name` > $p0) RETURN n AS c0; $p0 = "a" ⇒ t
      Expand(All) (t)<-[anon_1]-(p) ⇒ t, p
      Expand(All) (p)-[anon_3]->(q) ⇒ t, p, q
      Filter p.age < q.age ⇒ t, p, q
      Projection q ⇒ q
      """

  Scenario: A random predicate runs last
    When executing query:
      """
      EXPLAIN MATCH (t:Town)<--(p) WHERE rand() < 0.5 RETURN p
      """
    Then the plan should be:
      """
      NodeByLabelScan (t:Town) ⇒ t
      Expand(All) (t)<-[anon_1]-(p) ⇒ t, p
      Filter rand() < 0.5 ⇒ t, p
      Projection p ⇒ p
      """

  Scenario: A map waits for its variables
    When executing query:
      """
      EXPLAIN MATCH (a:Person {age: 1})-[:KNOWS {since: b.age}]->(b) RETURN b
      """
    Then the plan should be:
      """
      NodeValueSeek (a:Person {age: 1}) ⇒ a
      Expand(All) (a)-[anon_1:KNOWS]->(b) ⇒ a, b
      Filter anon_1.since = b.age ⇒ a, b
      Projection b ⇒ b
      """

  Scenario: An aggregation is pushed down
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE p.age > 7 RETURN p.age, count(*)
      """
    Then the plan should be:
      """
      NodeByLabelScan (n:Person) at the data: WITH n WHERE (n.`age` > $p0) RETURN n.`age` AS c0, count(*) AS c1; $p0 = 7
      Aggregation anon_0, sum(anon_1) AS anon_1
      Projection anon_0 AS `p.age`, anon_1 AS `count(*)` ⇒ `p.age`, `count(*)`
      """

  Scenario: The top rows are pushed down
    When executing query:
      """
      EXPLAIN MATCH (p:Person) RETURN p.age ORDER BY p.age DESC LIMIT 3
      """
    Then the plan should be:
      """
      NodeByLabelScan (n:Person) at the data: RETURN n.`age` AS c1, n.`age` AS c2 ORDER BY c2 DESC LIMIT $p0; $p0 = 3 ⇒ `p.age`
      Top anon_2 DESC ⇒ `p.age`
      Projection without the sort keys ⇒ `p.age`
      Limit 3 ⇒ `p.age`
      Projection `p.age` ⇒ `p.age`
      """

  Scenario: Distinct neighbours
    When executing query:
      """
      EXPLAIN MATCH (:Town)--(p) RETURN DISTINCT p
      """
    Then the plan should be:
      """
      NodeByLabelScan (anon_0:Town)
      Expand(All) (anon_0)-[anon_1]-(p) ⇒ p
      Projection p ⇒ p
      Distinct p ⇒ p
      """

  Scenario: A variable length
    When executing query:
      """
      EXPLAIN MATCH (:Person {age: 1})-[:KNOWS*1..3]->(b) RETURN b
      """
    Then the plan should be:
      """
      NodeValueSeek (anon_0:Person {age: 1})
      VarLengthExpand (anon_0)-[anon_1:KNOWS*1..3]->(b) ⇒ b
      Projection b ⇒ b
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
      NodeValueSeek (anon_0:Person {age: 1})
      NodeByLabelScan (anon_2:Town)
      ShortestPath (anon_0)-[anon_1*1..5 WHERE (n.open)]-(anon_2)
      BindPath p ⇒ p
      Filter all(n IN nodes(p) WHERE n.open) ⇒ p
      Projection p ⇒ p
      """

  Scenario: OPTIONAL MATCH
    When executing query:
      """
      EXPLAIN MATCH (t:Town) OPTIONAL MATCH (t)<--(p) WHERE p.age > 7 RETURN t, p
      """
    Then the plan should be:
      """
      NodeByLabelScan (t:Town) ⇒ t
      Optional in input order ⇒ t, p
        Expand(All) (t)<-[anon_1]-(p) ⇒ t, p
        Filter p.age > 7 ⇒ t, p
      Projection t, p ⇒ t, p
      """

  Scenario: EXISTS
    When executing query:
      """
      EXPLAIN MATCH (p:Person) WHERE NOT EXISTS { (p)-[:KNOWS]->() } RETURN p
      """
    Then the plan should be:
      """
      NodeByLabelScan (p:Person) ⇒ p
      Subquery EXISTS AS anon_1 ⇒ p
        Expand(All) (p)-[anon_1:KNOWS]->(anon_2) ⇒ p
        Limit 1 ⇒ p
      Filter NOT anon_1 ⇒ p
      Projection p ⇒ p
      """

  Scenario: CALL
    When executing query:
      """
      EXPLAIN MATCH (t:Town) CALL (t) { MATCH (t)<--(p) RETURN max(p.age) AS oldest } RETURN t, oldest
      """
    Then the plan should be:
      """
      NodeByLabelScan (t:Town) ⇒ t
      Apply in input order ⇒ t, oldest
        Expand(All) (t)<-[anon_1]-(p) ⇒ t, p
        Aggregation max(p.age) AS oldest ⇒ t, oldest
        Projection oldest ⇒ oldest
      """

  Scenario: UNION
    When executing query:
      """
      EXPLAIN MATCH (n:Town) RETURN n UNION MATCH (n:Person) RETURN n
      """
    Then the plan should be:
      """
      Union ⇒ n
        NodeByLabelScan (n:Town) ⇒ n
        NodeByLabelScan (n:Person) ⇒ n
      Distinct n ⇒ n
      """
