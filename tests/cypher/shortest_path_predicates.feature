Feature: A predicate on a shortest path takes part in the search

  Background:
    Given having executed:
      """
      CREATE (a:Town {n: 'a'})-[:ROAD]->(x:Town {n: 'x'})-[:ROAD]->(z:Town {n: 'z'}),
        (a)-[:ROAD]->(:Town {n: 'b'})-[:ROAD]->(:Town {n: 'c'})-[:ROAD]->(z), (x)-[:HAS]->(:Flood)
      """

  Scenario: It reads an earlier part of the same MATCH
    When executing query:
      """
      MATCH (a:Town {n: 'a'}), (z:Town {n: 'z'}), (shut:Town {n: 'x'}), p = shortestPath((a)-[:ROAD*]->(z))
      WHERE NOT shut IN nodes(p)
      RETURN length(p)
      """
    Then the result should be, in any order:
      | length(p) |
      | 3         |

  Scenario: It calls endNode()
    When executing query:
      """
      MATCH (a:Town {n: 'a'}), (z:Town {n: 'z'})
      MATCH p = shortestPath((a)-[:ROAD*]->(z))
      WHERE all(r IN relationships(p) WHERE endNode(r).n <> 'x')
      RETURN length(p)
      """
    Then the result should be, in any order:
      | length(p) |
      | 3         |

  Scenario: It contains a pattern
    When executing query:
      """
      MATCH (a:Town {n: 'a'}), (z:Town {n: 'z'})
      MATCH p = shortestPath((a)-[:ROAD*]->(z))
      WHERE none(t IN nodes(p) WHERE (t)-[:HAS]->(:Flood))
      RETURN length(p)
      """
    Then the result should be, in any order:
      | length(p) |
      | 3         |

  Scenario: It reads a later part with several matches
    When executing query:
      """
      MATCH p = shortestPath(({n: 'a'})-[*]->({n: 'z'})), (shut:Town)
      WHERE NOT shut IN nodes(p)
      RETURN shut.n, length(p)
      """
    Then the result should be, in any order:
      | shut.n | length(p) |
      | 'x'    | 3         |
      | 'b'    | 2         |
      | 'c'    | 2         |

  Scenario: It contains COUNT, in allShortestPaths
    When executing query:
      """
      MATCH p = allShortestPaths(({n: 'a'})-[*]->({n: 'z'}))
      WHERE all(t IN nodes(p) WHERE COUNT { (t)--() } = 2)
      RETURN length(p)
      """
    Then the result should be, in any order:
      | length(p) |
      | 3         |

  Scenario: It is a subquery on the whole path
    When executing query:
      """
      MATCH p = shortestPath(({n: 'a'})-[*]->({n: 'z'}))
      WHERE EXISTS { MATCH (c {n: 'c'}) WHERE c IN nodes(p) }
      RETURN length(p)
      """
    Then the result should be, in any order:
      | length(p) |
      | 3         |

  Scenario: It reads the list of relationships
    When executing query:
      """
      MATCH shortestPath(({n: 'a'})-[rs*]->({n: 'z'})) WHERE startNode(rs[1]).n = 'b' RETURN size(rs)
      """
    Then the result should be, in any order:
      | size(rs) |
      | 3        |

  Scenario: It differs from row to row
    When executing query:
      """
      UNWIND [1, 2, 3] AS n
      OPTIONAL MATCH p = shortestPath(({n: 'a'})-[*]->({n: 'z'}))
      WHERE length(p) > n
      RETURN n, length(p)
      """
    Then the result should be, in any order:
      | n | length(p) |
      | 1 | 2         |
      | 2 | 3         |
      | 3 | null      |

  Scenario: After WITH it only filters
    When executing query:
      """
      MATCH p = shortestPath(({n: 'a'})-[*]->({n: 'z'})) WITH p WHERE length(p) > 2 RETURN length(p)
      """
    Then the result should be empty
