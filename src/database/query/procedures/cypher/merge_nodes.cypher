CALL internal.mergeOptions(config) YIELD options
LET node = head(nodes)
FILTER node IS NOT NULL
LET others = [other IN coll.distinct(nodes) WHERE other <> node]
LET joins = options.mergeRels AND others <> []
LET own = COLLECT { FILTER joins MATCH (node)-[r]-() RETURN r }
CALL (node, others, options) {
  UNWIND others AS other
  CALL (node, other, options) {
    CALL (*) {
      MATCH (other)-[old]-() ORDER BY id(old)
      LET from = coalesce(nullIf(startNode(old), other), node), to = coalesce(nullIf(endNode(old), other), node)
      LET kind = type(old), values = properties(old)
      DELETE old
      FILTER options.produceSelfRel OR from <> to
      CREATE (from)-[moved:$(kind)]->(to) SET moved = values
    }
    LET labels = labels(other), values = properties(other)
    DELETE other
    SET node:$(labels), node += internal.mergedProperties(node, values, options)
  }
}
CALL (node, own, joins, options) {
  FILTER joins
  MATCH (node)-[r]-(far) WHERE NOT (options.preserveExistingSelfRels AND far = node AND r IN own)
  ORDER BY NOT r IN own, id(r)
  WITH far, type(r) AS kind, startNode(r) AS from, collect(r) AS twins
  LET kept = CASE WHEN options.produceSelfRel OR far <> node THEN head(twins) END
  UNWIND CASE WHEN kept IS NULL THEN twins ELSE tail(twins) END AS twin
  CALL (kept, twin, options) {
    LET values = properties(twin)
    DELETE twin
    FILTER kept IS NOT NULL
    SET kept += internal.mergedProperties(kept, values, options)
  }
}
RETURN node
