CALL apoc.util.validate(
  isEmpty(coalesce(identProps, {})) OR any(key IN keys(identProps) WHERE identProps[key] IS NULL),
  'apoc.merge.node needs at least one identifying property, and none that is null', [])
CALL (*) { CALL db.findNodes(coalesce(labels, []), identProps) YIELD node RETURN collect(node) AS found }
CALL (*) {
  WHEN found = [] THEN CREATE (node:$(coalesce(labels, []))) SET node = identProps, node += coalesce(onCreateProps, {}) RETURN node
  ELSE UNWIND found AS node SET node += coalesce(onMatchProps, {}) RETURN node
}
RETURN node
