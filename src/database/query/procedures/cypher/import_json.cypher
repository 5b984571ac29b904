CALL internal.importOptions(config) YIELD options
CALL (file) { CALL apoc.load.json(file) YIELD value RETURN collect(value) AS entities }
CALL apoc.util.validate(any(entity IN entities WHERE NOT coalesce(entity.type IN ['node', 'relationship'], false)),
  'apoc.import.json takes the JSON Lines of apoc.export.json: use apoc.load.json for other files', [])
CALL (entities, options) {
  UNWIND entities AS entity FILTER entity.type = 'node'
  CREATE (node:$(coalesce(entity.labels, []))) SET node = coalesce(entity.properties, {})
  SET node[options.importIdName] = CASE WHEN NOT options.cleanup THEN entity.id END
  RETURN count(*) AS nodes, apoc.map.fromPairs(collect([entity.id, node])) AS byId
}
CALL (entities, options, byId) {
  UNWIND entities AS entity FILTER entity.type = 'relationship'
  // An endpoint may have come with an earlier file.
  LET ends = [side IN [entity.start, entity.end] | coalesce(byId[toString(side.id)], head(COLLECT {
    CALL db.findNodes(coalesce(side.labels, []), apoc.map.setKey({}, options.importIdName, side.id)) YIELD node RETURN node }))]
  LET source = ends[0], target = ends[1]
  CALL apoc.util.validate(source IS NULL OR target IS NULL, 'apoc.import.json lacks a node of the relationship %s', [entity.id])
  CREATE (source)-[rel:$(entity.label)]->(target) SET rel = coalesce(entity.properties, {})
  SET rel[options.importIdName] = CASE WHEN NOT options.cleanup THEN entity.id END
  RETURN count(*) AS relationships
}
RETURN file, 'file' AS source, 'json' AS format, nodes, relationships, size(entities) AS rows, true AS done,
  reduce(sum = 0, entity IN entities | sum + size(keys(coalesce(entity.properties, {})))) AS properties
