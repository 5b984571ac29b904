CALL () {
  MATCH (n) UNWIND labels(n) AS label
  WITH label, count(*) AS count
  RETURN apoc.map.fromPairs(collect([label, count])) AS labels
}
CALL () {
  MATCH ()-[r]->() WITH type(r) AS type, count(*) AS count
  RETURN apoc.map.fromPairs(collect([type, count])) AS relTypesCount, sum(count) AS relCount
}
RETURN size(keys(labels)) AS labelCount, size(keys(relTypesCount)) AS relTypeCount, COUNT { () } AS nodeCount, relCount, labels, relTypesCount
