Feature: Temporal values

  Background:
    Given an empty graph

  Scenario Outline: A time converted to a string has seconds and no trailing zeros
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then the result should be, in any order:
      | x        |
      | <result> |

    Examples:
      | expression                                      | result                                  |
      | 'opens ' + time('08:45Z')                       | 'opens 08:45:00Z'                       |
      | toString(localtime('00:00:10'))                 | '00:00:10'                              |
      | toString(localtime('00:00:10.250'))             | '00:00:10.25'                           |
      | toString(localdatetime('2021-05-06'))           | '2021-05-06T00:00:00'                   |
      | toString(datetime('2021-05-06T10:00Z'))         | '2021-05-06T10:00:00Z'                  |
      | toString(datetime('2021-05-06T10[Asia/Tokyo]')) | '2021-05-06T10:00:00+09:00[Asia/Tokyo]' |

  Scenario Outline: An offset may follow GMT, UTC or UT
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then the result should be, in any order:
      | x        |
      | <result> |

    Examples:
      | expression                                           | result   |
      | datetime('2021-05-06T10:00[GMT+02:00]').offset       | '+02:00' |
      | datetime('2021-05-06T10:00+02:00[UTC+02:00]').offset | '+02:00' |
      | datetime({year: 2021, timezone: 'GMT-5'}).offset     | '-05:00' |
      | time({hour: 1, timezone: 'UT+0530'}).offset          | '+05:30' |
      | datetime({year: 2021, timezone: 'Etc/GMT-5'}).offset | '+05:00' |

  Scenario Outline: Scaling a duration drops the fraction of a nanosecond
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then the result should be, in any order:
      | x        |
      | <result> |

    Examples:
      | expression                       | result                |
      | duration('P5DT1.000000001S') / 3 | 'P1DT16H0.333333333S' |
      | duration('PT-2S') / 3            | 'PT-0.666666666S'     |
      | duration('PT2S') / -3            | 'PT-0.666666666S'     |
      | duration('PT-0.2S') / 3          | 'PT-0.066666666S'     |
      | duration('PT1S') / 1.5           | 'PT0.666666666S'      |
      | duration({nanoseconds: 1}) * 1.9 | 'PT0.000000001S'      |
      | duration('P1D') / 3              | 'PT8H'                |
      | duration('P1D') * (1.0 / 3)      | 'PT8H'                |
      | -duration('P1M-1DT0.1S')         | 'P-1M1DT-0.1S'        |

  Scenario Outline: Names of components and units are case-insensitive
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then the result should be, in any order:
      | x        |
      | <result> |

    Examples:
      | expression                                    | result       |
      | datetime({epochmillis: 1500}).EPOCHMILLIS     | 1500         |
      | date({Year: 2021, ordinalday: 92}).quarterDay | 2            |
      | date.truncate('MONTH', date('2021-05-06'))    | '2021-05-01' |
      | duration({Days: 9}).daysofweek                | 2            |

  Scenario Outline: Contradictory or missing input is an error
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then a ArgumentError should be raised at any time: *
    And the error message should contain: <message>

    Examples:
      | expression                                       | message                     |
      | datetime('2021-05-06T10:00+01:00[Asia/Tokyo]')   | does not hold in Asia/Tokyo |
      | datetime('2021-05-06T10:00+01:00[Asia/Newtown]') | no time zone of tzdata      |
      | datetime('2021-05-06T10:00+01:00[GMT+02:00]')    | two different time zones    |
      | datetime({year: 2021, timezone: 'GMT+19'})       | no time zone                |
      | datetime({epochMillis: null, timezone: 'Z'})     | are null                    |
      | duration('P1D') * (0.0 / 0.0)                    | scaled by NaN               |
      | duration('P1D') / 1e-300                         | too long                    |
      | duration('P1000Y') * 9223372036854775807         | too long                    |

  Scenario: The version of the time zone database is reported
    When executing query:
      """
      RETURN datetime.tzdataVersion() =~ '20[0-9]{2}[a-z]+' AS x
      """
    Then the result should be, in any order:
      | x    |
      | true |

  Scenario: MERGE finds a stored datetime by another spelling
    Given having executed:
      """
      CREATE (:Visit {at: datetime('2021-05-06T10:00+02:00')})
      """
    Given having executed:
      """
      MERGE (:Visit {at: datetime('20210506T100000.0[GMT+2]')})
      """
    When executing query:
      """
      MATCH (v:Visit) RETURN count(v) AS x
      """
    Then the result should be, in any order:
      | x |
      | 1 |
