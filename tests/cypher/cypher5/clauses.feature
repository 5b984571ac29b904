Feature: Clauses of Cypher 5 and 25

  Background:
    Given having executed:
      """
      CREATE (a:Pier {k: 1})-[:FERRY {w: 1}]->(b:Pier {k: 2})-[:FERRY {w: 3}]->(c:Pier:Big {k: 3})-[:FERRY {w: 1}]->(d:Pier {k: 4}),
             (a)-[:BUS {w: 9}]->(c), (d)-[:BUS {w: 2}]->(a)
      """

  Scenario Outline: Reading
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement                                                                                                                      | result |
      | LET a = 1, b = 2 FILTER a < b RETURN ALL a + b AS v                                                                            | 3      |
      | WITH 1 AS all RETURN all AS v                                                                                                  | 1      |
      | USE neo4j MATCH (a) ORDER BY a.k DESC SKIP 1 LIMIT 1 RETURN a.k AS v                                                           | 3      |
      | MATCH (a) RETURN a NEXT RETURN count(a) AS v                                                                                   | 4      |
      | RETURN 1 AS a UNION RETURN 2 AS a NEXT RETURN sum(a) AS v                                                                      | 3      |
      | UNWIND [1, 2] AS a RETURN a NEXT RETURN a UNION ALL RETURN 10 * a AS a NEXT RETURN sum(a) AS v                                 | 33     |
      | WHEN false THEN RETURN 1 AS v WHEN true THEN MATCH (a) RETURN count(a) AS v ELSE RETURN 3 AS v                                 | 4      |
      | UNWIND [1, 2] AS i CALL (i) { WHEN i = 1 THEN RETURN 'a' AS x } RETURN collect(x) AS v                                         | ['a']  |
      | { RETURN 1 AS a UNION RETURN 1 AS a } UNION ALL RETURN 1 AS a NEXT RETURN count(*) AS v                                        | 2      |
      | OPTIONAL CALL () { MATCH (q:Q) RETURN q } RETURN q AS v                                                                        | null   |
      | OPTIONAL CALL db.labels() YIELD label WHERE label = 'Q' RETURN label AS v                                                      | null   |
      | MATCH (a) WHERE EXISTS { MATCH (a)-[{w: 3}]->() UNION MATCH (a)<-[{w: 3}]-() } WITH a.k AS x ORDER BY x RETURN collect(x) AS v | [2, 3] |
      | MATCH (a IS Pier&!Big) WHERE a IS Pier RETURN count(a) AS v                                                                    | 3      |
      | MATCH ()-[r:!BUS]->() RETURN count(r) AS v                                                                                     | 3      |
      | MATCH ({k: 1})-[:!BUS*]->(b) RETURN count(b) AS v                                                                              | 3      |

  Scenario: A union without RETURN writes
    When executing query:
      """
      MATCH (p:Pier) CALL (p) { WITH p WHERE p.k = 1 SET p.s = 'one' UNION WITH p WHERE p.k > 3 SET p.s = 'more' }
      RETURN p.k, p.s
      """
    Then the result should be, in any order:
      | p.k | p.s    |
      | 1   | 'one'  |
      | 2   | null   |
      | 3   | null   |
      | 4   | 'more' |

  Scenario: A branch is chosen before any writes
    When executing query:
      """
      WHEN NOT EXISTS { (:Q) } THEN INSERT (:Q {v: 1}) FINISH ELSE CREATE (:Q {v: 2})
      """
    Then the result should be empty
    When executing control query:
      """
      MATCH (q:Q) RETURN q.v
      """
    Then the result should be, in any order:
      | q.v |
      | 1   |

  Scenario: An optional call writes once for each row
    When executing query:
      """
      UNWIND [1, 2] AS i OPTIONAL CALL (i) { CREATE (q:Q {v: i}) WITH q WHERE i = 1 RETURN q } RETURN i, q.v
      """
    Then the result should be, in any order:
      | i | q.v  |
      | 1 | 1    |
      | 2 | null |
    When executing control query:
      """
      MATCH (q:Q) RETURN count(q) AS n
      """
    Then the result should be, in any order:
      | n |
      | 2 |

  Scenario Outline: Dynamic labels and types
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement                                                                                                                       | result          |
      | MATCH (a:$('Pier')) RETURN count(a) AS v                                                                                        | 4               |
      | MATCH (a:$(['Pier', 'Big'])) RETURN a.k AS v                                                                                    | 3               |
      | MATCH (a:Pier&!$any(['Big', 'Q'])) RETURN count(a) AS v                                                                         | 3               |
      | UNWIND [['Big', 3], ['Big', 1], ['Pier', null]] AS x MATCH (a:$(x[0]) {k: x[1]})-->(b) RETURN b.k AS v                          | 4               |
      | MATCH (a {k: 1})-[:$(CASE a.k WHEN 1 THEN 'BUS' END)]->(b) WHERE b:$('Big') RETURN b.k AS v                                     | 3               |
      | CREATE (a:A:$(['B', 'C']))-[r:$('T')]->() SET a:$('D') REMOVE a:$(['A', 'C']) RETURN labels(a) + type(r) AS v                   | ['B', 'D', 'T'] |
      | UNWIND ['Big', 'Q', 'Q', 'R'] AS l MERGE (a:$(l) {k: 3}) RETURN count(DISTINCT a) AS v                                          | 3               |
      | MATCH (a {k: 1}), (c {k: 3}) UNWIND ['BUS', 'T', 'T'] AS t MERGE (a)-[r:$(t)]->(c) RETURN collect(r.w) + count(DISTINCT r) AS v | [9, 2]          |

  Scenario Outline: Dynamic labels that are none
    When executing query:
      """
      <statement>
      """
    Then a <kind> should be raised at runtime: <detail>

    Examples:
      | statement                      | kind          | detail                   |
      | CREATE (:$(null))              | TypeError     | InvalidArgumentValue     |
      | MATCH (a:$([1])) RETURN a      | TypeError     | InvalidArgumentValue     |
      | CREATE ()-[:$(['A', 'B'])]->() | SemanticError | NoSingleRelationshipType |

  Scenario Outline: What cannot work
    When executing query:
      """
      <statement>
      """
    Then a <kind> should be raised at compile time: <detail>

    Examples:
      | statement                                                            | kind        | detail                     |
      | LET a = 1 LET a = 2 RETURN a                                         | SyntaxError | VariableAlreadyBound       |
      | LET a = count(*) RETURN a                                            | SyntaxError | InvalidAggregation         |
      | FINISH RETURN 1                                                      | SyntaxError | InvalidClauseComposition   |
      | CREATE () UNION RETURN 1                                             | SyntaxError | DifferentColumnsInUnion    |
      | MATCH (a) RETURN a NEXT RETURN count(a) AS n UNION ALL RETURN 0 AS n | SyntaxError | InvalidClauseComposition   |
      | MATCH (a) SET a:A\|B                                                 | SyntaxError | InvalidLabelExpression     |
      | CREATE (:$any(['A']))                                                | SyntaxError | InvalidLabelExpression     |
      | MATCH ()-[:A:B]->() RETURN 1                                         | SyntaxError | InvalidRelationshipPattern |
      | CALL { CREATE () } IN TRANSACTIONS REPORT STATUS AS s RETURN s       | SyntaxError | UnexpectedSyntax           |
