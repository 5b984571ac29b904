CALL apoc.path.subgraphNodes(startNode, config) YIELD node WHERE node IS NOT NULL
WITH collect(node) AS nodes, apoc.map.fromPairs(collect([elementId(node), true])) AS inside
RETURN nodes, COLLECT { UNWIND nodes AS source MATCH (source)-[r]->(target) WHERE inside[elementId(target)] RETURN r } AS relationships
