Feature: Forms that the test suites of Neo4j's libraries send

  Background:
    Given having executed:
      """
      CREATE (:Risk {id: 1, state: ['open', 'late']})-[:OF]->(:Team), (:Risk {id: 2, state: 'open'}), (:Risk {id: 3, state: 'done'})
      """

  Scenario Outline: A named item replaces the variable that * takes along
    When executing query:
      """
      <statement>
      """
    Then the rows should be, in order: <rows>

    Examples:
      | statement                                                                    | rows          |
      | WITH '1' AS x, 2 AS y WITH *, toInteger(x) AS x RETURN x, y                  | [1, 2]        |
      | WITH 1 AS x, 2 AS y WITH *, x RETURN x, y                                    | [1, 2]        |
      | WITH 1 AS x, 2 AS y RETURN *, x + y AS x                                     | [2, 3]        |
      | WITH 1 AS x, 2 AS y WITH *, y AS x, x AS y WHERE x > y RETURN x, y           | [2, 1]        |
      | UNWIND [1, 2] AS x WITH x, 0 AS y WITH *, sum(x) AS x RETURN x, y            | [3, 0]        |
      | UNWIND [1, 2, 3] AS x WITH DISTINCT *, x % 2 AS x ORDER BY x RETURN x        | [0], [1]      |
      | WITH [] AS log CREATE (n:Film {t: 'A'}) WITH *, log + n.t AS log RETURN log  | [['A']]       |

  Scenario: Two named items still conflict
    When executing query:
      """
      WITH 1 AS x WITH *, 2 AS x, 3 AS x RETURN x
      """
    Then a SyntaxError should be raised at compile time: ColumnNameConflict

  Scenario Outline: IN takes a single value for a list of one, also where it seeks
    When executing query:
      """
      <statement>
      """
    Then the rows should be, in any order: <rows>

    Examples:
      | statement                                                                                 | rows                 |
      | MATCH (r:Risk) WHERE 'open' IN r.state RETURN r.id                                        | [1], [2]             |
      | MATCH (r:Risk {id: 2}) RETURN 'done' IN r.state, null IN r.state, 1 IN r.none             | [false, null, null]  |
      | MATCH (a:Risk {id: 3}), (b:Risk) WHERE b.state IN a.state RETURN b.id                     | [3]                  |
      | MATCH (a:Risk {id: 3}) WITH {e: elementId(a)} AS m MATCH (b) WHERE elementId(b) IN m.e RETURN b.id | [3]         |
      | MATCH (a:Risk {id: 3}) WITH {i: id(a)} AS m MATCH (b) WHERE id(b) IN m.i RETURN b.id      | [3]                  |

  Scenario Outline: A guard that reads nothing of its pattern fails without a match
    When executing query:
      """
      MATCH (r:Risk {id: 2}) <clause> WHERE <condition> SET r.changed = true
      """
    Then a ProcedureCallFailed should be raised at runtime: *

    Examples:
      | clause                          | condition                                                      |
      | OPTIONAL MATCH (r)-[:OF]->(t)   | apoc.util.validatePredicate(true, 'no', [])                    |
      | MATCH (t:Nothing)               | t.k = 1 AND apoc.util.validatePredicate(r.id = 2, 'no', [])    |
      | MATCH (r)-[:OF]->+(t)           | (false OR apoc.util.validatePredicate(true, 'no', []))         |

  Scenario Outline: Other guards see only matches, and the conditions before them
    When executing query:
      """
      MATCH (r:Risk {id: 2}) OPTIONAL MATCH (r)-[:OF]->(t) WHERE <condition> RETURN r.id, t
      """
    Then the rows should be, in any order: [2, null]

    Examples:
      | condition                                                |
      | apoc.util.validatePredicate(t IS NOT NULL, 'no', [])     |
      | 1 = 2 AND apoc.util.validatePredicate(true, 'no', [])    |
      | apoc.util.validatePredicate(false, 'no', [])             |
