Feature: A bound variable in a pattern matches itself, and null matches nothing

  Scenario: A lone null node
    Given the piers graph
    When executing query:
      """
      MATCH (p:Pier) OPTIONAL MATCH (p)-->(q) MATCH (q) RETURN p.k
      """
    Then the result should be, in any order:
      | p.k |
      | 1   |
      | 2   |

  Scenario: A lone bound node in COUNT
    Given having executed:
      """
      CREATE (:Pier)
      """
    When executing query:
      """
      MATCH (p:Pier) RETURN COUNT { MATCH (p) }
      """
    Then the result should be, in any order:
      | COUNT { MATCH (p) } |
      | 1                   |

  Scenario: A null node beside a bound relationship
    Given having executed:
      """
      CREATE (:Pier {k: 1})-[:FERRY]->(:Pier {k: 2})
      """
    When executing query:
      """
      MATCH ()-[r:FERRY]->() OPTIONAL MATCH (w:Wreck) MATCH (w)-[r]->() DETACH DELETE w
      """
    And executing control query:
      """
      MATCH (p:Pier) RETURN p.k
      """
    Then the result should be, in any order:
      | p.k |
      | 1   |
      | 2   |

  Scenario: A null end node beside a bound relationship
    Given the piers graph
    When executing query:
      """
      MATCH ()-[r]->() OPTIONAL MATCH (w:Wreck) MATCH ()-[r]->(w) RETURN w
      """
    Then the result should be empty

  Scenario: A null node stays null in OPTIONAL MATCH
    Given the piers graph
    When executing query:
      """
      MATCH ()-[r {w: 1}]->() OPTIONAL MATCH (w:Wreck) OPTIONAL MATCH (w)-[r]-(b) RETURN w, b
      """
    Then the result should be, in any order:
      | w    | b    |
      | null | null |

  Scenario: A null node beside another part
    Given the piers graph
    When executing query:
      """
      OPTIONAL MATCH (w:Wreck) MATCH (a:Pier), (w) RETURN a.k
      """
    Then the result should be empty

  Scenario: A null node at the end of a hop
    Given the piers graph
    When executing query:
      """
      OPTIONAL MATCH (w:Wreck) MATCH (a:Pier {k: 1})-->(w) RETURN a.k
      """
    Then the result should be empty

  Scenario: A null node has no path of length zero
    Given the piers graph
    When executing query:
      """
      OPTIONAL MATCH (w:Wreck) MATCH (w)-[*0..1]-(b) RETURN b
      """
    Then the result should be empty

  Scenario: A null node is no path
    Given the piers graph
    When executing query:
      """
      OPTIONAL MATCH (w:Wreck) MATCH p = (w) RETURN p
      """
    Then the result should be empty

  Scenario: A null node has no shortest path
    Given the piers graph
    When executing query:
      """
      OPTIONAL MATCH (w:Wreck) MATCH p = shortestPath((:Pier)-[*]-(w)) RETURN p
      """
    Then the result should be empty

  Scenario: A null relationship
    Given the piers graph
    When executing query:
      """
      OPTIONAL MATCH ()-[r:BUS]->() MATCH (a)-[r]->() RETURN a
      """
    Then the result should be empty

  Scenario: Lone nodes in subqueries
    Given the piers graph
    When executing query:
      """
      MATCH (a {k: 1})
      OPTIONAL MATCH (w:Wreck)
      RETURN EXISTS { (a) } AS a, EXISTS { (w) } AS w, COUNT { (a), (a) } AS n
      """
    Then the result should be, in any order:
      | a    | w     | n |
      | true | false | 1 |

  Scenario: A lone node in OPTIONAL MATCH keeps its row once
    Given the piers graph
    When executing query:
      """
      MATCH (a:Pier) OPTIONAL MATCH (a) RETURN a.k
      """
    Then the result should be, in any order:
      | a.k |
      | 1   |
      | 2   |
      | 3   |

  Scenario: A null from a list
    Given the piers graph
    When executing query:
      """
      MATCH (a {k: 1}) UNWIND [a, null] AS n MATCH (n) RETURN n.k
      """
    Then the result should be, in any order:
      | n.k |
      | 1   |
