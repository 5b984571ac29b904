CALL internal.metaOptions(config) YIELD options
CALL db.indexes() YIELD name, labelsOrTypes, properties, state, type, entityType WHERE entityType = 'NODE'
FILTER any(label IN labelsOrTypes WHERE label IN coalesce(options.includeLabels, [label]))
FILTER none(label IN labelsOrTypes WHERE label IN coalesce(options.excludeLabels, []))
CALL (labelsOrTypes, properties) {
  MATCH (n:$any(labelsOrTypes))
  WITH [key IN properties | n[key]] AS values WHERE none(value IN values WHERE value IS NULL)
  RETURN count(*) AS size, count(DISTINCT values) AS different
}
RETURN name, head(labelsOrTypes) AS label, properties, state AS status, type, size,
  CASE size WHEN 0 THEN 1.0 ELSE toFloat(different) / size END AS valuesSelectivity
UNION ALL
CALL internal.metaOptions(config) YIELD options
CALL db.constraints() YIELD name, labelsOrTypes, properties, type, entityType WHERE entityType = 'NODE'
LET label = head(labelsOrTypes)
FILTER label IN coalesce(options.includeLabels, [label]) AND NOT label IN coalesce(options.excludeLabels, [])
RETURN name, label, properties, '' AS status, type, 0 AS size, 0.0 AS valuesSelectivity
