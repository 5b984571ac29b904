CALL internal.metaOptions(config) YIELD options
CALL () {
  { CALL db.indexes() YIELD labelsOrTypes, properties, type RETURN labelsOrTypes, properties, 'INDEX' AS type }
  UNION ALL
  { CALL db.constraints() YIELD labelsOrTypes, properties, type RETURN labelsOrTypes, properties, type }
  NEXT
  RETURN collect({labels: labelsOrTypes, properties: properties, type: type}) AS rules
}
CALL () {
  MATCH (n) UNWIND labels(n) AS label UNWIND keys(n) AS property
  RETURN label, property, count(*) AS count, min(apoc.meta.cypher.type(n[property])) AS type, [] AS other, 'node' AS elementType
  UNION ALL
  MATCH (n)-[r]->(m) WITH labels(n) AS sources, type(r) AS property, labels(m) AS targets, count(*) AS count
  UNWIND sources AS label
  WITH label, property, sum(count) AS count, collect(targets) AS targets
  RETURN label, property, count, 'RELATIONSHIP' AS type, coll.sort(coll.distinct(coll.flatten(targets))) AS other, 'node' AS elementType
  UNION ALL
  MATCH ()-[r]->() UNWIND keys(r) AS property
  RETURN type(r) AS label, property, count(*) AS count, min(apoc.meta.cypher.type(r[property])) AS type, [] AS other, 'relationship' AS elementType
}
LET kind = CASE WHEN elementType = 'relationship' THEN label WHEN type = 'RELATIONSHIP' THEN property END
FILTER elementType = 'relationship' OR label IN coalesce(options.includeLabels, [label]) AND NOT label IN coalesce(options.excludeLabels, [])
FILTER kind IS NULL OR kind IN coalesce(options.includeRels, [kind]) AND NOT kind IN coalesce(options.excludeRels, [])
LET own = [rule IN rules WHERE label IN rule.labels AND property IN rule.properties | rule.type]
RETURN label, property, count, split(type, ' ')[0] AS type, type STARTS WITH 'LIST' AS array, other, [] AS otherLabels, elementType,
  'INDEX' IN own AS index,
  any(rule IN own WHERE rule ENDS WITH 'UNIQUENESS' OR rule ENDS WITH 'KEY') AS unique,
  any(rule IN own WHERE rule ENDS WITH 'EXISTENCE' OR rule ENDS WITH 'KEY') AS existence
ORDER BY elementType, label, property
