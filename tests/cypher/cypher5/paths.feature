Feature: Quantified path patterns and selectors

  Background:
    Given having executed:
      """
      CREATE (a:Pier {k: 1})-[:FERRY {w: 1}]->(b:Pier {k: 2})-[:FERRY {w: 3}]->(c:Pier:Big {k: 3})-[:FERRY {w: 1}]->(d:Pier {k: 4}),
             (a)-[:BUS {w: 9}]->(c), (d)-[:BUS {w: 2}]->(a)
      """

  Scenario Outline: Quantified path patterns
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement                                                                                                                            | result                                 |
      | MATCH ({k: 1}) ((x)-[:FERRY]->(y)){1,2} (b) WITH [[n IN x \| n.k], [n IN y \| n.k], b.k] AS x ORDER BY x RETURN collect(x) AS v      | [[[1], [2], 2], [[1, 2], [2, 3], 3]]   |
      | MATCH p = ({k: 1}) ((x)-[r]->(y) WHERE x.k < y.k AND r.w < 9)* () WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v | [[1], [1, 2], [1, 2, 3], [1, 2, 3, 4]] |
      | MATCH p = ({k: 1}) (()-->()-->()){2} () WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v                           | [[1, 2, 3, 4, 1], [1, 3, 4, 1, 2]]     |
      | MATCH p = ({k: 4})-[:BUS]->() (()-[:FERRY]->())+ (:Big)-->() WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v      | [[4, 1, 2, 3, 4]]                      |
      | MATCH p = (a {k: 1}) (()-->())+ (a) WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v                               | [[1, 2, 3, 4, 1], [1, 3, 4, 1]]        |
      | MATCH p = (()-[:BUS]->()){1} (()-[:FERRY]->()){1} WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v                 | [[1, 3, 4], [4, 1, 2]]                 |
      | MATCH ({k: 1})-[:BUS]->(), ({k: 1}) (()-[:BUS]->())+ () RETURN count(*) AS v                                                         | 0                                      |
      | MATCH (a) (()-[r]-()){1,4} (b) WITH count(*) AS n MATCH (a)-[*1..4]-(b) WITH n, count(*) AS m RETURN n = m AS v                      | true                                   |
      | MATCH ({k: 1})-[r WHERE r.w < 3]->+(b) WITH b.k AS x ORDER BY x RETURN collect(x) AS v                                               | [2]                                    |
      | MATCH (a) WHERE EXISTS { (a) (()-[:FERRY]->()){2,} (b) WHERE b.k = 4 } WITH a.k AS x ORDER BY x RETURN collect(x) AS v               | [1, 2]                                 |
      | UNWIND [3, 1] AS k MATCH (a {k: k}) (()-[:FERRY]->())+ (b) RETURN collect(k) AS v                                                    | [3, 1, 1, 1]                           |
      | MATCH (a {k: 4}) OPTIONAL MATCH (a) ((x)-[:FERRY]->())+ (b) RETURN [x, b] AS v                                                       | [null, null]                           |
      | MATCH REPEATABLE ELEMENTS ({k: 2})-[:FERRY]-()-[:FERRY]-(b) WITH b.k AS x ORDER BY x RETURN collect(x) AS v                          | [2, 2, 4]                              |
      | MATCH REPEATABLE ELEMENTS ({k: 1})-[:BUS]-{2}(b) WITH b.k AS x ORDER BY x RETURN collect(x) AS v                                     | [1, 1]                                 |

  Scenario Outline: Selectors
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement                                                                                                                          | result                           |
      | MATCH p = SHORTEST 1 ({k: 1})-->+({k: 4}) WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v                       | [[1, 3, 4]]                      |
      | MATCH p = SHORTEST 2 ({k: 1})-->+({k: 4}) WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v                       | [[1, 2, 3, 4], [1, 3, 4]]        |
      | MATCH p = ALL SHORTEST ({k: 2})--+({k: 4}) WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v                      | [[2, 1, 4], [2, 3, 4]]           |
      | MATCH p = SHORTEST 2 GROUPS ({k: 2})--+({k: 4}) WITH length(p) AS x ORDER BY x RETURN collect(x) AS v                              | [2, 2, 3, 3]                     |
      | MATCH p = ANY SHORTEST (a)-->+(b) WHERE a.k = 1 WITH [b.k, length(p)] AS x ORDER BY x RETURN collect(x) AS v                       | [[1, 3], [2, 1], [3, 1], [4, 2]] |
      | MATCH p = SHORTEST 1 ({k: 1})-->{3,}({k: 4}) WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v                    | [[1, 2, 3, 4]]                   |
      | MATCH p = SHORTEST 1 ({k: 1})-->*({k: 1}) WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v                       | [[1]]                            |
      | MATCH p = SHORTEST 1 ({k: 1})-->+({k: 4}) WHERE length(p) > 2 WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v   | []                               |
      | MATCH SHORTEST 1 (p = ({k: 1})-->+({k: 4}) WHERE length(p) > 2) WITH [n IN nodes(p) \| n.k] AS x ORDER BY x RETURN collect(x) AS v | [[1, 2, 3, 4]]                   |
      | MATCH SHORTEST 1 ({k: 1}) ((x)-[r]->() WHERE r.w < 9)+ (b:Big) WITH [n IN x \| n.k] + b.k AS x ORDER BY x RETURN collect(x) AS v   | [[1, 2, 3]]                      |
      | MATCH ANY 2 ({k: 2})--+({k: 4}) RETURN count(*) AS v                                                                               | 2                                |
      | MATCH p = ALL SHORTEST (a {k: 1})--+(a) RETURN collect(length(p)) AS v | [3, 3, 3, 3] |

  Scenario Outline: What cannot work
    When executing query:
      """
      <statement>
      """
    Then a <kind> should be raised at compile time: <detail>

    Examples:
      | statement                                     | kind        | detail               |
      | MATCH ((a)-->+(b))+ RETURN a                  | SyntaxError | UnexpectedSyntax     |
      | MATCH (a) ((a)-->(b))+ RETURN a               | SyntaxError | VariableAlreadyBound |
      | MATCH SHORTEST 1 (a)-->+(b), (c) RETURN a     | SyntaxError | UnexpectedSyntax     |
      | MATCH REPEATABLE ELEMENTS (a)-->+(b) RETURN a | SyntaxError | UnexpectedSyntax     |
      | CREATE (()-[:T]->()){2}                       | SyntaxError | CreatingVarLength    |
