Feature: APOC's functions for lists, maps, strings and JSON, and its small procedures

  Scenario Outline: Results
    When executing query:
      """
      <statement> AS v
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement | result |
      | RETURN [apoc.coll.sum([1, 2.5]), apoc.coll.avg([1, 2]), apoc.coll.sum([]), apoc.coll.avg([])] | [3.5, 1.5, null, null] |
      | RETURN [apoc.coll.min([2, 1]), apoc.coll.max([2, 1]), apoc.coll.indexOf([2, 1], 1), apoc.coll.sort([2, 1])] | [1, 2, 1, [1, 2]] |
      | RETURN [apoc.coll.contains([1, null], 1.0), apoc.coll.contains([1, null], 2)] | [true, false] |
      | RETURN apoc.coll.union([3, 1, 3], [2, 1]) | [3, 1, 2] |
      | RETURN apoc.coll.intersection([3, 1, 3, 4], [1, 3]) | [3, 1] |
      | RETURN apoc.coll.subtract([3, 1, 3, 4], [1]) | [3, 4] |
      | RETURN apoc.coll.zip([1, 2], ['a']) | [[1, 'a'], [2, null]] |
      | RETURN apoc.map.setKey(apoc.map.fromLists(['a', 'b'], [1, 2]), 'b', null) | {a: 1, b: null} |
      | RETURN apoc.map.removeKeys(apoc.map.removeKey({a: 1, b: 2, c: 3}, 'a'), ['b', 'z']) | {c: 3} |
      | RETURN [apoc.text.capitalize('élan vital'), apoc.text.capitalize('')] | ['Élan vital', ''] |
      | RETURN [apoc.text.distance('kitten', 'sitting'), apoc.text.levenshteinDistance('', 'äb'), apoc.text.distance('ab', '')] | [3, 2, 2] |
      | RETURN [apoc.text.levenshteinSimilarity('tile', 'til'), apoc.text.levenshteinSimilarity('', '')] | [0.75, 1.0] |
      | RETURN apoc.convert.toJson({a: [1, 2.0, null, true], b: date('2020-01-02'), c: 0.0 / 0}) | '{"a":[1,2.0,null,true],"b":"2020-01-02","c":"NaN"}' |
      | WITH {a: ['"', {b: 0.1}]} AS m RETURN apoc.convert.fromJsonMap(apoc.convert.toJson(m)) = m | true |
      | RETURN apoc.convert.fromJsonList('[1, 1.5, "a", null]') | [1, 1.5, 'a', null] |
      | RETURN [size(apoc.create.uuid()), apoc.create.uuid() = apoc.create.uuid(), apoc.version()] | [36, false, '5.26.0'] |
      | CREATE (a) WITH a CALL apoc.create.setProperty([a], 'k', 1) YIELD node RETURN node.k | 1 |
      | CREATE ()-[r:T]->() WITH r CALL apoc.create.setRelProperty(r, 'k', 1) YIELD rel RETURN rel.k | 1 |
      | CREATE (a) WITH a CALL db.create.setVectorProperty(a, 'k', [1]) YIELD node RETURN node.k | [1.0] |

  Scenario Outline: Subgraphs
    Given having executed:
      """
      CREATE (a:S {n: 1})-[:T]->(b:B {n: 2})-[:T]->(c:C {n: 3})-[:T]->(:B {n: 4}), (c)-[:U]->(a), (:C:D {n: 5})-[:T]->(a), ({n: 6})
      """
    When executing query:
      """
      MATCH (s:S) CALL apoc.path.subgraphAll(s, <config>) YIELD nodes, relationships
      RETURN coll.sort([n IN nodes | n.n]) AS nodes, size(relationships) AS among
      """
    Then the result should be, in any order:
      | nodes   | among   |
      | <nodes> | <among> |

    Examples:
      | config                                                         | nodes           | among |
      | {}                                                             | [1, 2, 3, 4, 5] | 5     |
      | {maxLevel: 0}                                                  | [1]             | 0     |
      | {minLevel: 1, maxLevel: 1, relationshipFilter: '', bfs: true}  | [2, 3, 5]       | 1     |
      | {relationshipFilter: 'T>', limit: 3}                           | [1, 2, 3]       | 3     |
      | {relationshipFilter: '<T\|U>'}                                 | [1, 5]          | 1     |
      | {labelFilter: '-C'}                                            | [1, 2]          | 1     |
      | {labelFilter: '+C:D'}                                          | [1, 5]          | 1     |
      | {labelFilter: 'B', filterStartNode: true}                      | []              | 0     |
      | {relationshipFilter: '>', labelFilter: '/B'}                   | [2]             | 0     |
      | {relationshipFilter: '>', labelFilter: '>B'}                   | [2, 4]          | 0     |

  Scenario: A subgraph has what its statement wrote
    When executing query:
      """
      CREATE (a)-[:T]->()-[r:T]->() DELETE r
      WITH a CALL apoc.path.subgraphNodes([a, a], {}) YIELD node RETURN count(node) AS v
      """
    Then the result should be, in any order:
      | v |
      | 2 |

  Scenario: Statistics
    Given having executed:
      """
      CREATE (a:A:B)-[:T]->(:A), (a)-[:T]->()
      """
    When executing query:
      """
      CALL apoc.meta.stats()
      """
    Then the result should be, in any order:
      | labelCount | relTypeCount | nodeCount | relCount | labels       | relTypesCount |
      | 2          | 1            | 3         | 2        | {A: 2, B: 1} | {T: 2}        |

  Scenario Outline: Errors
    When executing query:
      """
      <statement>
      """
    Then a <kind> should be raised at runtime: *

    Examples:
      | statement                                | kind          |
      | RETURN apoc.coll.sum([1, 'a'])           | TypeError     |
      | RETURN apoc.map.fromLists(['a'], [])     | ArgumentError |
      | RETURN apoc.convert.fromJsonMap('[1]')   | ArgumentError |
      | RETURN apoc.convert.fromJsonList('[1')   | ArgumentError |
      | CREATE (n) RETURN apoc.convert.toJson(n) | TypeError     |
      | CALL apoc.path.subgraphNodes(1.5, {})    | TypeError     |
      | CALL apoc.path.subgraphNodes([], {x: 1}) | ArgumentError |

  Scenario Outline: APOC's own rules for null, ids and options
    Given having executed:
      """
      CREATE (a:Port {k: 1, code: 'osl'})-[:SHIP {cost: 1}]->(b:Port {k: 2, code: 'got'})-[:SHIP {cost: 2}]->(c:Port {k: 3}), (a)-[:SHIP {cost: 9}]->(c)
      """
    When executing query:
      """
      MATCH (a {k: 1}), (b {k: 2}), (c {k: 3}) <statement> AS v
      """
    Then the result should be, in any order:
      | v        |
      | <result> |

    Examples:
      | statement | result |
      | RETURN [apoc.coll.union(null, [1]), apoc.coll.union([2], null), apoc.coll.subtract([3], null), apoc.coll.intersection([4], null)] | [[1], [2], [3], []] |
      | RETURN [apoc.coll.contains(null, 1), apoc.coll.contains([null], null), apoc.coll.indexOf(null, 1), apoc.coll.max([3, null, 5])] | [false, false, -1, 5] |
      | RETURN [apoc.coll.sort(null), apoc.coll.flatten(null), apoc.coll.zip([1], []), apoc.coll.toSet(null)] | [[], [], [], null] |
      | RETURN [apoc.coll.removeAll([2, 1, 2], [1]), apoc.coll.pairsMin([1, 2, 3])] | [[2, 2], [[1, 2], [2, 3]]] |
      | RETURN [apoc.map.setKey(null, 'a', 1), apoc.map.fromPairs([['a'], [null, 1], []]), apoc.map.clean({a: 1, b: 2}, [], ['1'])] | [{a: 1}, {a: null}, {b: 2}] |
      | RETURN apoc.map.removeKey({a: 1, b: {a: 1}, c: [{a: 1, d: 2}]}, 'a', {recursive: true}) | {c: [{d: 2}]} |
      | RETURN [apoc.any.properties(a, ['k', 'x']), apoc.any.property(1, 'k'), apoc.meta.cypher.types(null), apoc.text.join(['a', null], '-')] | [{k: 1}, null, {}, 'a-null'] |
      | RETURN [round(apoc.text.jaroWinklerDistance('MARTHA', 'MARHTA'), 3), apoc.text.sorensenDiceSimilarity('night', 'Nacht')] | [0.039, 0.25] |
      | RETURN [apoc.date.format(86400, 's'), apoc.date.format(1, 'ms', 'HH.SSS', 'Asia/Tokyo')] | ['1970-01-02 00:00:00', '09.001'] |
      | CALL apoc.create.addLabels([id(a), elementId(b), c], ['Hub']) YIELD node WHERE node:Hub RETURN collect(node.k) | [1, 2, 3] |
      | MATCH (a)-[r]->(b) CALL apoc.create.setRelProperty(id(r), 'cost', 5) YIELD rel RETURN r.cost | 5 |
      | SET a.k = 7 WITH * CALL apoc.cypher.run('MATCH (n)-->(m) RETURN n.k AS k, count(m) + $one AS c', {n: a, one: 1}) YIELD value RETURN value | {k: 7, c: 3} |
      | CALL apoc.path.subgraphNodes(id(a), {whitelistNodes: [c]}) YIELD node RETURN collect(node.k) | [1, 3] |
      | CALL apoc.path.subgraphNodes(a, {denylistNodes: [c], endNodes: [b, c]}) YIELD node RETURN collect(node.k) | [2] |
      | CALL apoc.path.subgraphNodes(c, {relationshipFilter: '>', minLevel: 1, optional: true}) YIELD node RETURN node | null |
      | CALL apoc.refactor.mergeNodes([a, b], {mergeRels: true}) YIELD node MATCH (node)-[r]->(c) RETURN [node.k, r.cost] | [2, [9, 2]] |
      | CALL apoc.refactor.mergeNodes([a, b], {mergeRels: true, produceSelfRel: false}) YIELD node RETURN COUNT { (node)-->() } | 1 |
      | CALL apoc.refactor.mergeNodes([a, b], {properties: {`c.*`: 'combine', `.*`: 'discard'}}) YIELD node RETURN properties(node) | {k: 1, code: ['osl', 'got']} |
      | CALL apoc.meta.subGraph({includeLabels: [], rels: ['RAIL']}) YIELD nodes, relationships RETURN [size(nodes), size(relationships)] | [1, 0] |
      | CALL db.schema.visualization() YIELD relationships RETURN labels(startNode(relationships[0])) | ['Port'] |
