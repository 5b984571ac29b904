Feature: Operators and their syntax

  Scenario: A label expression before the bar of a comprehension
    Given the piers graph
    When executing query:
      """
      MATCH (a {k:1}) RETURN [(a)-->(b) WHERE b:Pier | b.k], [z IN [a] WHERE z:Pier|Q | z.k]
      """
    Then the result should be, in any order:
      | [(a)-->(b) WHERE b:Pier \| b.k] | [z IN [a] WHERE z:Pier\|Q \| z.k] |
      | [2]                             | [1]                               |

  Scenario: A bare variable after the bar
    Given the piers graph
    When executing query:
      """
      MATCH (a {k: 1}) RETURN [z IN [a] WHERE z:Q|Pier | z] AS x
      """
    Then the result should be, in any order:
      | x                |
      | [(:Pier {k: 1})] |

  Scenario: A function call after the bar
    Given the piers graph
    When executing query:
      """
      MATCH (a {k: 1}) RETURN [(a)-->(b) WHERE b:Q|R|Pier | toString(b.k)] AS x
      """
    Then the result should be, in any order:
      | x     |
      | ['2'] |

  Scenario: Two bars add what plus adds
    When executing query:
      """
      RETURN 'order-' || 1 AS s, [1] || 2 AS l, 1 || 2 AS n
      """
    Then the result should be, in any order:
      | s         | l      | n |
      | 'order-1' | [1, 2] | 3 |

  Scenario: Strings and lists are concatenated
    When executing query:
      """
      RETURN 'a' || 'b' AS s, [1] || [2] AS l, 'a' || null AS n
      """
    Then the result should be, in any order:
      | s    | l      | n    |
      | 'ab' | [1, 2] | null |

  Scenario: percentileCont() takes no durations
    When executing query:
      """
      UNWIND [duration('PT1H'), duration('PT3H')] AS d RETURN percentileCont(d, 0.5) AS x
      """
    Then a TypeError should be raised at any time: *

  Scenario: stDev() takes no durations
    When executing query:
      """
      UNWIND [duration('PT1H'), duration('PT3H')] AS d RETURN stDev(d) AS x
      """
    Then a TypeError should be raised at any time: *

  Scenario: Conditions folded in pairs
    Given having executed:
      """
      CREATE (:Kiln {n: 5}), (:Kiln {n: 99})
      """
    When executing query:
      """
      MATCH (k:Kiln)
      WHERE (((((((((((((((((((((((((((((((((((((((((((((((((((((((((((((((((((((k.n = 0 OR k.n = 1) OR k.n = 2) OR
        k.n = 3) OR k.n = 4) OR k.n = 5) OR k.n = 6) OR k.n = 7) OR k.n = 8) OR k.n = 9) OR k.n = 10) OR k.n = 11) OR
        k.n = 12) OR k.n = 13) OR k.n = 14) OR k.n = 15) OR k.n = 16) OR k.n = 17) OR k.n = 18) OR k.n = 19) OR k.n =
        20) OR k.n = 21) OR k.n = 22) OR k.n = 23) OR k.n = 24) OR k.n = 25) OR k.n = 26) OR k.n = 27) OR k.n = 28) OR
        k.n = 29) OR k.n = 30) OR k.n = 31) OR k.n = 32) OR k.n = 33) OR k.n = 34) OR k.n = 35) OR k.n = 36) OR k.n =
        37) OR k.n = 38) OR k.n = 39) OR k.n = 40) OR k.n = 41) OR k.n = 42) OR k.n = 43) OR k.n = 44) OR k.n = 45) OR
        k.n = 46) OR k.n = 47) OR k.n = 48) OR k.n = 49) OR k.n = 50) OR k.n = 51) OR k.n = 52) OR k.n = 53) OR k.n =
        54) OR k.n = 55) OR k.n = 56) OR k.n = 57) OR k.n = 58) OR k.n = 59) OR k.n = 60) OR k.n = 61) OR k.n = 62) OR
        k.n = 63) OR k.n = 64) OR k.n = 65) OR k.n = 66) OR k.n = 67) OR k.n = 68) OR k.n = 69)
      RETURN k.n
      """
    Then the result should be, in any order:
      | k.n |
      | 5   |
