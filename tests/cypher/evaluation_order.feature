Feature: Batching and moving the parts of a clause does not change its result

  Scenario: A counter beside a subquery in coalesce
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      UNWIND [1, 2, 3] AS i MATCH (a:A) SET a.n = coalesce(a.n, COUNT { (a)-->() }) + 1 RETURN DISTINCT a.n AS x
      """
    Then the result should be, in any order:
      | x |
      | 3 |

  Scenario: A counter beside a subquery in CASE
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      UNWIND [1, 2, 3] AS i MATCH (a:A) SET a.n = CASE WHEN i > 0 THEN a.n + COUNT { (a)-->() } END RETURN DISTINCT a.n AS x
      """
    Then the result should be, in any order:
      | x |
      | 3 |

  Scenario: A counter beside a subquery in reduce
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      UNWIND [1, 2, 3] AS i MATCH (a:A) SET a.n = reduce(s = a.n, b IN [a] | s + COUNT { (b)-->() }) RETURN DISTINCT a.n AS x
      """
    Then the result should be, in any order:
      | x |
      | 3 |

  Scenario: An assignment with a subquery sees the map before it
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      MATCH (a:A) SET a += {n: 7}, a.m = coalesce(a.n, COUNT { (a)-->() }) RETURN a.m AS x
      """
    Then the result should be, in any order:
      | x |
      | 7 |

  Scenario: A quantifier's variable does not bind a subquery's
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      MATCH (a)-[r]->() WHERE EXISTS { (b)-[r]->(c) } AND any(z IN [a] WHERE z:A) RETURN count(*) AS x
      """
    Then the result should be, in any order:
      | x |
      | 1 |

  Scenario: The subject of CASE does not bind a subquery's variable
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      MATCH (a)-[r]->() RETURN CASE head([a]) WHEN a THEN COUNT { (b)-[r]->(c) } END AS x
      """
    Then the result should be, in any order:
      | x |
      | 1 |

  Scenario: A deleted node has no labels
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      MATCH (a:A) DELETE a WITH 1 AS one MATCH (:B)<-[r]-(c) WHERE NOT c:A|C DELETE r RETURN count(*) AS x
      """
    Then the result should be, in any order:
      | x |
      | 1 |

  Scenario: MERGE finds what a map has renamed
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      UNWIND [0, 1] AS n MERGE (a:A {n: n}) ON MATCH SET a += {n: n + 1} RETURN DISTINCT a.n AS x
      """
    Then the result should be, in any order:
      | x |
      | 2 |

  Scenario: MERGE finds what has got its label
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      MATCH (b:B) UNWIND [4, 5] AS n MERGE (a:A {n: n}) ON CREATE SET b:A RETURN a = b AS x
      """
    Then the result should be, in any order:
      | x |
      | false |
      | true |

  Scenario: A part of a UNION without WITH imports nothing
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      MATCH (a:A) CALL { WITH a RETURN a.n AS x UNION ALL MATCH (a) RETURN a.n AS x } RETURN x
      """
    Then the result should be, in any order:
      | x |
      | 0 |
      | 0 |
      | 5 |

  Scenario: A shortest path keeps to its lower bound
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      MATCH p = shortestPath((:A)-[*2..]-(:B)) RETURN count(p) AS x
      """
    Then the result should be, in any order:
      | x |
      | 0 |

  Scenario: A shortest path of one relationship binds no list
    Given an empty graph
    And having executed:
      """
      CREATE (:A {n: 0})-[:R]->(:B {n: 5})
      """
    When executing query:
      """
      MATCH shortestPath((:A)-[r]->(:B)) RETURN type(r) AS x
      """
    Then the result should be, in any order:
      | x |
      | 'R' |
