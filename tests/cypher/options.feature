Feature: An option is applied or refused, unless Neo4j's tools send it and it changes no result

  Scenario Outline: What only steers Neo4j's planner is accepted
    Given an empty graph
    When executing query:
      """
      <statement>
      """
    Then the rows should be, in order: [0]

    Examples:
      | statement |
      | CYPHER 5 MATCH (n) RETURN count(n) |
      | CYPHER 25 runtime = PARALLEL replan=default MATCH (n) RETURN count(n) |
      | CYPHER connectcomponentsplanner=idp MATCH (n:A) USING INDEX n:A(k) WHERE n.k = 1 RETURN count(n) |

  Scenario Outline: Other options of CYPHER are refused
    Given an empty graph
    When executing query:
      """
      CYPHER <options> RETURN 1
      """
    Then a SyntaxError should be raised at compile time: UnexpectedSyntax
    And the error message should contain: <message>

    Examples:
      | options              | message                |
      | 3.5                  | CYPHER 5 or CYPHER 25  |
      | consistency=eventual | no option consistency  |
      | runtime=fast         | for the option runtime |

  Scenario Outline: An option that cannot be applied is refused
    Given an empty graph
    And having executed:
      """
      CREATE FULLTEXT INDEX words FOR (n:Note) ON EACH [n.text]
      """
    When executing query:
      """
      <statement>
      """
    Then a <kind> should be raised at runtime: *
    And the error message should contain: <message>

    Examples:
      | statement | kind | message |
      | CREATE VECTOR INDEX FOR (n:A) ON n.v OPTIONS {`vector.similarity_function`: 'euclidean'} | ArgumentError | not vector.similarity_function |
      | CREATE VECTOR INDEX FOR (n:A) ON n.v OPTIONS {indexConfg: {}} | ArgumentError | not indexConfg |
      | CREATE VECTOR INDEX FOR (n:A) ON n.v OPTIONS {indexConfig: {`vector.hnsw.n`: 2}} | ArgumentError | no option vector.hnsw.n |
      | CREATE VECTOR INDEX FOR (n:A) ON n.v OPTIONS {indexConfig: {`vector.hnsw.m`: 'many'}} | ArgumentError | is a number |
      | CREATE VECTOR INDEX FOR (n:A) ON n.v OPTIONS {indexConfig: {`vector.approximate`: true, `vector.dimensions`: 2, `vector.hnsw.m`: 2}} | ArgumentError | cannot be tuned |
      | CREATE VECTOR INDEX FOR (n:A) ON n.v OPTIONS {indexConfig: {`fulltext.eventually_consistent`: false}} | ArgumentError | VECTOR index has no option |
      | CREATE INDEX FOR (n:A) ON (n.v) OPTIONS {indexConfig: {`vector.dimensions`: 3}} | ArgumentError | RANGE index has no option |
      | CREATE INDEX FOR (n:A) ON (n.v) OPTIONS {indexProvider: 'vector-2.0'} | ArgumentError | 'range-1.0' |
      | CREATE CONSTRAINT FOR (n:A) REQUIRE n.k IS UNIQUE OPTIONS {ignoreCase: true} | ArgumentError | not ignoreCase |
      | CREATE CONSTRAINT FOR (n:A) REQUIRE n.k IS UNIQUE OPTIONS 1 | TypeError | OPTIONS is a map |
      | CALL db.index.fulltext.queryNodes('words', 'river', {limt: 1}) | ArgumentError | option limt |
      | CALL apoc.meta.data({excludeLabel: ['A']}) | ProcedureCallFailed | option excludeLabel |
      | CREATE (a), (b) WITH [a, b] AS both CALL apoc.refactor.mergeNodes(both, {property: 'discard'}) YIELD node RETURN node | ProcedureCallFailed | option property |
