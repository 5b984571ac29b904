LET identity = coalesce(identProps, {})
CALL apoc.util.validate(any(key IN keys(identity) WHERE identity[key] IS NULL), 'apoc.merge.relationship cannot look for null', [])
CALL (*) {
  MATCH (startNode)-[rel:$(relType)]->(endNode) WHERE all(key IN keys(identity) WHERE rel[key] = identity[key])
  RETURN collect(rel) AS found
}
CALL (*) {
  WHEN found = [] THEN CREATE (startNode)-[rel:$(relType)]->(endNode) SET rel = identity, rel += coalesce(onCreateProps, {}) RETURN rel
  ELSE UNWIND found AS rel SET rel += coalesce(onMatchProps, {}) RETURN rel
}
RETURN rel
