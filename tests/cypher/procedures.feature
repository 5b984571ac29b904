Feature: SHOW, and the procedures that libraries call

  Background:
    Given having executed:
      """
      CREATE CONSTRAINT one_name FOR (k:Keeper) REQUIRE k.name IS UNIQUE
      """
    And having executed:
      """
      CREATE (k:Keeper {name: 'Ida', tags: ['a']})-[:FEEDS {times: 2}]->(:Animal), (k)-[:FEEDS]->(:Animal:Old {age: 9})
      """

  Scenario Outline: Reports
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement                                                                                                                                                                 | result                                                                                                                                                                                                                            |
      | CALL dbms.components() YIELD name, versions RETURN [name, versions] AS v                                                                                                  | ['Neo4j Kernel', ['5.26.0']]                                                                                                                                                                                                      |
      | SHOW NODE UNIQUENESS CONSTRAINTS YIELD createStatement AS v                                                                                                               | 'CREATE CONSTRAINT `one_name` FOR (e:`Keeper`) REQUIRE (e.`name`) IS UNIQUE'                                                                                                                                                      |
      | CALL dbms.product() YIELD name AS v RETURN v | 'KotobaDB Cluster' |
      | SHOW KEY CONSTRAINTS YIELD name RETURN count(*) AS v                                                                                                                      | 0                                                                                                                                                                                                                                 |
      | SHOW PROCEDURES YIELD name, mode WHERE name = 'apoc.merge.node' RETURN mode AS v                                                                                          | 'WRITE'                                                                                                                                                                                                                           |
      | SHOW FUNCTIONS YIELD * WHERE name = 'left' RETURN [signature, category, aggregating] AS v                                                                                 | ['left(s, n)', 'Strings', false]                                                                                                                                                                                                  |
      | SHOW FUNCTIONS YIELD * WHERE name = 'id' RETURN description AS v                                                                                                          | 'the numeric id of a node or relationship'                                                                                                                                                                                        |
      | SHOW PROCEDURES YIELD * WHERE description CONTAINS '](' RETURN count(*) AS v                                                                                              | 0                                                                                                                                                                                                                                 |
      | SHOW DATABASE neo4j YIELD role AS v                                                                                                                                       | 'primary'                                                                                                                                                                                                                         |
      | CALL apoc.meta.data({excludeLabels: ['Old']}) YIELD label, property, type, other, unique RETURN collect([label, property, type, other, unique]) AS v                      | [['Animal', 'age', 'INTEGER', [], false], ['Keeper', 'FEEDS', 'RELATIONSHIP', ['Animal', 'Old'], false], ['Keeper', 'name', 'STRING', [], true], ['Keeper', 'tags', 'LIST', [], false], ['FEEDS', 'times', 'INTEGER', [], false]] |
      | CALL apoc.meta.schema() YIELD value RETURN [value.Animal.count, value.Old.relationships.FEEDS.direction, value.Keeper.relationships.FEEDS.labels, value.FEEDS.count] AS v | [2, 'in', ['Animal', 'Old'], 2]                                                                                                                                                                                                   |
      | CALL db.schema.visualization() YIELD nodes, relationships RETURN [n IN nodes \| n.name] + [r IN relationships \| type(r)] AS v                                            | ['Animal', 'Keeper', 'Old', 'FEEDS', 'FEEDS']                                                                                                                                                                                     |
      | CALL db.schema.nodeTypeProperties() YIELD nodeType, propertyName, propertyTypes, mandatory RETURN collect([nodeType, propertyName, propertyTypes, mandatory]) AS v        | [[':`Animal`', null, null, false], [':`Animal`:`Old`', 'age', ['Long'], true], [':`Keeper`', 'name', ['String'], true], [':`Keeper`', 'tags', ['StringArray'], true]]                                                             |
      | CALL db.schema.relTypeProperties() YIELD relType, mandatory RETURN [relType, mandatory] AS v                                                                              | [':`FEEDS`', false]                                                                                                                                                                                                               |
      | CALL apoc.schema.nodes() YIELD label, size, valuesSelectivity, type WHERE type = 'RANGE' RETURN [label, size, valuesSelectivity] AS v                                     | ['Keeper', 1, 1.0]                                                                                                                                                                                                                |
      | RETURN apoc.map.clean({a: 1, b: '', c: null, d: 2}, ['a'], ['']) AS v                                                                                                     | {d: 2}                                                                                                                                                                                                                            |
      | RETURN apoc.meta.cypher.types({a: [1], b: localdatetime()}) AS v                                                                                                          | {a: 'LIST OF INTEGER', b: 'LOCAL_DATE_TIME'}                                                                                                                                                                                      |
      | RETURN apoc.date.convertFormat('2020-01-02T03:04:05+01:00[Europe/Oslo]', 'iso_zoned_date_time', 'iso_offset_date_time') AS v                                              | '2020-01-02T03:04:05+01:00'                                                                                                                                                                                                       |

  Scenario Outline: Writes
    When executing query:
      """
      <statement>
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement                                                                                                                                                            | result                                     |
      | UNWIND ['Ida', 'Olm', 'Olm'] AS name CALL apoc.merge.node(['Keeper'], {name: name}, {new: true}, {seen: true}) YIELD node RETURN collect([node.new, node.seen]) AS v | [[null, true], [true, true], [true, true]] |
      | MATCH (k:Keeper), (a:Old) UNWIND [1, 1, 2] AS i CALL apoc.merge.relationship(k, 'FEEDS', {i: i}, {}, a) YIELD rel RETURN count(DISTINCT rel) AS v                    | 2                                          |
      | MATCH (a:Old) CALL apoc.create.addLabels(a, ['Z']) YIELD node CALL apoc.create.removeLabels([node], ['Old']) YIELD node AS same RETURN labels(same) AS v             | ['Animal', 'Z']                            |

  Scenario: Merged nodes take the later values
    When executing query:
      """
      MATCH (a:Animal) WITH a ORDER BY a.age DESC WITH collect(a) AS all
      FOREACH (i IN [0, 1] | SET (all[i]).i = i)
      WITH all CALL apoc.refactor.mergeNodes(all, {}) YIELD node RETURN node
      """
    Then the result should be, in any order:
      | node                         |
      | (:Animal:Old {age: 9, i: 1}) |
    When executing control query:
      """
      MATCH ()-[r]->() RETURN count(r) AS n, sum(r.times) AS times
      """
    Then the result should be, in any order:
      | n | times |
      | 2 | 2     |

  Scenario: Merged nodes keep the first values, and join their relationships
    When executing query:
      """
      MATCH (a:Animal) WITH a ORDER BY a.age DESC WITH collect(a) AS all
      FOREACH (i IN [0, 1] | SET (all[i]).i = i)
      WITH all CALL apoc.refactor.mergeNodes(all, {properties: 'discard', mergeRels: true}) YIELD node RETURN node
      """
    Then the result should be, in any order:
      | node                         |
      | (:Animal:Old {age: 9, i: 0}) |
    When executing control query:
      """
      MATCH ()-[r]->() RETURN count(r) AS n, sum(r.times) AS times
      """
    Then the result should be, in any order:
      | n | times |
      | 1 | 2     |

  Scenario: Merged nodes combine their values
    When executing query:
      """
      MATCH (a:Animal) WITH a ORDER BY a.age DESC WITH collect(a) AS all
      FOREACH (i IN [0, 1] | SET (all[i]).i = i)
      WITH all CALL apoc.refactor.mergeNodes(all, {properties: 'combine'}) YIELD node RETURN node
      """
    Then the result should be, in any order:
      | node                              |
      | (:Animal:Old {age: 9, i: [0, 1]}) |
    When executing control query:
      """
      MATCH ()-[r]->() RETURN count(r) AS n, sum(r.times) AS times
      """
    Then the result should be, in any order:
      | n | times |
      | 2 | 2     |

  Scenario Outline: Validations
    When executing query:
      """
      <statement>
      """
    Then a <kind> should be raised at runtime: <detail>

    Examples:
      | statement                                                                             | kind           | detail |
      | CALL apoc.util.validate(true, 'no %s', [1])                                           | ProcedureCallFailed | *      |
      | MATCH (k:Keeper) WHERE apoc.util.validatePredicate(k.name = 'Ida', 'no', []) RETURN k | ProcedureCallFailed | *      |
      | CALL apoc.merge.node(['A'], {k: null})                                                | ProcedureCallFailed | *      |
