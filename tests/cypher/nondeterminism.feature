Feature: A non-deterministic predicate is evaluated once for each row
  Every bound is at least ten standard deviations from the mean.

  Scenario: rand() in the WHERE of a MATCH
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      MATCH (a:Pier) WHERE rand() < 0.5 WITH count(a) AS n RETURN 100 < n < 300
      """
    Then the result should be, in any order:
      | 100 < n < 300 |
      | true          |

  Scenario: A random sample is deleted
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      MATCH (a:Pier) WHERE rand() < 0.5 DELETE a
      """
    And executing control query:
      """
      MATCH (a:Pier) WITH count(a) AS n RETURN 100 < n < 300
      """
    Then the result should be, in any order:
      | 100 < n < 300 |
      | true          |

  Scenario: rand() inside a node pattern
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      MATCH (a:Pier WHERE rand() < 0.5) RETURN 100 < count(a) < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: rand() in OPTIONAL MATCH
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      OPTIONAL MATCH (a:Pier) WHERE rand() < 0.5 RETURN 100 < count(a) < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: rand() in a COUNT subquery
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      WITH COUNT { (a:Pier) WHERE rand() < 0.5 } AS n RETURN 100 < n < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: rand() in an uncorrelated EXISTS
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      MATCH (a:Pier)
      WHERE EXISTS { WITH rand() AS r WHERE r < 0.5 RETURN r }
      RETURN 100 < count(a) < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: rand() in an uncorrelated CALL
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      MATCH (a:Pier) CALL () { RETURN rand() AS r } RETURN count(DISTINCT r) > 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: rand() in a quantifier
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      MATCH (a:Pier) WHERE any(x IN [0.5] WHERE rand() < x) RETURN 100 < count(a) < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: randomUUID()
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      MATCH (a:Pier) WHERE randomUUID() < '8' RETURN 100 < count(a) < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: A random value in a variable is drawn once
    Given having executed:
      """
      UNWIND range(1, 400) AS i CREATE (:Pier)
      """
    When executing query:
      """
      WITH rand() AS r MATCH (a:Pier) WHERE r < 0.5 RETURN count(a) IN [0, 400] AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: A predicate on the first node waits for the whole pattern
    Given having executed:
      """
      CREATE (h:Hub {p: 0.5}) WITH h UNWIND range(1, 400) AS i CREATE (h)-[:FERRY {w: 0}]->(:Pier {k: 0})
      """
    When executing query:
      """
      MATCH (h:Hub)-->(a) WHERE rand() < h.p RETURN 100 < count(a) < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: A random value is no seek key
    Given having executed:
      """
      CREATE (h:Hub {p: 0.5}) WITH h UNWIND range(1, 400) AS i CREATE (h)-[:FERRY {w: 0}]->(:Pier {k: 0})
      """
    When executing query:
      """
      MATCH (a:Pier) WHERE a.k = toInteger(rand() * 2) RETURN 100 < count(a) < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: A random list is no seek key
    Given having executed:
      """
      CREATE (h:Hub {p: 0.5}) WITH h UNWIND range(1, 400) AS i CREATE (h)-[:FERRY {w: 0}]->(:Pier {k: 0})
      """
    When executing query:
      """
      MATCH (a:Pier) WHERE a.k IN [toInteger(rand() * 2)] RETURN 100 < count(a) < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: A random value in a relationship's map
    Given having executed:
      """
      CREATE (h:Hub {p: 0.5}) WITH h UNWIND range(1, 400) AS i CREATE (h)-[:FERRY {w: 0}]->(:Pier {k: 0})
      """
    When executing query:
      """
      MATCH (:Hub)-[{w: toInteger(rand() * 2)}]->(a) RETURN 100 < count(a) < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: rand() in a pattern comprehension
    Given having executed:
      """
      CREATE (h:Hub {p: 0.5}) WITH h UNWIND range(1, 400) AS i CREATE (h)-[:FERRY {w: 0}]->(:Pier {k: 0})
      """
    When executing query:
      """
      MATCH (h:Hub) WITH size([(h)-->(a) WHERE rand() < 0.5 | a]) AS n RETURN 100 < n < 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |

  Scenario: Duplicate rows are kept until rand() has seen them
    Given having executed:
      """
      CREATE (h:Hub {p: 0.5}) WITH h UNWIND range(1, 400) AS i CREATE (h)-[:FERRY {w: 0}]->(:Pier {k: 0})
      """
    When executing query:
      """
      MATCH (:Pier)<--(h) WITH DISTINCT h, rand() AS r RETURN count(*) > 300 AS ok
      """
    Then the result should be, in any order:
      | ok   |
      | true |
