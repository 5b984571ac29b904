Feature: A plan does not change an outcome, nor whether a search ends

  Scenario Outline: Conditions count for the whole pattern
    Given having executed:
      """
      CREATE (a:Port {k: 1, code: 'osl'})-[:SHIP {cost: 1}]->(b:Port {k: 2, code: 'got'})-[:SHIP {cost: 2}]->(c:Port {k: 3, code: 'cph'}),
        (c)-[:RAIL]->(:Depot {k: 4, code: 77}), (a)-[:SHIP {cost: 9}]->(c)
      """
    When executing query:
      """
      <statement> AS v
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement | result |
      | MATCH (a:Port {k: 1} WHERE NOT EXISTS { (a)-->(b) }) (()-->())+ (b) RETURN DISTINCT b.k | 4 |
      | MATCH (a WHERE a.k < b.k) (()-->())+ (b:Depot) RETURN count(*) | 4 |
      | MATCH p = shortestPath((a {k: 1})-[*]->(c {k: 3})), (c) (()-[:RAIL]->())+ (d) WHERE all(r IN relationships(p) WHERE r.cost < 5) RETURN length(p) | 2 |
      | MATCH (n)-[:SHIP]->() WHERE toUpper(n.code) = 'OSL' RETURN DISTINCT n.k | 1 |
      | UNWIND [{label: 'Port', code: 'OSL'}] AS row MATCH (n) WHERE row.label IN labels(n) AND toUpper(n.code) = row.code RETURN n.k | 1 |
      | MATCH (a:Port), (b:Port) WHERE id(a) < id(b) AND 6 / abs(a.k - b.k) > 3 RETURN count(*) | 2 |
      | MATCH (a)-[:SHIP]->(), (b:Port) WHERE b.code = toLower(a.code) RETURN count(*) | 3 |
      | MATCH (a {k: 4})-[:SHIP]->(), (b:Port) WHERE b.code = toLower(a.code) RETURN count(*) | 0 |
      | UNWIND ['OSL', 77, null] AS c MATCH (n:Port) WHERE n.k < size(toString(c)) - 1 AND toLower(n.code) = toLower(c) RETURN n.k | 1 |
      | MATCH (n:Port) RETURN count(ALL n) | 3 |
      | MATCH p = (:Port {k: 2}) (()-->())+ (b:Port) WHERE all(n IN nodes(p) WHERE toUpper(n.code) > '') RETURN b.k | 3 |
      | MATCH (n:Port) WHERE any(c IN n.code WHERE c = 'osl') RETURN n.k | 1 |
      | MATCH (n:Port)–[:RAIL]–>() WITH n {.k} RETURN n | {k: 3} |
      | CALL () { MATCH (n:Port) RETURN n {.k} ORDER BY n.code LIMIT 1 } RETURN n | {k: 3} |
      | CALL () { MATCH (n:Port) RETURN n {rank: -n.k} ORDER BY n.rank LIMIT 1 } RETURN n | {rank: -3} |

  Scenario Outline: A deferred error is raised for a complete match
    Given having executed:
      """
      CREATE (:Port {code: 77})-[:SHIP]->()-[:SHIP]->()
      """
    When executing query:
      """
      MATCH (n:Port)-->(m)-->() WHERE toUpper(n.code) = <value> RETURN count(*)
      """
    Then a TypeError should be raised at runtime: InvalidArgumentValue

    Examples:
      | value  |
      | 'OSL'  |
      | m.code |

  Scenario Outline: A side of a join that fails behind its guard raises its error
    Given having executed:
      """
      CREATE (:Port {k: 1, code: 77, name: 'osl'}), (:Port {k: 2, code: 'got', name: 'got'})
      """
    When executing query:
      """
      UNWIND [{k: 0, code: 'got', name: 'got'}, {k: 0, code: 77, name: 'osl'}] AS row MATCH (n:Port) WHERE n.k > row.k AND <join> RETURN count(*)
      """
    Then a TypeError should be raised at runtime: InvalidArgumentValue

    Examples:
      | join                                |
      | toLower(n.code) = row.name          |
      | toLower(n.name) = toLower(row.code) |
      | n.name = toLower(row.code)          |

  Scenario Outline: A grid has too many paths to enumerate
    Given having executed:
      """
      UNWIND range(0, 35) AS k CREATE (:X {k: k, lit: k <> 1})
      WITH count(*) AS created MATCH (a:X), (b:X) WHERE b.k = a.k + 6 OR b.k = a.k + 1 AND b.k % 6 > 0 CREATE (a)-[:ROAD {open: true}]->(b)
      WITH count(*) AS created MATCH (a:X {k: 2}) CREATE (a)-[:HAS]->(:Shop), (:X {k: 100})-[:ROAD]->(:X {k: 101})
      """
    When executing query:
      """
      <statement> AS v
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement | result |
      | MATCH (x:X) WHERE x.k IN [0, 1, 6, 7] WITH collect(id(x)) AS ids MATCH p = (:X {k: 0})-[:ROAD*]-() WHERE all(n IN nodes(p) WHERE id(n) IN ids) RETURN count(*) | 8 |
      | CREATE (:Note) WITH 1 AS one MATCH (a:X {k: 0}), (b:X {k: 100}) RETURN EXISTS { (a)-[:ROAD*]-(b) } | false |
      | MATCH (:X {k: 0})-[:ROAD* {open: true}]-(b) RETURN count(DISTINCT b) | 36 |
      | MATCH p = (:X {k: 0})-[:ROAD*]-(b) WHERE all(n IN nodes(p) WHERE n.lit) RETURN count(DISTINCT b) | 34 |
      | MATCH (:X {k: 0}) (()-[:ROAD]-(n WHERE n.lit))+ (b) RETURN count(DISTINCT b) | 34 |
      | MATCH p = ANY SHORTEST (:X {k: 0}) (()-[:ROAD]-(n WHERE n.lit))+ (:X {k: 2}) RETURN n[1].k + 10 * length(p) | 47 |
      | MATCH p = ANY SHORTEST (:X {k: 0}) (()-[:ROAD]-(n WHERE n.lit))+ () RETURN count(*) | 34 |
      | MATCH p = ANY SHORTEST (:X {k: 0})-[:ROAD]-+()-[:HAS]->(:Shop) RETURN length(p) | 3 |
      | MATCH p = SHORTEST 2 (:X {k: 0})-[:ROAD]-+()--(:X {k: 100}) RETURN count(*) | 0 |
      | MATCH p = SHORTEST 2 (:X {k: 100})-[:ROAD]-{1,1000000}(:X {k: 101}) RETURN count(*) | 1 |
      | MATCH p = SHORTEST 2 GROUPS (:X {k: 0})-[:ROAD]-{1,11}(:X {k: 35}) RETURN count(*) | 252 |
      | MATCH p = (:X {k: 0})-[:ROAD*]-() WITH p SKIP 0 LIMIT 5 RETURN count(p) | 5 |
      | UNWIND [0] AS k MATCH (:X {k: k})-[:ROAD*]-(b) WITH DISTINCT b.k AS k ORDER BY k SKIP 1 LIMIT 1 RETURN k | 1 |

  Scenario Outline: Pages have one order, whichever end a plan begins at
    Given having executed:
      """
      CREATE (hub:Hub) WITH hub UNWIND range(1, 12) AS k CREATE (t:Ticket {k: k, rank: k % 2})
      WITH hub, t ORDER BY k * 5 % 12 CREATE (hub)-[:HAS]->(t)
      """
    When executing query:
      """
      CALL () { <before> MATCH (t:Ticket)<--(:Hub) <after> LIMIT 1 UNION <before> MATCH (t:Ticket)<--(:Hub) <after> SKIP 1 }
      RETURN count(*) AS v
      """
    Then the result should be, in any order:
      | v  |
      | 12 |

    Examples:
      | before          | after                                |
      |                 | RETURN t.k                           |
      |                 | RETURN t.k ORDER BY t.rank           |
      |                 | RETURN DISTINCT t.k                  |
      |                 | WITH t ORDER BY t.rank RETURN t.k    |
      |                 | UNWIND [t.k] AS k RETURN k           |
      | UNWIND [1] AS i | RETURN t.k                           |
