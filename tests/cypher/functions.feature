Feature: Numeric, spatial and conversion functions

  Background:
    Given an empty graph

  Scenario Outline: A tie rounds up at precision 0 without a mode, and otherwise away from zero
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then the result should be, in any order:
      | x        |
      | <result> |

    Examples:
      | expression                      | result |
      | round(-2.5)                     | -2.0   |
      | round(-2.5, 0)                  | -2.0   |
      | round(2.5, 0)                   | 3.0    |
      | round(-2.5, 0, 'HALF_UP')       | -3.0   |
      | round(-2.25, 1)                 | -2.3   |
      | round(0.49999999999999994, 0)   | 0.0    |
      | round(1.5, 9223372036854775807) | 1.5    |

  Scenario Outline: Strings are converted to numbers exactly
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then the result should be, in any order:
      | x        |
      | <result> |

    Examples:
      | expression                               | result                |
      | toInteger('12345678901234567.00')        | 12345678901234567     |
      | toInteger('0.99999999999999999999')      | 0                     |
      | toInteger('-9223372036854775808.9')      | -9223372036854775808  |
      | toInteger('9.223372036854775807E18')     | 9223372036854775807   |
      | toInteger('1250e-2')                     | 12                    |
      | toInteger('0.0012e+4')                   | 12                    |
      | toInteger('0e99999999999999999999')      | 0                     |
      | toInteger('1e-99999999999999999999')     | 0                     |
      | toIntegerOrNull('-9223372036854775900')  | null                  |
      | toIntegerList(['1e19', '.', '1e', '.5']) | [null, null, null, 0] |
      | toFloat('-Infinity') = -1.0 / 0.0        | true                  |
      | isNaN(toFloat('NaN'))                    | true                  |

  Scenario Outline: valueType() names the most precise type of a list
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then the result should be, in any order:
      | x        |
      | <result> |

    Examples:
      | expression                           | result                                  |
      | valueType([1, 2])                    | 'LIST<INTEGER NOT NULL> NOT NULL'       |
      | valueType([1, null])                 | 'LIST<INTEGER> NOT NULL'                |
      | valueType([])                        | 'LIST<NOTHING> NOT NULL'                |
      | valueType([null])                    | 'LIST<NULL> NOT NULL'                   |
      | valueType([[], [1], [1, null], [2]]) | 'LIST<LIST<INTEGER> NOT NULL> NOT NULL' |

  Scenario: valueType() orders the members of a union
    When executing query:
      """
      RETURN [
        valueType([1, 'a']) = 'LIST<STRING NOT NULL | INTEGER NOT NULL> NOT NULL',
        valueType([[1.5], null, [true], {}]) = 'LIST<MAP | LIST<BOOLEAN NOT NULL> | LIST<FLOAT NOT NULL>> NOT NULL'
      ] AS x
      """
    Then the result should be, in any order:
      | x            |
      | [true, true] |

  Scenario Outline: point() wraps longitudes and propagates null
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then the result should be, in any order:
      | x        |
      | <result> |

    Examples:
      | expression                                         | result      |
      | point({longitude: 190, latitude: 0}).x             | -170.0      |
      | point({longitude: -550, latitude: 0}).x            | 170.0       |
      | point({longitude: -180, latitude: 0}).x            | -180.0      |
      | point({x: 540, y: 0, z: 1, srid: 4979}).x          | 180.0       |
      | point({x: 190, y: 0}).x                            | 190.0       |
      | point({x: 1, y: 2, longitude: 3, latitude: 4}).crs | 'cartesian' |
      | point({x: 1, y: 2, crs: null})                     | null        |

  Scenario Outline: Invalid arguments are not ignored
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then a ArgumentError should be raised at any time: *
    And the error message should contain: <message>

    Examples:
      | expression                                        | message            |
      | round(1.0, 2, 'SIDEWAYS')                         | no mode SIDEWAYS   |
      | point({x: 1, latitude: 2})                        | needs x and y      |
      | point({x: 0.0 / 0.0, y: 2})                       | finite             |
      | point({x: 1, y: 2, srid: '4326'})                 | srid is an integer |
      | point({x: 1, y: 2, srid: 4326, crs: 'cartesian'}) | different systems  |
      | point({longitude: 1, latitude: 2, srid: 7203})    | Cartesian          |

  Scenario: A stored list of floats may contain NaN and infinities
    Given having executed:
      """
      CREATE (:Series {v: [1.5, 0.0 / 0.0, -1.0 / 0.0]})
      """
    Given having executed:
      """
      MATCH (s:Series) SET s.other = 1
      """
    When executing query:
      """
      MATCH (s:Series) RETURN [v IN s.v | toString(v * 2)] AS x
      """
    Then the result should be, in any order:
      | x                           |
      | ['3.0', 'NaN', '-Infinity'] |
