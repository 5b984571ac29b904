CALL internal.metaOptions(config) YIELD options
CALL (options) {
  MATCH (n) UNWIND labels(n) AS label
  WITH label, count(*) AS count ORDER BY label
  FILTER label IN coalesce(options.includeLabels, [label]) AND NOT label IN coalesce(options.excludeLabels, [])
  LET node = apoc.create.vNode([label], {name: label, count: count})
  RETURN collect(node) AS nodes, apoc.map.fromPairs(collect([label, node])) AS named
}
CALL (options, named) {
  FILTER options.addRelationshipsBetweenNodes
  MATCH (n)-[r]->(m) WITH labels(n) AS sources, type(r) AS type, labels(m) AS targets, count(*) AS count
  UNWIND sources AS source UNWIND targets AS target
  WITH source, type, target, sum(count) AS count ORDER BY source, type, target
  FILTER type IN coalesce(options.includeRels, [type]) AND NOT type IN coalesce(options.excludeRels, [])
  LET relationship = apoc.create.vRelationship(named[source], type, {name: type, type: type, count: count, from: source, to: target}, named[target])
  RETURN collect(relationship) AS relationships
}
RETURN nodes, relationships
