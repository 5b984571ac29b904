"""The corner cases in which the manual and the source of GDS 2.13 decide the result."""

from collections.abc import Callable
from typing import Any

import pytest
from neo4j.exceptions import ClientError

Database = Callable[..., list[list[Any]]]


def pairs(db: Database, algorithm: str, **options: object) -> dict[str, float]:
    statement = f"""CALL gds.{algorithm}.stream('g', $options) YIELD node1, node2, similarity
        RETURN gds.util.asNode(node1).name + gds.util.asNode(node2).name, similarity"""
    return {row[0]: row[1] for row in db(statement, options=options)}


def test_knn_scores_an_undefined_similarity_as_zero(db: Database) -> None:
    db("""CREATE (:N {name: 'a', v: [1.0, 2.0], age: 1, size: 1.0}), (:N {name: 'b', v: [2.0, 4.0], age: 2, size: 4.0}),
        (:N {name: 'y', v: [0.0, 0.0]}), (:N {name: 'z', v: [0.0, 0.0]})""")
    db("CALL gds.graph.project('g', 'N', '*', {nodeProperties: ['v', 'age', 'size']})")
    for properties, expected in [("v", 1), ({"v": "PEARSON"}, 1), ("age", 0.5), ("size", 0.25), (["v", "age"], 0.75)]:
        assert pairs(db, "knn", nodeProperties=properties, similarityCutoff=1e-9) == {"ab": expected, "ba": expected}


def test_node_similarity_counts_neither_loops_nor_parallel_relationships(db: Database) -> None:
    db("CREATE (a {name: 'a'})-[:R]->(c {name: 'c'})<-[:R]-(b {name: 'b'}), (a)-[:R]->(a), (c)-[:R]->(c), (a)-[:R]->(c), (b)-[:R]->(c)")
    db("CALL gds.graph.project('g', '*', '*')")
    assert pairs(db, "nodeSimilarity") == pairs(db, "nodeSimilarity", upperDegreeCutoff=1) == {"ab": 1, "ba": 1}
    assert pairs(db, "nodeSimilarity", degreeCutoff=2) == {}
    assert db("CALL gds.nodeSimilarity.stats('g') YIELD nodesCompared") == [[2]]


def test_degrees_and_components_take_missing_weights(db: Database) -> None:
    db("CREATE (a)-[:R {w: 2.5}]->(), (a)-[:R]->()")
    db("CALL gds.graph.project('g', '*', {R: {properties: 'w'}})")
    degrees = "CALL gds.degree.stream('g', {relationshipWeightProperty: 'w', orientation: $side}) YIELD score RETURN score ORDER BY score"
    assert db(degrees, side="NATURAL") == db(degrees, side="REVERSE") == [[0], [0], [2.5]]
    components = "CALL gds.wcc.stats('g', {relationshipWeightProperty: 'w', threshold: $threshold}) YIELD componentCount"
    assert [db(components, threshold=threshold) for threshold in (0, 1)] == [[[1]], [[2]]]


@pytest.mark.parametrize("ends", ["a.key, b.key", "a, id(b)"])
def test_a_graph_of_integers_is_not_written(db: Database, ends: str) -> None:
    db("CREATE ({key: 1})-[:R]->({key: 2})")
    db(f"MATCH (a)-->(b) RETURN gds.graph.project('g', {ends}, {{relationshipType: 'R'}})")
    db("CALL gds.degree.mutate('g', {mutateProperty: 'degree'})")
    for node, call in enumerate(
        ["pageRank.write('g', {writeProperty: 'rank'})", "graph.nodeProperties.write('g', 'degree')", "graph.relationship.write('g', 'R')"]
    ):
        with pytest.raises(ClientError, match="projected from integers"):
            db(f"CALL gds.{call}", node=node)
    db("MATCH (a) OPTIONAL MATCH (a)-->(b) UNWIND [[a, b, 0]] AS row RETURN gds.graph.project('nodes', row[0], row[1])")
    assert db("CALL gds.pageRank.write('nodes', {writeProperty: 'rank'}) YIELD nodePropertiesWritten") == [[2]]


@pytest.mark.parametrize("algorithm", ["wcc", "louvain", "leiden", "labelPropagation"])
def test_a_seeded_write_leaves_unchanged_nodes_alone(db: Database, algorithm: str) -> None:
    db("UNWIND range(1, 3) AS i CREATE (a:N {part: i})-[:R]->(:N {part: i})-[:R]->(:N {part: i})-[:R]->(a)")
    db("CREATE (:N {name: 'new'})")
    db("CALL gds.graph.project('g', {N: {properties: 'part'}}, {R: {orientation: 'UNDIRECTED'}})")
    write = f"CALL gds.{algorithm}.write('g', {{seedProperty: 'part', writeProperty: $key}}) YIELD nodePropertiesWritten"
    assert [db(write, key=key) for key in ("part", "part", "other")] == [[[1]], [[0]], [[10]]]
    # The projected seed is stale now.
    db("MATCH (n {part: 1}) SET n.part = 99")
    assert db(write, key="part") == [[3]]
    assert db("MATCH (n) WHERE n.part = n.other RETURN count(n)") == [[10]]
