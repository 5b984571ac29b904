CALL internal.metaOptions(config) YIELD options
CALL (config) {
  CALL apoc.meta.data(config) YIELD label, property, type, index, unique, existence, array, elementType WHERE type <> 'RELATIONSHIP'
  WITH elementType + label AS owner, collect([property, {type: type, indexed: index, unique: unique, existence: existence, array: array}]) AS pairs
  RETURN apoc.map.fromPairs(collect([owner, apoc.map.fromPairs(pairs)])) AS propertiesOf
}
CALL apoc.meta.graph(config) YIELD nodes, relationships
CALL (*) {
  UNWIND nodes AS node
  CALL (*) {
    UNWIND relationships AS r
    UNWIND [['out', r.from, r.to], ['in', r.to, r.from]] AS side
    FILTER side[1] = node.name
    WITH r.type AS type, side[0] AS direction, sum(r.count) AS count, collect(side[2]) AS labels
    // Where a type leads both ways, the later pair wins.
    ORDER BY direction
    RETURN collect([type, {direction: direction, count: count, labels: labels, properties: coalesce(propertiesOf['relationship' + type], {})}]) AS pairs
  }
  RETURN collect([node.name, {
    type: 'node', count: node.count, labels: [], properties: coalesce(propertiesOf['node' + node.name], {}), relationships: apoc.map.fromPairs(pairs)
  }]) AS ofLabels
}
CALL (*) {
  MATCH ()-[r]->() WITH type(r) AS type, count(*) AS count
  FILTER type IN coalesce(options.includeRels, [type]) AND NOT type IN coalesce(options.excludeRels, [])
  RETURN collect([type, {type: 'relationship', count: count, properties: coalesce(propertiesOf['relationship' + type], {})}]) AS ofTypes
}
RETURN apoc.map.fromPairs(ofTypes + ofLabels) AS value
