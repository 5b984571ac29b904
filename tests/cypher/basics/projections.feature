Feature: Projections and expressions

  Background:
    Given the people graph
    And parameters are:
      | one | 1 |

  Scenario Outline: WITH and RETURN
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                                                                 | rows                                        |
      | MATCH (a:Person) RETURN a.age AS age ORDER BY a.name DESC SKIP 1 LIMIT 1              | [40]                                        |
      | MATCH (a:Person) WITH a.age AS x ORDER BY x LIMIT 2 RETURN sum(x)                     | [70]                                        |
      | MATCH (a:Person) RETURN DISTINCT a:Old                                                | [true], [false]                             |
      | MATCH (a:Person) WITH a.age > 30 AS old, count(*) AS c WHERE c > 1 RETURN old, c      | [true, 2]                                   |
      | MATCH (a:None) RETURN count(a), sum(a.x), avg(a.x), collect(a), max(a.x)              | [0, 0, null, [], null]                      |
      | MATCH (a:None) RETURN a.x, count(*)                                                   |                                             |
      | WITH 1 AS a, 2 AS b WITH b AS a, a AS b RETURN a, b                                   | [2, 1]                                      |
      | WITH 1 AS a, 2 AS b RETURN *                                                          | [1, 2]                                      |
      | UNWIND [[1, 2], [], null, 3] AS x UNWIND x AS y RETURN y                              | [1], [2], [3]                               |
      | MATCH (a:Person) RETURN percentileCont(a.age, 0.25), stDevP(a.age) > 8.1, min(a.name) | [35.0, true, 'Ann']                         |
      | MATCH (a:City) RETURN a {.name, .none, size: size(a.name), b: $one}                   | [{name: 'Rome', none: null, size: 4, b: 1}] |

  Scenario Outline: WITH and RETURN, sorted
    When executing query:
      """
      <query>
      """
    Then the rows should be, in order: <rows>

    Examples:
      | query                                                                                      | rows                               |
      | MATCH (a:Person)-->(b) RETURN a.name, count(b) + size(a.name) AS n ORDER BY n DESC, a.name | ['Ann', 5], ['Bob', 4], ['Cid', 4] |

  Scenario Outline: Edge cases
    When executing query:
      """
      <query>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | query                                                                            | rows                      |
      | RETURN round(1.005, 2), round(0.07, 2, 'UP'), round(0.29, 2, 'DOWN')             | [1.01, 0.07, 0.29]        |
      | RETURN round(1250, -2), round(-2.5, 0, 'HALF_EVEN'), round(0.004, 1, 'UP')       | [1300.0, -2.0, 0.1]       |
      | RETURN round(-2.5), round(9.99, 1), round(0.0, -1, 'UP')                         | [-2.0, 10.0, 0.0]         |
      | RETURN round(4503599627370497.0), round(0.49999999999999994)                     | [4503599627370497.0, 0.0] |
      | UNWIND [9223372036854775807, 9223372036854775807] AS x RETURN avg(x) > 9e18      | [true]                    |
      | MATCH (p:Person) RETURN avg(p.age * 100000000000000000) = 4e18                   | [true]                    |
      | UNWIND [0] AS zero RETURN coalesce(null, 1, 1 / zero)                            | [1]                       |
      | MATCH (c:City) RETURN c {name: 'Roma', .*}                                       | [{name: 'Roma'}]          |
      | MATCH (p:Person) RETURN p.age ORDER BY p.age SKIP 2 LIMIT 9223372036854775807    | [50]                      |
      | MATCH (n:Old) RETURN n.age, [n IN collect({age: 1}) \| n.age]                    | [50, [1]]                 |
      | MATCH (c:City)<-[r]-() DELETE c DELETE r WITH 1 AS one MATCH (n) RETURN count(n) | [3]                       |
