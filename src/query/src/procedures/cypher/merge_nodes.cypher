LET node = head(nodes), policy = coalesce(config.properties, 'overwrite')
FILTER node IS NOT NULL
CALL apoc.util.validate(NOT policy IN ['overwrite', 'override', 'discard', 'combine'],
  'apoc.refactor.mergeNodes takes overwrite, discard or combine for properties, not %s', [policy])
CALL (*) {
  UNWIND [other IN coll.distinct(nodes) WHERE other <> node] AS other
  CALL (*) {
    CALL (*) {
      MATCH (other)-[old]-()
      LET from = coalesce(nullIf(startNode(old), other), node), to = coalesce(nullIf(endNode(old), other), node)
      LET kind = type(old), values = properties(old)
      DELETE old
      CALL (*) {
        LET twin = head(COLLECT { FILTER config.mergeRels MATCH (from)-[twin:$(kind)]->(to) RETURN twin LIMIT 1 })
        CALL (*) {
          WHEN twin IS NULL THEN CREATE (from)-[moved:$(kind)]->(to) SET moved = values
          ELSE FOREACH (key IN keys(values) | SET twin[key] = CASE
            WHEN twin[key] IS NULL OR policy IN ['overwrite', 'override'] THEN values[key]
            WHEN policy = 'discard' OR twin[key] = values[key] THEN twin[key]
            ELSE coll.distinct([] + twin[key] + values[key]) END)
        }
      }
    }
    LET labels = labels(other), values = properties(other)
    DELETE other
    SET node:$(labels)
    FOREACH (key IN keys(values) | SET node[key] = CASE
      WHEN node[key] IS NULL OR policy IN ['overwrite', 'override'] THEN values[key]
      WHEN policy = 'discard' OR node[key] = values[key] THEN node[key]
      ELSE coll.distinct([] + node[key] + values[key]) END)
  }
}
RETURN node
