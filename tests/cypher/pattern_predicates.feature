Feature: A map in a pattern means the same as equalities in WHERE, wherever the plan begins

  Scenario: A relationship's map reads its start node
    Given the piers graph
    When executing query:
      """
      MATCH (a)-[:FERRY {w: a.k}]->(b) RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 1   |

  Scenario: A relationship's map reads an earlier relationship
    Given having executed:
      """
      CREATE (:Stop {n: 'a'})-[:BUS {line: 7}]->(:Stop {n: 'b'})-[:BUS {line: 7}]->(:Stop {n: 'c'})
      """
    When executing query:
      """
      MATCH (a:Stop)-[r:BUS]->()-[:BUS {line: r.line}]->(:Stop {n: 'c'}) RETURN a.n
      """
    Then the result should be, in any order:
      | a.n |
      | 'a' |

  Scenario: A map inside NOT EXISTS decides what is deleted
    Given the piers graph
    When executing query:
      """
      MATCH (a:Pier) WHERE NOT EXISTS { (a)-[:FERRY {w: b.k}]->(b) } DETACH DELETE a
      """
    And executing control query:
      """
      MATCH (a:Pier) RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 2   |

  Scenario: A node's map has a subquery on another part
    Given the piers graph
    When executing query:
      """
      MATCH (a:Pier), (b:Pier {k: COUNT { (a)--() }}) RETURN a.k, b.k
      """
    Then the result should be, in any order:
      | a.k | b.k |
      | 1   | 1   |
      | 2   | 2   |
      | 3   | 1   |

  Scenario: A relationship's map reads its end node
    Given the piers graph
    When executing query:
      """
      MATCH (a)-[:FERRY {w: b.k}]->(b) RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 2   |

  Scenario: A relationship's map reads both ends
    Given the piers graph
    When executing query:
      """
      MATCH (a)-[{w: b.k - a.k}]-(b) RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 1   |

  Scenario: A relationship's map reads a later part
    Given the piers graph
    When executing query:
      """
      MATCH (a)-[{w: c.k}]->(), (c:Pier) RETURN a.k, c.k
      """
    Then the result should be, in any order:
      | a.k | c.k |
      | 1   | 1   |
      | 2   | 3   |

  Scenario: Two maps read each other
    Given the piers graph
    When executing query:
      """
      MATCH (a:Pier {k: b.k - 1}), (b:Pier {k: a.k + 1}) RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 1   |
      | 2   |

  Scenario: A map reads its own node
    Given the piers graph
    When executing query:
      """
      MATCH (a:Pier {k: a.k * a.k}) RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 1   |

  Scenario: A variable-length map reads the start of a path found from its end
    Given the piers graph
    When executing query:
      """
      MATCH (a)-[* {w: a.k + 1}]->(:Pier {k: 3}) RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 2   |

  Scenario: A variable-length map reads the far end
    Given the piers graph
    When executing query:
      """
      MATCH (:Pier {k: 2})-[*0.. {w: b.k}]-(b) RETURN b.k
      """
    Then the result should be, in any order:
      | b.k |
      | 1   |
      | 2   |
      | 3   |

  Scenario: A map in OPTIONAL MATCH
    Given the piers graph
    When executing query:
      """
      MATCH (a:Pier) OPTIONAL MATCH (a)-[{w: b.k}]->(b) RETURN a.k, b.k
      """
    Then the result should be, in any order:
      | a.k | b.k  |
      | 1   | null |
      | 2   | 3    |
      | 3   | null |

  Scenario: A map in a pattern comprehension
    Given the piers graph
    When executing query:
      """
      MATCH (a {k: 2}) RETURN [(a)-[{w: b.k}]->(b) | b.k] AS ks
      """
    Then the result should be, in any order:
      | ks  |
      | [3] |

  Scenario: A map with endNode()
    Given the piers graph
    When executing query:
      """
      MATCH ()-[r {w: 1}]->(), (c:Pier {k: endNode(r).k}) RETURN c.k
      """
    Then the result should be, in any order:
      | c.k |
      | 2   |

  Scenario: A label is checked before WHERE
    Given having executed:
      """
      CREATE (:Doc {v: 'A'})-[:IN]->(:Box {v: 1})-[:IN]->(:Box {v: 2})
      """
    When executing query:
      """
      MATCH (n) WITH n MATCH (n:Doc) WHERE toLower(n.v) = 'a' RETURN n.v
      """
    Then the result should be, in any order:
      | n.v |
      | 'A' |

  Scenario: An element id equals no list
    Given having executed:
      """
      UNWIND [1, 2, 3] AS i CREATE (:Pier {k: i})
      """
    When executing query:
      """
      MATCH (a:Pier) WITH collect(elementId(a)) AS ids MATCH (b) WHERE elementId(b) = ids RETURN count(b)
      """
    Then the result should be, in any order:
      | count(b) |
      | 0        |

  Scenario: A relationship's element id equals no list
    Given the piers graph
    When executing query:
      """
      MATCH ()-[r]->()
      WITH collect(elementId(r)) AS ids
      MATCH ()-[s]->()
      WHERE ids = elementId(s)
      RETURN count(s)
      """
    Then the result should be, in any order:
      | count(s) |
      | 0        |

  Scenario: A repeated element id finds its node once
    Given the piers graph
    When executing query:
      """
      MATCH (a {k: 1})
      WITH elementId(a) AS id
      MATCH (b)
      WHERE elementId(b) IN [id, null, 7, id]
      RETURN b.k
      """
    Then the result should be, in any order:
      | b.k |
      | 1   |

  Scenario: An element id is not found in a nested list
    Given the piers graph
    When executing query:
      """
      MATCH (a {k: 1}) WITH elementId(a) AS id MATCH (b) WHERE elementId(b) IN [[id]] RETURN b.k
      """
    Then the result should be empty

  Scenario: A property equals no list that contains it
    Given the piers graph
    When executing query:
      """
      MATCH (a:Pier) WHERE a.k = [1, 2] RETURN a.k
      """
    Then the result should be empty

  Scenario: A label expression is checked before WHERE
    Given having executed:
      """
      CREATE (:Doc {v: 'A'})-[:IN {v: 'A'}]->(:Box {v: 1})-[:ON {v: 1}]->(:Box {v: 2})
      """
    When executing query:
      """
      MATCH (n:!Box) WHERE toLower(n.v) = 'a' RETURN n.v
      """
    Then the result should be, in any order:
      | n.v |
      | 'A' |

  Scenario: The type of a bound relationship is checked before WHERE
    Given having executed:
      """
      CREATE (:Doc {v: 'A'})-[:IN {v: 'A'}]->(:Box {v: 1})-[:ON {v: 1}]->(:Box {v: 2})
      """
    When executing query:
      """
      MATCH ()-[r]->() WITH r MATCH ()-[r:IN]->() WHERE toLower(r.v) = 'a' RETURN r.v
      """
    Then the result should be, in any order:
      | r.v |
      | 'A' |

  Scenario: The label of a bound node is checked before the WHERE of OPTIONAL MATCH
    Given having executed:
      """
      CREATE (:Doc {v: 'A'})-[:IN {v: 'A'}]->(:Box {v: 1})-[:ON {v: 1}]->(:Box {v: 2})
      """
    When executing query:
      """
      MATCH (n) OPTIONAL MATCH (n:Doc)-->(b) WHERE toLower(n.v) = 'a' RETURN count(b)
      """
    Then the result should be, in any order:
      | count(b) |
      | 1        |
