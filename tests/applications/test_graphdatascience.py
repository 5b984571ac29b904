"""The Python client of GDS, 1.x and 2.x, through a routing driver. NetworkX gives the expected results."""

import os
import re
from contextlib import closing
from importlib.metadata import version
from operator import attrgetter

import networkx as nx
import pytest
from graphdatascience import GraphDataScience
from pandas import DataFrame
from pytest import approx

V1 = version("graphdatascience").startswith("1.")
CLUB = nx.karate_club_graph()
NODES = {"Member": {"properties": ["number"]}}
RELATIONSHIPS = {"KNOWS": {"orientation": "UNDIRECTED", "properties": ["weight"]}}
MODES = ["stream", "stats", "mutate", "write", "estimate"]


def spelled(name):
    """1.x has the names of GDS, and 2.x has them in snake case."""
    return name if V1 else re.sub("[A-Z]+", lambda match: "_" + match[0].lower(), name)


def get(owner, name):
    return attrgetter(spelled(name))(owner)


def call(gds, name, *arguments, **configuration):
    if V1 and not name.startswith("graph."):
        name = name.replace(".estimate", ".stream.estimate")
    return get(gds, name)(*arguments, **{spelled(key): value for key, value in configuration.items()})


def rows(gds, statement):
    return [tuple(row.values()) for row in gds.run_cypher(statement).to_dict("records")]


@pytest.fixture(scope="module")
def gds():
    uri, user, password = (os.environ[f"NEO4J_{name}"] for name in ["URI", "USERNAME", "PASSWORD"])
    with closing(GraphDataScience(uri.replace("bolt:", "neo4j:"), auth=(user, password))) as gds:
        gds.run_cypher("UNWIND range(0, 33) AS number CREATE (:Member {number: number})")
        gds.run_cypher(
            "UNWIND $edges AS e MATCH (a:Member {number: e[0]}), (b:Member {number: e[1]}) CREATE (a)-[:KNOWS {weight: e[2]}]->(b)",
            {"edges": list(CLUB.edges(data="weight"))},
        )
        yield gds


@pytest.fixture(scope="module")
def numbers(gds):
    return dict(rows(gds, "MATCH (n:Member) RETURN id(n), n.number"))


@pytest.fixture(autouse=True)
def clean_up(gds):
    yield
    gds.run_cypher("CALL gds.graph.drop('club', false) YIELD graphName")
    gds.run_cypher("MATCH (n:Member) REMOVE n.result WITH n MATCH (n)-[r:RESULT]->() DELETE r")


@pytest.fixture
def graph(gds):
    graph, result = (gds.graph.project if V1 else gds.graph.project.native)("club", NODES, RELATIONSHIPS)
    assert (get(result, "nodeCount"), get(result, "relationshipCount")) == (34, 156)
    return graph


def test_version(gds):
    assert str(gds.server_version()).startswith("2.13.")


def test_license(gds):
    assert gds.is_licensed() in (True, False)


def test_progress(gds):
    assert len(call(gds, "listProgress")) == 0


def test_projection_estimate(gds):
    assert get(gds.graph.project.estimate(NODES, RELATIONSHIPS), "nodeCount") == 34


def test_cypher_projection(gds):
    project = gds.graph.cypher.project if V1 else gds.graph.project.cypher
    graph, result = project("MATCH (a)-[r:KNOWS]->(b) RETURN gds.graph.project('club', a, b, {relationshipProperties: r {.weight}})")
    assert (graph.node_count(), get(result, "relationshipCount"), len(gds.graph.list())) == (34, 78, 1)


def test_construct(gds):
    nodes = DataFrame({"nodeId": [0, 1, 7], "labels": ["A", "A", "B"], "age": [3, 4, 5], "vector": [[1.0, 2.0]] * 3})
    relationships = DataFrame({"sourceNodeId": [0], "targetNodeId": [7], "relationshipType": ["R"], "weight": [2.5]})
    graph = gds.graph.construct("club", nodes, relationships, undirected_relationship_types=["R"])
    assert (sorted(graph.node_labels()), graph.relationship_types()) == (["A", "B"], ["R"])
    assert sorted(graph.node_properties()["B"]) == ["age", "vector"]
    assert dict(call(gds, "degree.stream", graph, relationshipWeightProperty="weight").values) == {0: 2.5, 1: 0, 7: 2.5}


@pytest.mark.parametrize("undirected", [False, True])
def test_karate_club(gds, undirected):
    graph = (gds.graph if V1 else gds.graph.datasets).load_karate_club("club", undirected=undirected)
    assert (graph.node_count(), graph.relationship_count()) == (34, 156 if undirected else 78)
    assert sorted(gds.wcc.stream(graph).nodeId) == list(range(1, 35))


def test_graph_object(graph):
    assert (graph.name(), graph.node_count(), graph.relationship_count()) == ("club", 34, 156)
    assert (graph.node_labels(), graph.relationship_types()) == (["Member"], ["KNOWS"])
    assert (dict(graph.node_properties()), dict(graph.relationship_properties())) == ({"Member": ["number"]}, {"KNOWS": ["weight"]})
    assert (graph.degree_distribution()["max"], graph.density()) == (17, approx(nx.density(CLUB)))
    assert graph.memory_usage() and graph.size_in_bytes() > 0
    assert graph.creation_time() <= graph.modification_time()
    assert "club" in str(graph) and "club" in repr(graph)
    assert graph.configuration()["relationshipProjection"]["KNOWS"]["orientation"] == "UNDIRECTED"


def test_list_and_drop(gds, graph):
    assert len(gds.graph.list()) == len(gds.graph.list(graph)) == 1
    assert gds.graph.get("club").exists()
    gds.graph.drop(graph)
    assert not graph.exists() and len(gds.graph.list()) == 0
    graph.drop(False)
    with pytest.raises(Exception, match="club"):
        graph.drop(True)


def test_context_manager(graph):
    with graph:
        assert graph.exists()
    assert not graph.exists()


def test_utilities(gds, graph):
    node = (gds if V1 else gds.util).find_node_id(["Member"], {"number": 5})
    assert call(gds, "util.asNode", node)["number"] == call(gds, "util.asNodes", [node])[0]["number"] == 5
    assert call(gds, "util.nodeProperty", graph, node, "number") == 5


def test_stream_node_properties(gds, graph, numbers):
    for frame in call(gds, "graph.nodeProperty.stream", graph, "number"), call(gds, "graph.nodeProperties.stream", graph, ["number"]):
        assert dict(zip(frame.nodeId, frame.get("number", frame.get("propertyValue")), strict=True)) == numbers


def test_write_node_properties(gds, graph):
    call(gds, "degree.mutate", graph, mutateProperty="result")
    assert get(call(gds, "graph.nodeProperties.write", graph, ["result"]), "propertiesWritten") == 34
    assert dict(rows(gds, "MATCH (n:Member) RETURN n.number, n.result")) == dict(CLUB.degree)


def test_drop_node_properties(gds, graph):
    assert get(call(gds, "graph.nodeProperties.drop", graph, ["number"]), "propertiesRemoved") == 34
    assert dict(graph.node_properties()) == {"Member": []}


def test_stream_relationships(gds, graph):
    assert len(gds.graph.relationships.stream(graph, ["KNOWS"])) == 156
    for name, keys in ("relationshipProperty", "weight"), ("relationshipProperties", ["weight"]):
        frame = call(gds, f"graph.{name}.stream", graph, keys)
        assert frame.get("weight", frame.get("propertyValue")).sum() == 2 * CLUB.size("weight")


@pytest.mark.parametrize("with_property", [False, True])
def test_write_and_drop_relationships(gds, graph, with_property):
    call(gds, "nodeSimilarity.mutate", graph, mutateRelationshipType="RESULT", mutateProperty="result", topK=1)
    if with_property:
        call(gds, "graph.relationshipProperties.write", graph, "RESULT", ["result"])
    else:
        (gds.graph.relationship if V1 else gds.graph.relationships).write(graph, "RESULT")
    assert rows(gds, "MATCH ()-[r:RESULT]->() RETURN count(r), count(r.result)") == [(34, 34 * with_property)]
    assert get(gds.graph.relationships.drop(graph, "RESULT"), "deletedRelationships") == 34
    assert graph.relationship_types() == ["KNOWS"]


def groups(values):
    return nx.utils.groups(values).values()


def is_modular(values):
    return nx.community.modularity(CLUB, groups(values), weight=None) > 0.37


def has_majority_labels(values):
    around = {node: [values[other] for other in CLUB[node]] for node in CLUB}
    return all(labels.count(values[node]) == max(map(labels.count, labels)) for node, labels in around.items())


# The column of the stream, the configuration, and a check of the values by member.
NODE_ALGORITHMS = {
    "pageRank": ("score", {"maxIterations": 100}, lambda v: {n: v[n] / 34 for n in v} == approx(nx.pagerank(CLUB, weight=None), rel=1e-3)),
    "wcc": ("componentId", {}, lambda v: len(groups(v)) == 1),
    "scc": ("componentId", {}, lambda v: len(groups(v)) == 1),
    "leiden": ("communityId", {"randomSeed": 1}, is_modular),
    "louvain": ("communityId", {}, is_modular),
    "labelPropagation": ("communityId", {}, has_majority_labels),
    "degree": ("score", {}, lambda v: v == dict(CLUB.degree)),
    "betweenness": ("score", {}, lambda v: v == approx(nx.betweenness_centrality(CLUB, normalized=False))),
    "triangleCount": ("triangleCount", {}, lambda v: v == nx.triangles(CLUB)),
    "localClusteringCoefficient": ("localClusteringCoefficient", {}, lambda v: v == approx(nx.clustering(CLUB))),
    # Members 14 and 15 have the same neighbours.
    "fastRP": ("embedding", {"embeddingDimension": 16}, lambda v: len(v[0]) == 16 and v[14] == approx(v[15], abs=1e-5) and v[0] != v[14]),
}


def check_estimate(result):
    assert get(result, "nodeCount") == 34 and 0 < get(result, "bytesMin") <= get(result, "bytesMax")


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("name", NODE_ALGORITHMS)
def test_node_algorithm(gds, graph, numbers, name, mode):
    column, configuration, is_right = NODE_ALGORITHMS[name]
    output = {f"{mode}Property": "result"} if mode in ("mutate", "write") else {}
    result = call(gds, f"{name}.{mode}", graph, **configuration, **output)
    if mode == "estimate":
        check_estimate(result)
    elif mode == "stats":
        assert get(result, "computeMillis") >= 0 and configuration.items() <= result.configuration.items()
    else:
        if mode == "stream":
            pairs = zip(result.nodeId, result[column], strict=True)
        elif mode == "mutate":
            pairs = rows(gds, "CALL gds.graph.nodeProperty.stream('club', 'result') YIELD nodeId, propertyValue")
        else:
            pairs = rows(gds, "MATCH (n:Member) RETURN id(n), n.result")
        assert mode == "stream" or get(result, "nodePropertiesWritten") == 34
        values = {numbers[node]: value for node, value in pairs}
        assert len(values) == 34 and is_right(values), values


def new_relationships(gds, mode, key):
    if mode == "write":
        return rows(gds, f"MATCH (a)-[r:RESULT]->(b) RETURN id(a), id(b), r.{key}")
    return rows(gds, f"CALL gds.graph.relationshipProperty.stream('club', '{key}', ['RESULT']) YIELD sourceNodeId, targetNodeId, propertyValue")


SIMILARITIES = {
    "nodeSimilarity": ({}, lambda a, b: next(nx.jaccard_coefficient(CLUB, [(a, b)]))[2]),
    "knn": ({"nodeProperties": ["number"]}, lambda a, b: 1 / (1 + abs(a - b))),
}


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("name", SIMILARITIES)
def test_similarity(gds, graph, numbers, name, mode):
    configuration, similarity = SIMILARITIES[name]
    output = {f"{mode}Property": "result", f"{mode}RelationshipType": "RESULT"} if mode in ("mutate", "write") else {}
    result = call(gds, f"{name}.{mode}", graph, topK=2, **configuration, **output)
    if mode == "estimate":
        check_estimate(result)
    elif mode == "stats":
        assert (get(result, "nodesCompared"), get(result, "similarityPairs")) == (34, 68)
    else:
        found = new_relationships(gds, mode, "result") if output else list(result.itertuples(index=False))
        assert len(found) == 68
        assert [score for _, _, score in found] == approx([similarity(numbers[a], numbers[b]) for a, b, _ in found])


@pytest.mark.parametrize("mode", ["stream", "mutate", "write", "estimate"])
@pytest.mark.parametrize("name", ["shortestPath", "allShortestPaths"])
def test_dijkstra(gds, graph, numbers, name, mode):
    ids = {number: node for node, number in numbers.items()}
    target = {"targetNodes": [ids[26]]} if name == "shortestPath" else {}
    output = {f"{mode}RelationshipType": "RESULT"} if mode in ("mutate", "write") else {}
    result = call(gds, f"{name}.dijkstra.{mode}", graph, sourceNode=ids[0], relationshipWeightProperty="weight", **target, **output)
    if mode == "estimate":
        check_estimate(result)
    else:
        found = new_relationships(gds, mode, "totalCost") if output else zip(result.sourceNode, result.targetNode, result.totalCost, strict=True)
        costs = nx.single_source_dijkstra_path_length(CLUB, 0)
        assert sorted(found) == sorted((ids[0], ids[n], costs[n]) for n in ([26] if target else CLUB))


def test_all_shortest_paths(gds, graph, numbers):
    result = call(gds, "allShortestPaths.stream", graph, relationshipWeightProperty="weight")
    found = {(numbers[a], numbers[b]): distance for a, b, distance in result.itertuples(index=False)}
    assert found == {(a, b): costs[b] for a, costs in nx.all_pairs_dijkstra_path_length(CLUB) for b in CLUB}


def test_all_shortest_paths_estimate(gds, graph):
    check_estimate(call(gds, "allShortestPaths.estimate", graph))
