Feature: A clause sees all writes of earlier clauses, and a row those of earlier rows
  Within one row, consecutive property items of one variable read all their right-hand sides before they assign any.

  Scenario: SET swaps two properties
    Given having executed:
      """
      CREATE (:Scale {left: 5, right: 8})
      """
    When executing query:
      """
      MATCH (s:Scale) SET s.left = s.right, s.right = s.left
      """
    And executing control query:
      """
      MATCH (s:Scale) RETURN s.left, s.right
      """
    Then the result should be, in any order:
      | s.left | s.right |
      | 8      | 5       |

  Scenario: An assignment to another variable sees the one before
    Given having executed:
      """
      CREATE (:Card {n: 'a', pos: 1}), (:Card {n: 'b', pos: 2})
      """
    When executing query:
      """
      MATCH (a:Card {n: 'a'}), (b:Card {n: 'b'}) SET a.pos = b.pos, b.pos = a.pos RETURN a.pos, b.pos
      """
    Then the result should be, in any order:
      | a.pos | b.pos |
      | 2     | 2     |

  Scenario Outline: No assignment is lost where two targets are the same property
    Given having executed:
      """
      CREATE (:Account {balance: 100})-[:OWES {balance: 100}]->(:Bank)
      """
    When executing query:
      """
      MATCH (a:Account)-[r]->(), (b:Account) MATCH ()-[s]->() WITH *, 'balance' AS key <clause> RETURN a.balance, r.balance
      """
    Then the rows should be, in any order: [100, 100]

    Examples:
      | clause                                                                               |
      | SET a.balance = a.balance - 30, b.balance = b.balance + 30                           |
      | SET r.balance = r.balance - 30, s.balance = s.balance + 30                           |
      | SET a[key] = a[key] - 30, a['bal' + 'ance'] = a.balance + 30                         |
      | LET c = a SET a.balance = a.balance - 30, c.balance = c.balance + 30                 |
      | SET a.balance = a.balance - 30, (startNode(r)).balance = a.balance + 30              |
      | SET a.balance = a.balance - 30, b.balance = coalesce(b.balance, COUNT { () }) + 30   |
      | MERGE (:Bank) ON MATCH SET a.balance = a.balance - 30, b.balance = b.balance + 30    |
      | FOREACH (x IN [30] \| SET a.balance = a.balance - x, b.balance = b.balance + x)      |

  Scenario: ON MATCH reads the previous value
    Given having executed:
      """
      CREATE (:Item {k: 1, price: 10})
      """
    When executing query:
      """
      MERGE (i:Item {k: 1}) ON MATCH SET i.price = 12, i.changed = (i.price <> 12) RETURN i.changed
      """
    Then the result should be, in any order:
      | i.changed |
      | true      |

  Scenario: SET rotates three properties
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i:Item) SET i.a = i.b, i.b = i.c, i.c = i.a RETURN i
      """
    Then the result should be, in any order:
      | i                          |
      | (:Item {a: 2, b: 3, c: 1}) |

  Scenario: A node and a relationship swap through a variable
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i)-[r]->() WITH i, r, i.a AS old SET i.a = r.a, r.a = old RETURN i.a, r.a
      """
    Then the result should be, in any order:
      | i.a | r.a |
      | 4   | 1   |

  Scenario: An item sees a map that was assigned before it
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i)-[r]->() SET i = r, i.c = i.a + 1 RETURN i
      """
    Then the result should be, in any order:
      | i                          |
      | (:Item {a: 4, b: 5, c: 5}) |

  Scenario: An item sees a label that was set before it
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i:Item) SET i:Sold, i.sold = i:Sold RETURN i.sold
      """
    Then the result should be, in any order:
      | i.sold |
      | true   |

  Scenario: The last assignment to a property wins
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i:Item) SET i.a = 7, i.a = i.a + 1 RETURN i.a
      """
    Then the result should be, in any order:
      | i.a |
      | 2   |

  Scenario: A second SET sees the first
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i:Item) SET i.a = i.b SET i.b = i.a RETURN i.a, i.b
      """
    Then the result should be, in any order:
      | i.a | i.b |
      | 2   | 2   |

  Scenario: A second row sees the first
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i:Item) UNWIND [1, 2] AS x SET i.a = i.b, i.b = i.a + i.b RETURN DISTINCT i.a, i.b
      """
    Then the result should be, in any order:
      | i.a | i.b |
      | 3   | 5   |

  Scenario: An iteration of FOREACH sees the one before
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i:Item) FOREACH (x IN [1, 2] | SET i.a = i.b, i.b = i.a + i.b) RETURN i.a, i.b
      """
    Then the result should be, in any order:
      | i.a | i.b |
      | 3   | 5   |

  Scenario: MERGE in CALL reads a key that its action changes
    Given having executed:
      """
      CREATE (:Counter {next: 1}), (:Ticket {no: 2})
      """
    When executing query:
      """
      MATCH (c:Counter)
      UNWIND [1, 2] AS i
      CALL (c) { MERGE (t:Ticket {no: c.next}) ON CREATE SET c.next = c.next + 1 }
      """
    And executing control query:
      """
      MATCH (t:Ticket) RETURN t.no
      """
    Then the result should be, in any order:
      | t.no |
      | 1    |
      | 2    |

  Scenario: A branch of UNION sees the writes of the one before
    Given having executed:
      """
      CREATE (:Item {v: 1})
      """
    When executing query:
      """
      MATCH (i:Item)
      CALL (i) { SET i.v = 2 RETURN 'first' AS part, i.v AS v UNION ALL RETURN 'second' AS part, i.v AS v }
      RETURN part, v
      """
    Then the result should be, in any order:
      | part     | v |
      | 'first'  | 2 |
      | 'second' | 2 |

  Scenario: A branch of UNION sees new labels through a list
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i:Item)
      WITH i, [i] AS l
      CALL (i, l) { SET i:Sold RETURN 0 AS n UNION ALL RETURN size(labels(l[0])) AS n }
      RETURN n
      """
    Then the result should be, in any order:
      | n |
      | 0 |
      | 2 |

  Scenario: A branch of UNION does not see the writes of the next
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH (i:Item) CALL (i) { RETURN i.a AS v UNION ALL SET i.a = 9 RETURN i.a AS v } RETURN v
      """
    Then the result should be, in any order:
      | v |
      | 1 |
      | 9 |

  Scenario: CREATE reads a relationship of an earlier part
    When executing query:
      """
      CREATE (:Pier)-[r:FERRY {w: 4}]->(:Pier), (l:Log {w: r.w}) RETURN l.w
      """
    Then the result should be, in any order:
      | l.w |
      | 4   |

  Scenario: CREATE reads a chain of earlier parts
    When executing query:
      """
      CREATE (a {v: 1}), ()-[r:R {v: a.v + 1}]->(), ()-[s:R {v: r.v + 1}]->(), (b {v: s.v + 1}) RETURN b.v
      """
    Then the result should be, in any order:
      | b.v |
      | 4   |

  Scenario: A path shows later writes
    Given having executed:
      """
      CREATE (:Item {a: 1, b: 2, c: 3})-[:IN {a: 4, b: 5}]->(:Box)
      """
    When executing query:
      """
      MATCH p = (i)-[r]->() SET i.a = 8, r.a = 9 RETURN nodes(p)[0].a AS n, relationships(p)[0].a AS r
      """
    Then the result should be, in any order:
      | n | r |
      | 8 | 9 |

  Scenario: MERGE reads a key that its action changes
    Given having executed:
      """
      CREATE (:Counter {next: 1}), (:Ticket {no: 2})
      """
    When executing query:
      """
      MATCH (c:Counter) UNWIND [1, 2] AS i MERGE (t:Ticket {no: c.next}) ON CREATE SET c.next = c.next + 1
      """
    And executing control query:
      """
      MATCH (t:Ticket) RETURN t.no
      """
    Then the result should be, in any order:
      | t.no |
      | 1    |
      | 2    |

  Scenario: MERGE in FOREACH reads a key that a later clause changes
    Given having executed:
      """
      CREATE (:Counter {next: 1}), (:Ticket {no: 2})
      """
    When executing query:
      """
      MATCH (c:Counter) FOREACH (i IN [1, 2, 3] | MERGE (:Ticket {no: c.next}) SET c.next = c.next + 1)
      """
    And executing control query:
      """
      MATCH (t:Ticket) RETURN t.no
      """
    Then the result should be, in any order:
      | t.no |
      | 1    |
      | 2    |
      | 3    |
