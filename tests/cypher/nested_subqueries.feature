Feature: A subquery may stand wherever an expression may, and runs only if its value is needed

  Background:
    Given having executed:
      """
      CREATE (a:Pier {k: 1})-[:FERRY {w: 1}]->(b:Pier {k: 2})-[:FERRY {w: 3}]->(c:Pier {k: 3})
      """

  Scenario: A pattern comprehension in reduce()
    When executing query:
      """
      MATCH (a:Pier) WITH collect(a) AS l RETURN reduce(s = 0, p IN l | s + size([(p)-->(q) | q])) AS x
      """
    Then the result should be, in any order:
      | x |
      | 2 |

  Scenario: A branch of CASE that is not taken
    When executing query:
      """
      MATCH (a:Pier {k: 1})
      UNWIND [0, 2] AS d
      RETURN CASE WHEN d = 0 THEN [] ELSE [(a)-->(b) | b.k / d] END AS x
      """
    Then the result should be, in any order:
      | x   |
      | []  |
      | [1] |

  Scenario: A subquery reads the accumulator
    When executing query:
      """
      RETURN reduce(s = 0, x IN [1, 2, 3] | s + COUNT { (p:Pier) WHERE p.k > s + 1 }) AS n
      """
    Then the result should be, in any order:
      | n |
      | 2 |

  Scenario: The accumulator walks the graph
    When executing query:
      """
      MATCH (a {k: 1}) RETURN reduce(at = a, x IN [1, 2] | head([(at)-->(next) | next])).k AS k
      """
    Then the result should be, in any order:
      | k |
      | 3 |

  Scenario: endNode() in reduce()
    When executing query:
      """
      MATCH ({k: 1})-[rs*2]->() RETURN reduce(s = 0, r IN rs | s + endNode(r).k) AS n
      """
    Then the result should be, in any order:
      | n |
      | 5 |

  Scenario: A later WHEN is not evaluated
    When executing query:
      """
      UNWIND [0, 3] AS d
      RETURN CASE WHEN d = 0 THEN 0 WHEN EXISTS { (p) WHERE p.k / d = 1 } THEN 1 END AS x
      """
    Then the result should be, in any order:
      | x |
      | 0 |
      | 1 |

  Scenario: A simple CASE inside a comprehension
    When executing query:
      """
      RETURN [d IN [0, 2] | CASE d WHEN 0 THEN -1 ELSE COUNT { (p) WHERE p.k / d = 1 } END] AS x
      """
    Then the result should be, in any order:
      | x       |
      | [-1, 2] |

  Scenario: A comprehension's filter guards its projection
    When executing query:
      """
      RETURN [d IN [0, 2] WHERE d > 0 | COUNT { (p) WHERE p.k / d = 1 }] AS x
      """
    Then the result should be, in any order:
      | x   |
      | [2] |

  Scenario: coalesce() stops at the first value
    When executing query:
      """
      UNWIND [0] AS d RETURN coalesce(d, COUNT { (p) WHERE p.k / d = 1 }) AS x
      """
    Then the result should be, in any order:
      | x |
      | 0 |

  Scenario: A branch that is taken raises its error
    When executing query:
      """
      UNWIND [0] AS d RETURN CASE WHEN d = 0 THEN COUNT { (p) WHERE p.k / d = 1 } END AS x
      """
    Then an ArithmeticError should be raised at any time: *
