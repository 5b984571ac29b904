CALL db.indexes() YIELD name, labelsOrTypes, properties, state, type, entityType WHERE entityType = 'NODE'
CALL (labelsOrTypes, properties) {
  MATCH (n:$any(labelsOrTypes))
  WITH [key IN properties | n[key]] AS values WHERE none(value IN values WHERE value IS NULL)
  RETURN count(*) AS size, count(DISTINCT values) AS different
}
RETURN name, head(labelsOrTypes) AS label, properties, state AS status, type, size,
  CASE size WHEN 0 THEN 1.0 ELSE toFloat(different) / size END AS valuesSelectivity
