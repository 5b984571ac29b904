Feature: ORDER BY with LIMIT beside a range of another property

  Background:
    Given having executed:
      """
      UNWIND range(0, 1999) AS i CREATE (:Crate {i: i, weight: i * 7 % 2000})
      """

  Scenario Outline: The range is short or long, which only its bound tells
    When executing query:
      """
      MATCH (c:Crate) WHERE c.weight >= toInteger('<least>') RETURN c.i ORDER BY c.i <direction> LIMIT 3
      """
    Then the rows should be, in order: <rows>

    Examples:
      | least | direction | rows                   |
      | 1995  | ASC       | [285], [571], [857]    |
      | 1995  | DESC      | [1714], [1428], [857]  |
      | 1999  | DESC      | [857]                  |
      | 10    | ASC       | [2], [3], [4]          |
      | 10    | DESC      | [1999], [1998], [1997] |
