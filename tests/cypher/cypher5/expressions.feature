Feature: Expressions of Cypher 5 and 25

  Scenario Outline: Type predicates
    When executing query:
      """
      RETURN <expression> AS v
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | expression                                               | result   |
      | 1 IS :: INTEGER                                          | true     |
      | 1 IS NOT :: FLOAT                                        | true     |
      | 1.0 :: INT                                               | false    |
      | null IS :: STRING                                        | true     |
      | null IS TYPED STRING NOT NULL                            | false    |
      | 'a' IS :: INTEGER \| STRING                              | true     |
      | [1, null] IS :: LIST<INTEGER>                            | true     |
      | [1, null] IS :: INTEGER! LIST                            | false    |
      | [[]] IS :: LIST<LIST<NOTHING>>                           | true     |
      | [1, 'a'] IS :: PROPERTY VALUE                            | false    |
      | {} IS :: ANY<MAP \| NODE>                                | true     |
      | datetime() IS :: TIMESTAMP WITH TIME ZONE                | true     |
      | [x IN [1, 'a'] WHERE x IS :: INTEGER \| x + 1]           | [2]      |
      | [x IN [1, 'a', 2.5] WHERE x IS :: INTEGER \| FLOAT \| x] | [1, 2.5] |
      | [date IN [1, 'a'] WHERE date IS :: INTEGER \| date]      | [1]      |
      | 1 + 1 IS :: INTEGER AND true                             | true     |

  Scenario Outline: Extended CASE
    When executing query:
      """
      RETURN <expression> AS v
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | expression                                                             | result  |
      | CASE 2 WHEN 1, 2 THEN 'low' END                                        | 'low'   |
      | CASE 1 + 4 WHEN < 3 THEN 'a' WHEN >= 5, = 0 THEN 'b' END               | 'b'     |
      | CASE null WHEN 1 THEN 'a' WHEN IS NULL THEN 'b' END                    | 'b'     |
      | CASE 'ab' WHEN IS TYPED INTEGER THEN 1 WHEN STARTS WITH 'a' THEN 2 END | 2       |
      | CASE count(*) WHEN > 0 THEN 'some' END                                 | 'some'  |
      | CASE sum(2) WHEN 1, 2 THEN 'low' END                                   | 'low'   |
      | CASE rand() WHEN < 0.5 THEN 1 WHEN >= 0.5 THEN 1 END                   | 1       |
      | CASE -1 WHEN -1 THEN 'minus' END                                       | 'minus' |

  Scenario Outline: Literals
    When executing query:
      """
      RETURN <expression> AS v
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | expression                               | result  |
      | 1_000_000 + 0x1_0                        | 1000016 |
      | 1_0.2_5                                  | 10.25   |
      | isNaN(NaN) AND Infinity > 1 AND -Inf < 0 | true    |
      | [nan IN [1] \| nan]                      | [1]     |
      | '42' =~ '\\d+'                           | true    |

  Scenario Outline: Functions
    When executing query:
      """
      RETURN <expression> AS v
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | expression                                                                           | result                                   |
      | trim(LEADING 'x' FROM 'xax')                                                         | 'ax'                                     |
      | trim(TRAILING FROM ' a ')                                                            | ' a'                                     |
      | trim('x' FROM 'xax')                                                                 | 'a'                                      |
      | [from IN [' a '] \| trim(from)]                                                      | ['a']                                    |
      | size(normalize('é', NFD))                                                            | 2                                        |
      | 'é' IS NOT NFD NORMALIZED                                                            | true                                     |
      | 1 IS NORMALIZED                                                                      | null                                     |
      | replace('aaa', 'a', 'b', 2)                                                          | 'bba'                                    |
      | allReduce(s = 0, x IN [1, 2] \| s + x, s < 5)                                        | true                                     |
      | allReduce(s = 0, x IN [9, -9] \| s + x, s < 5)                                       | false                                    |
      | coll.sort([2, null, 1])                                                              | [1, 2, null]                             |
      | coll.distinct([1, 1.0, null, null])                                                  | [1, null]                                |
      | coll.flatten([1, [2, [3]]])                                                          | [1, 2, [3]]                              |
      | coll.insert([1], 1, null)                                                            | [1, null]                                |
      | coll.remove([1, 2], 0)                                                               | [2]                                      |
      | [coll.indexOf([5, 6], 6), coll.min([2, 1]), coll.max([])]                            | [1, 1, null]                             |
      | format(datetime('2020-01-02T15:04:05.678+05:30'), 'EEE d MMMM yy, h:mm:ss.SS a XXX') | 'Thu 2 January 20, 3:04:05.67 PM +05:30' |
      | vector.similarity.cosine([1, 0], [0, 2.5]) - 0.5 < 1e-9                              | true                                     |
      | vector.similarity.euclidean([1, 0], [0, 0])                                          | 0.5                                      |

  Scenario Outline: Arguments that have no result
    When executing query:
      """
      <statement>
      """
    Then a <kind> should be raised at runtime: <detail>

    Examples:
      | statement                                       | kind          | detail               |
      | RETURN coll.remove([1], 1)                      | ArgumentError | InvalidArgumentValue |
      | RETURN vector.similarity.cosine([0], [1])       | ArgumentError | InvalidArgumentValue |
      | RETURN vector.similarity.euclidean([1], [1, 2]) | ArgumentError | InvalidArgumentValue |
      | RETURN format(date(), 'HH')                     | ArgumentError | InvalidArgumentValue |
