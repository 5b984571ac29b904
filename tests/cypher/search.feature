Feature: Full-text and vector search

  Background:
    Given having executed:
      """
      CREATE FULLTEXT INDEX words FOR (n:Note|Memo) ON EACH [n.text, n.tags]
      """
    And having executed:
      """
      CREATE VECTOR INDEX near FOR (n:Note) ON n.v OPTIONS {indexConfig: {`vector.dimensions`: toInteger('2'), `vector.similarity_function`: 'cosine'}}
      """
    And having executed:
      """
      CREATE (a:Note:Memo {k: 1, text: 'An otter in the River', v: [1, 0], tags: ['wild life', 'zoo']}),
             (b:Note {k: 2, text: 'A heron by the river, a grey heron', v: [1.0, 1.0]}),
             (:Memo {k: 3, text: 'Tower of granite', v: [1, 0]}), (:Note {k: 4, text: 7, v: [1, 0, 0]}), (:Note {k: 5, v: [-1, 0]}),
             (a)-[:SEES {text: 'otter sees heron', v: [3, 4]}]->(b)
      """

  Scenario Outline: Lucene's syntax
    When executing query:
      """
      CALL db.index.fulltext.queryNodes('words', '<query>') YIELD node WITH node.k AS k ORDER BY k RETURN collect(k) AS v
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | query                           | result    |
      | river                           | [1, 2]    |
      | OTTER granite                   | [1, 3]    |
      | river AND heron                 | [2]       |
      | +river -heron                   | [1]       |
      | river NOT (otter OR tower)      | [2]       |
      | -river                          | []        |
      | "grey heron"                    | [2]       |
      | "otter river"                   | []        |
      | "otter river"~2                 | [1]       |
      | "heron grey"~2                  | [2]       |
      | "life zoo"                      | []        |
      | tags:zoo                        | [1]       |
      | text:zoo                        | []        |
      | other:river                     | []        |
      | tags:"zoo" AND (\\\\Otter\\\\?) | [1]       |
      | Gran*                           | [3]       |
      | h?ron                           | [2]       |
      | otetr~1                         | [1]       |
      | text:[s TO u}                   | [1, 2, 3] |
      | *                               | [1, 2, 3] |
      | otter - tower                   | [1, 3]    |

  Scenario Outline: Analyzers and queries
    Given having executed:
      """
      CREATE FULLTEXT INDEX texts FOR (n:Text) ON EACH [n.t] OPTIONS {indexConfig: {`fulltext.analyzer`: '<analyzer>'}}
      """
    And having executed:
      """
      CREATE (:Text {t: '<text>'})
      """
    When executing query:
      """
      CALL db.index.fulltext.queryNodes('texts', '<query>') YIELD node RETURN count(*) = 1 AS v
      """
    Then the result should be, in any order:
      | v       |
      | <found> |

    Examples:
      | analyzer         | text              | query                                    | found |
      | standard         | car               | cat~0.8                                  | false |
      | standard         | car               | cat~0.6                                  | true  |
      | standard         | Smooth            | smith~0.7                                | false |
      | standard         | qa qa pa qa sa qa | "pa sa qa"~1                             | true  |
      | standard         | grey old heron    | "grey heron" ~2                          | true  |
      | standard         | grey old heron    | "grey heron"^2~1.5                       | true  |
      | standard         | !!!               | *:*                                      | true  |
      | standard         | !!!               | [* TO *]                                 | false |
      | standard         | otter             | *:otter                                  | true  |
      | standard         | İstanbul          | istanbul                                 | true  |
      | standard         | I love 🍕          | 🍕                                        | true  |
      | standard         | ยาไทย             | กา                                       | false |
      | standard-folding | Łódź              | lodz                                     | true  |
      | standard-folding | Tromsø            | tromso                                   | true  |
      | standard-folding | thé               | thé                                      | true  |
      | keyword          | New York          | New York                                 | true  |
      | keyword          | York              | New York                                 | false |
      | keyword          | York              | New OR York                              | true  |
      | keyword          | 2020-01-05T10:30  | t:[2020-01-01T00:00 TO 2020-12-31T23:59] | true  |
      | cjk              | 北京大学              | 北京                                       | true  |
      | cjk              | 南京                | 北京                                       | false |
      | cjk              | ｶﾞｲﾄﾞ             | ガイド                                      | true  |

  Scenario: A wildcard matches a long term
    Given having executed:
      """
      CREATE FULLTEXT INDEX texts FOR (n:Text) ON EACH [n.t] OPTIONS {indexConfig: {`fulltext.analyzer`: 'keyword'}}
      """
    And having executed:
      """
      CREATE (:Text {t: reduce(url = 'https://example.org/', i IN range(1, 300) | url + 'p')})
      """
    When executing query:
      """
      CALL db.index.fulltext.queryNodes('texts', 'https*pp') YIELD node RETURN count(*) = 1 AS v
      """
    Then the result should be, in any order:
      | v    |
      | true |

  Scenario: The option analyzer applies to the query alone
    Given having executed:
      """
      CREATE FULLTEXT INDEX texts FOR (n:Text) ON EACH [n.t] OPTIONS {indexConfig: {`fulltext.analyzer`: 'whitespace'}}
      """
    And having executed:
      """
      CREATE (:Text {t: 'otter HERON'})
      """
    When executing query:
      """
      CALL db.index.fulltext.queryNodes('texts', 'OTTER -HERON', {analyzer: 'standard'}) YIELD node RETURN count(*) = 1 AS v
      """
    Then the result should be, in any order:
      | v    |
      | true |

  Scenario Outline: Ranking
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement                                                                                                                                                 | result                          |
      | CALL db.index.fulltext.queryNodes('words', 'river heron') YIELD node RETURN collect(node.k) AS v                                                          | [2, 1]                          |
      | CALL db.index.fulltext.queryNodes('words', 'otter^9 heron', {skip: 1, limit: 1}) YIELD node RETURN node.k AS v                                            | 2                               |
      | CALL db.index.fulltext.queryNodes('words', 'granite') YIELD score RETURN abs(score - log(1 + 2.5 / 1.5) / (1 + 1.2 * (0.25 + 0.75 * 9 / 16))) < 1e-9 AS v | true                            |
      | CALL db.index.vector.queryNodes('near', 9, [2, 0]) YIELD node, score RETURN collect([node.k, round(score, 2)]) AS v                                       | [[1, 1.0], [2, 0.85], [5, 0.0]] |
      | CALL db.index.vector.queryNodes('near', 1, [0, 1]) YIELD node RETURN node.k AS v                                                                          | 2                               |

  Scenario: A search sees the statement's own writes
    When executing query:
      """
      MATCH (a {k: 1}), (b {k: 2}), (c {k: 3}) DETACH DELETE a SET b.text = 'dry', c:Note
      WITH b CALL db.create.setNodeVectorProperty(b, 'v', [0, -1])
      CREATE (:Memo {k: 6, text: 'river'})
      RETURN COLLECT { CALL db.index.fulltext.queryNodes('words', 'river') YIELD node RETURN node.k } AS words,
             COLLECT { CALL db.index.vector.queryNodes('near', 2, [1, -0.5]) YIELD node RETURN node.k } AS near
      """
    Then the result should be, in any order:
      | words | near   |
      | [6]   | [3, 2] |

  Scenario: Relationships, other analyzers and distances
    Given having executed:
      """
      CREATE FULLTEXT INDEX said FOR ()-[r:SEES|HEARS]-() ON EACH [r.text] OPTIONS {indexConfig: {`fulltext.analyzer`: 'standard'}}
      """
    And having executed:
      """
      CREATE VECTOR INDEX far FOR ()-[r:SEES]-() ON (r.v) OPTIONS {indexConfig: {`vector.similarity_function`: 'EUCLIDEAN'}}
      """
    When executing query:
      """
      CALL db.index.fulltext.queryRelationships('said', 'the sees') YIELD relationship AS r
      CALL db.index.vector.queryRelationships('far', 1, [3, 2]) YIELD relationship, score RETURN r = relationship AS same, score
      """
    Then the result should be, in any order:
      | same | score |
      | true | 0.2   |

  Scenario: Definitions
    Given having executed:
      """
      CREATE VECTOR INDEX again IF NOT EXISTS FOR (n:Note) ON n.v
      """
    And having executed:
      """
      CREATE TEXT INDEX FOR (n:Note) ON (n.text)
      """
    And having executed:
      """
      DROP INDEX words
      """
    When executing query:
      """
      SHOW VECTOR INDEXES YIELD name, labelsOrTypes, options ORDER BY name RETURN name, labelsOrTypes, options.indexConfig.`vector.dimensions` AS d
      """
    Then the result should be, in any order:
      | name   | labelsOrTypes | d |
      | 'near' | ['Note']      | 2 |
    When executing control query:
      """
      SHOW INDEXES YIELD type
      """
    Then the result should be, in any order:
      | type     |
      | 'VECTOR' |
      | 'TEXT'   |

  Scenario Outline: Searches that have no answer
    When executing query:
      """
      <statement>
      """
    Then a <kind> should be raised at runtime: <detail>

    Examples:
      | statement                                                                                            | kind           | detail |
      | CALL db.index.fulltext.queryNodes('words', '(river')                                                 | ProcedureCallFailed | *      |
      | CALL db.index.fulltext.queryNodes('words', 'river AND')                                              | ProcedureCallFailed | *      |
      | CALL db.index.fulltext.queryNodes('words', '')                                                       | ProcedureCallFailed | *      |
      | CALL db.index.fulltext.queryNodes('words', 'river~1.5')                                              | ProcedureCallFailed | *      |
      | CALL db.index.fulltext.queryNodes('words', 'river', {analyzer: 'other'})                             | ArgumentError  | *      |
      | CALL db.index.fulltext.queryNodes('near', 'river')                                                   | ProcedureCallFailed | *      |
      | CALL db.index.fulltext.queryRelationships('words', 'river')                                          | ProcedureCallFailed | *      |
      | CALL db.index.vector.queryNodes('near', 1, [1, 2, 3])                                                | ProcedureCallFailed | *      |
      | CALL db.index.vector.queryNodes('near', -1, [1, 2])                                                  | ArgumentError  | *      |
      | CREATE VECTOR INDEX FOR (n:A) ON n.v OPTIONS {indexConfig: {`vector.dimensions`: 0}}                 | ArgumentError  | *      |
      | CREATE FULLTEXT INDEX FOR (n:A) ON EACH [n.v] OPTIONS {indexConfig: {`fulltext.analyser`: 'simple'}} | ArgumentError  | *      |
