Feature: After DISTINCT or an aggregation, a name in WHERE or ORDER BY means the new column

  Background:
    Given having executed:
      """
      CREATE (a:Pier {k: 1})-[:FERRY {w: 1}]->(b:Pier {k: 2})-[:FERRY {w: 3}]->(c:Pier {k: 3})
      """

  Scenario: An alias shadows a variable of a grouping key
    When executing query:
      """
      MATCH (a)-->(b) WITH DISTINCT b AS a, a.k AS was WHERE a.k = 2 RETURN was, a.k
      """
    Then the result should be, in any order:
      | was | a.k |
      | 1   | 2   |

  Scenario: Swapped aliases in EXISTS
    When executing query:
      """
      MATCH (a)-->(b) WITH a AS b, b AS a, count(*) AS n WHERE EXISTS { (a)-->() } RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 2   |

  Scenario: A pattern predicate after an aggregation
    When executing query:
      """
      MATCH (a)-->(b) WITH b, count(*) AS n WHERE (b)-->() RETURN b.k
      """
    Then the result should be, in any order:
      | b.k |
      | 2   |

  Scenario: A negated pattern predicate after an aggregation
    When executing query:
      """
      MATCH (a)-->(b) WITH b, count(*) AS n WHERE NOT (b)-->() RETURN b.k
      """
    Then the result should be, in any order:
      | b.k |
      | 3   |

  Scenario: ORDER BY repeats startNode()
    When executing query:
      """
      MATCH ()-[r]->() RETURN startNode(r).k, count(*) ORDER BY startNode(r).k
      """
    Then the result should be, in any order:
      | startNode(r).k | count(*) |
      | 1              | 1        |
      | 2              | 1        |

  Scenario: ORDER BY repeats a subquery
    When executing query:
      """
      MATCH (a) RETURN DISTINCT COUNT { (a)--() } ORDER BY COUNT { (a)--() }
      """
    Then the result should be, in any order:
      | COUNT { (a)--() } |
      | 1                 |
      | 2                 |

  Scenario: A pattern predicate after DISTINCT
    When executing query:
      """
      MATCH (a)--(b) WITH DISTINCT b WHERE (b)-->() AND (b)<--() RETURN b.k
      """
    Then the result should be, in any order:
      | b.k |
      | 2   |

  Scenario: Swapped aliases in WHERE
    When executing query:
      """
      MATCH (a)-->(b) WITH a AS b, b AS a, count(*) AS n WHERE a.k > b.k RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 2   |
      | 3   |

  Scenario: Swapped aliases in ORDER BY
    When executing query:
      """
      UNWIND [1, 2] AS a WITH a, -a AS b RETURN DISTINCT a AS b, b AS a ORDER BY a
      """
    Then the result should be, in order:
      | b | a  |
      | 2 | -2 |
      | 1 | -1 |

  Scenario: Swapped aliases in a pattern comprehension
    When executing query:
      """
      MATCH (a)-->(b) WITH DISTINCT a AS b, b AS a WHERE [(a)-->(c) | c.k] = [3] RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 2   |

  Scenario: An aggregate takes the name of its argument
    When executing query:
      """
      UNWIND [1, 1, 3] AS x WITH x AS key, sum(x) AS x WHERE x = 2 RETURN key
      """
    Then the result should be, in any order:
      | key |
      | 1   |

  Scenario: An alias shadows the variable of its own expression
    When executing query:
      """
      UNWIND [1, 2] AS x WITH DISTINCT x + 1 AS x WHERE x + 1 = 3 RETURN x
      """
    Then the result should be, in any order:
      | x |
      | 2 |

  Scenario: A quantifier's variable shadows a grouping key
    When executing query:
      """
      UNWIND [1, 2] AS x WITH x AS y, count(*) AS n WHERE any(x IN [2] WHERE x = y) RETURN y
      """
    Then the result should be, in any order:
      | y |
      | 2 |

  Scenario: ORDER BY has a new subquery on a grouping key
    When executing query:
      """
      MATCH (a)-->(b) WITH b, count(*) AS n ORDER BY COUNT { (b)--() } RETURN b.k
      """
    Then the result should be, in order:
      | b.k |
      | 3   |
      | 2   |

  Scenario: A variable that was not kept is undefined
    When executing query:
      """
      MATCH (a)-->(b) WITH b, count(*) AS n WHERE a.k = 1 RETURN n
      """
    Then a SyntaxError should be raised at any time: *

  Scenario: A relationship and its alias in one pattern match nothing
    When executing query:
      """
      MATCH ()-[r {w: 1}]->() RETURN r AS s ORDER BY COUNT { ()-[r]-()-[s]-() }
      """
    Then the result should be, in order:
      | s               |
      | [:FERRY {w: 1}] |
