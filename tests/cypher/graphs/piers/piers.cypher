CREATE (:Pier {k: 1})-[:FERRY {w: 1}]->(:Pier {k: 2})-[:FERRY {w: 3}]->(:Pier {k: 3})
