Feature: Rows keep their order through MATCH, OPTIONAL MATCH and CALL, and groups come as first seen

  Scenario: A lookup before LIMIT
    Given having executed:
      """
      UNWIND range(1, 9) AS i CREATE (:Post {rank: i})-[:TAGGED]->(:Tag {t: i})
      """
    When executing query:
      """
      MATCH (p:Post) WITH p ORDER BY p.rank DESC MATCH (t:Tag {t: p.rank}) RETURN t.t LIMIT 3
      """
    Then the result should be, in order:
      | t.t |
      | 9   |
      | 8   |
      | 7   |

  Scenario: OPTIONAL MATCH with and without matches
    Given having executed:
      """
      UNWIND range(1, 9) AS i
      CREATE (p:Post {rank: i})
      WITH p
      WHERE p.rank % 2 = 0
      CREATE (p)-[:TAGGED]->(:Tag {t: p.rank})
      """
    When executing query:
      """
      MATCH (p:Post) WITH p ORDER BY p.rank DESC LIMIT 4 OPTIONAL MATCH (p)-->(t) RETURN p.rank, t.t
      """
    Then the result should be, in order:
      | p.rank | t.t  |
      | 9      | null |
      | 8      | 8    |
      | 7      | null |
      | 6      | 6    |

  Scenario: A lookup before collect()
    Given having executed:
      """
      UNWIND [1, 2, 3] AS i CREATE (:Pier {k: i})
      """
    When executing query:
      """
      UNWIND [3, 1, 2] AS k MATCH (p:Pier {k: k}) RETURN collect(p.k)
      """
    Then the result should be, in any order:
      | collect(p.k) |
      | [3, 1, 2]    |

  Scenario: A route is written in the order of its list
    Given having executed:
      """
      UNWIND [1, 2, 3] AS i CREATE (:Pier {k: i})
      """
    When executing query:
      """
      UNWIND [3, 1, 2] AS k
      MATCH (p:Pier {k: k})
      WITH collect(p) AS stops
      UNWIND range(0, size(stops) - 2) AS i
      WITH stops[i] AS a, stops[i + 1] AS b
      CREATE (a)-[:NEXT]->(b)
      """
    And executing control query:
      """
      MATCH (a)-[:NEXT]->(b) RETURN a.k, b.k
      """
    Then the result should be, in any order:
      | a.k | b.k |
      | 3   | 1   |
      | 1   | 2   |

  Scenario: The last row wins after OPTIONAL MATCH
    Given having executed:
      """
      CREATE (:Task {k: 1}), (:Crew {name: 'red'})
      """
    When executing query:
      """
      UNWIND [{state: 'open'}, {state: 'done', crew: 'red'}] AS e
      OPTIONAL MATCH (c:Crew {name: e.crew})
      MERGE (t:Task {k: 1}) SET t.state = e.state
      """
    And executing control query:
      """
      MATCH (t:Task) RETURN t.state
      """
    Then the result should be, in any order:
      | t.state |
      | 'done'  |

  Scenario: OPTIONAL MATCH inside CALL
    Given having executed:
      """
      UNWIND range(1, 9) AS i
      CREATE (p:Post {rank: i})
      WITH p
      WHERE p.rank % 2 = 0
      CREATE (p)-[:TAGGED]->(:Tag {t: p.rank})
      """
    When executing query:
      """
      MATCH (p:Post)
      WITH p ORDER BY p.rank DESC
      CALL (p) { OPTIONAL MATCH (p)-->(t) RETURN t }
      RETURN collect(p.rank)
      """
    Then the result should be, in any order:
      | collect(p.rank)             |
      | [9, 8, 7, 6, 5, 4, 3, 2, 1] |

  Scenario: Groups after a hop
    Given having executed:
      """
      UNWIND range(1, 9) AS i CREATE (:Post {rank: i})-[:TAGGED]->(:Tag {t: i})
      """
    When executing query:
      """
      MATCH (p:Post) WITH p ORDER BY p.rank DESC LIMIT 3 MATCH (p)-->(t) RETURN p.rank, collect(t.t)
      """
    Then the result should be, in order:
      | p.rank | collect(t.t) |
      | 9      | [9]          |
      | 8      | [8]          |
      | 7      | [7]          |

  Scenario: Repeated keys without a label
    Given the piers graph
    When executing query:
      """
      UNWIND [3, 1, 3, 2, 1] AS k MATCH (p {k: k}) RETURN collect(p.k) AS ks
      """
    Then the result should be, in any order:
      | ks              |
      | [3, 1, 3, 2, 1] |

  Scenario: A Cartesian product
    Given the piers graph
    When executing query:
      """
      UNWIND [2, 1] AS k MATCH (:Pier) RETURN collect(k) AS ks
      """
    Then the result should be, in any order:
      | ks                 |
      | [2, 2, 2, 1, 1, 1] |

  Scenario: A relationship scan
    Given the piers graph
    When executing query:
      """
      UNWIND [2, 1] AS k MATCH ()-[:FERRY]->() RETURN collect(k) AS ks
      """
    Then the result should be, in any order:
      | ks           |
      | [2, 2, 1, 1] |

  Scenario: Variable-length paths
    Given the piers graph
    When executing query:
      """
      UNWIND [2, 1, 2] AS k MATCH (:Pier {k: k})-[*0..]->() RETURN collect(k) AS ks
      """
    Then the result should be, in any order:
      | ks                    |
      | [2, 2, 1, 1, 1, 2, 2] |

  Scenario: Shortest paths
    Given the piers graph
    When executing query:
      """
      UNWIND [3, 2, 3] AS k MATCH p = shortestPath(({k: 1})-[*]->({k: k})) RETURN collect(length(p)) AS ls
      """
    Then the result should be, in any order:
      | ls        |
      | [2, 1, 2] |

  Scenario: UNION inside CALL
    When executing query:
      """
      UNWIND [2, 1] AS k CALL (k) { RETURN k AS v UNION ALL RETURN -k AS v } RETURN collect(v) AS vs
      """
    Then the result should be, in any order:
      | vs             |
      | [2, -2, 1, -1] |

  Scenario: An aggregation without input inside CALL
    Given the piers graph
    When executing query:
      """
      UNWIND [9, 1, 8, 2] AS k
      CALL (k) { MATCH (p:Pier {k: k}) RETURN count(p) AS n }
      RETURN collect(n) AS ns
      """
    Then the result should be, in any order:
      | ns           |
      | [0, 1, 0, 1] |

  Scenario: MERGE that matches some rows
    Given the piers graph
    When executing query:
      """
      UNWIND [9, 2, 8, 1] AS k MERGE (p:Pier {k: k}) RETURN collect(p.k) AS ks
      """
    Then the result should be, in any order:
      | ks           |
      | [9, 2, 8, 1] |

  Scenario: Groups of mixed types
    When executing query:
      """
      UNWIND [3, null, 'a', 1, 3] AS k RETURN k, count(*)
      """
    Then the result should be, in order:
      | k    | count(*) |
      | 3    | 2        |
      | null | 1        |
      | 'a'  | 1        |
      | 1    | 1        |

  Scenario: DISTINCT keeps first occurrences
    Given the piers graph
    When executing query:
      """
      UNWIND [3, 1, 3, 2] AS k MATCH (p:Pier {k: k})--() RETURN collect(DISTINCT p.k) AS ks
      """
    Then the result should be, in any order:
      | ks        |
      | [3, 1, 2] |

  Scenario: More rows than one batch
    Given the piers graph
    When executing query:
      """
      UNWIND range(2500, 1, -1) AS i
      OPTIONAL MATCH (:Pier {k: i % 5})-->()
      RETURN collect(i) = range(2500, 1, -1) AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |
