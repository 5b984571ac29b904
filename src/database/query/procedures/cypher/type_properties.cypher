// Follows rows of an entity `e` and its labels or type, `names`. The caller adds its last columns.
WITH names, [key IN keys(e) | [key, apoc.meta.cypher.type(e[key])]] AS shape, count(*) AS count
WITH names, sum(count) AS total, collect([shape, count]) AS shapes
OPTIONAL CALL (shapes) {
  UNWIND shapes AS counted UNWIND counted[0] AS pair
  LET type = replace(pair[1], 'LIST OF ', '')
  LET name = {
    STRING: 'String', INTEGER: 'Long', FLOAT: 'Double', BOOLEAN: 'Boolean', POINT: 'Point', DATE: 'Date', TIME: 'Time', DATE_TIME: 'DateTime',
    LOCAL_TIME: 'LocalTime', LOCAL_DATE_TIME: 'LocalDateTime', DURATION: 'Duration', BYTES: 'ByteArray', ANY: 'String'
  }[type]
  RETURN pair[0] AS propertyName, sum(counted[1]) AS having,
    coll.sort(collect(DISTINCT name + CASE type WHEN pair[1] THEN '' ELSE 'Array' END)) AS propertyTypes
}
LET kind = reduce(text = '', name IN names | text + ':`' + name + '`')
ORDER BY kind, propertyName
RETURN propertyName, propertyTypes, coalesce(having = total, false) AS mandatory
