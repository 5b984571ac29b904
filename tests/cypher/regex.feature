Feature: Regular expressions follow Java's String.matches

  Background:
    Given an empty graph

  Scenario: The whole string must match
    When executing query:
      """
      RETURN [
        'ab' =~ 'a|b',
        'ab' =~ 'a|ab',
        'a\n' =~ 'a$',
        'a\rb' =~ 'a.b'
      ] AS x
      """
    Then the result should be, in any order:
      | x                           |
      | [false, true, false, false] |

  Scenario: Classes are ASCII without the flag U
    When executing query:
      """
      RETURN [
        'é' =~ '\\w',
        '٣' =~ '\\d',
        'é' =~ '\\p{Alnum}',
        'e' =~ '\\p{Alnum}',
        'é٣' =~ '(?U)\\w\\d'
      ] AS x
      """
    Then the result should be, in any order:
      | x                                 |
      | [false, false, false, true, true] |

  Scenario: Case folding is ASCII without the flag u
    When executing query:
      """
      RETURN [
        'E' =~ '(?i)e',
        'É' =~ '(?i)é',
        'É' =~ '(?iu)é'
      ] AS x
      """
    Then the result should be, in any order:
      | x                   |
      | [true, false, true] |

  Scenario: Large classes can be counted
    When executing query:
      """
      RETURN [
        'noor_42' =~ '\\w{3,30}',
        'Zoë' =~ '\\p{L}{1,255}',
        'Zoë' =~ '\\p{L}{4,255}'
      ] AS x
      """
    Then the result should be, in any order:
      | x                   |
      | [true, true, false] |

  Scenario: Quoted and escaped characters are literal
    When executing query:
      """
      RETURN [
        'a.b' =~ '\\Qa.b\\E',
        'axb' =~ '\\Qa.b\\E',
        '<i>' =~ '\\<i\\>'
      ] AS x
      """
    Then the result should be, in any order:
      | x                   |
      | [true, false, true] |

  Scenario: Lookaround, backreferences and possessive quantifiers work
    When executing query:
      """
      RETURN [
        'ab' =~ '(?!x).*',
        'a.tmp' =~ '.*(?<!\\.tmp)',
        'abab' =~ '(ab)\\1',
        'aa' =~ 'a*+a'
      ] AS x
      """
    Then the result should be, in any order:
      | x                          |
      | [true, false, true, false] |

  Scenario: Nested repetition needs no backtracking
    When executing query:
      """
      RETURN [
        'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa' =~ '(a+)+b'
      ] AS x
      """
    Then the result should be, in any order:
      | x       |
      | [false] |

  Scenario Outline: An invalid pattern is an error
    When executing query:
      """
      RETURN <expression> AS x
      """
    Then a ArgumentError should be raised at any time: *
    And the error message should contain: <message>

    Examples:
      | expression      | message                      |
      | 'a' =~ '*a'     | nothing to repeat            |
      | 'a' =~ 'a)(b'   | unmatched ) (at character 2) |
      | 'a' =~ '[a'     | missing ]                    |
      | 'a' =~ 'a{2,1}' | invalid repetition           |

  Scenario: A named group may be written as release 0.2 took it
    When executing query:
      """
      RETURN 'aa' =~ '(?P<n>a)\\k<n>' AS x
      """
    Then the result should be, in any order:
      | x    |
      | true |
