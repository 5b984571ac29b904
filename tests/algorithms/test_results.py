"""Results against igraph's, on random graphs with loops, parallel edges, weights and isolated nodes. GRAPHS says how many."""

import math
import os
import random

import igraph
import pytest

SEEDS = range(int(os.environ.get("GRAPHS", "4")))
WEIGHTINGS = [({}, None), ({"relationshipWeightProperty": "weight"}, "weight")]
PROJECT = """UNWIND $rows AS row
    RETURN gds.graph.project('g', row[0], row[1], {relationshipProperties: {weight: row[2]}}, {undirectedRelationshipTypes: $types})"""


def project(db, seed, nodes, directed):
    """The graph is projected at node 0, and so rebuilt at node 1."""
    random.seed(seed)
    edges = [(random.randrange(nodes - 3), random.randrange(nodes - 3)) for _ in range(nodes * (1 + seed % 4))]
    edges += [*random.sample(edges, 9), (1, 1), (1, 1), (2, 2)]
    weights = [random.randint(1, 8) / 4 for _ in edges]
    rows = [[*edge, weight] for edge, weight in zip(edges, weights, strict=True)] + [[node] for node in range(nodes)]
    db(PROJECT, rows=rows, types=[] if directed else ["*"])
    return igraph.Graph(nodes, edges, directed=directed, edge_attrs={"weight": weights})


def stream(db, algorithm, **options):
    return db(f"CALL gds.{algorithm}.stream('g', $options)", node=1, options=options)


def values(db, algorithm, **options):
    return [row[1] for row in stream(db, algorithm, **options)]


def canonical(membership):
    return [membership.index(community) for community in membership]


@pytest.mark.parametrize("directed", [True, False])
@pytest.mark.parametrize("seed", SEEDS)
def test_exact_algorithms(db, seed, directed):
    graph = project(db, seed, 30, directed)
    for algorithm, mode in [("wcc", "weak"), ("scc", "strong")]:
        assert canonical(values(db, algorithm)) == canonical(graph.connected_components(mode).membership)
    for options, weights in WEIGHTINGS:
        assert values(db, "degree", **options) == graph.strength(mode="out", weights=weights)
        assert values(db, "degree", orientation="REVERSE", **options) == graph.strength(mode="in", weights=weights)
        assert values(db, "betweenness", **options) == pytest.approx(graph.betweenness(weights=weights))
        for sources in [None, [0, 5]]:
            scores = values(db, "pageRank", maxIterations=300, tolerance=0, sourceNodes=sources, scaler="L1Norm", **options)
            assert scores == pytest.approx(graph.personalized_pagerank(reset_vertices=sources, weights=weights), abs=1e-9)
        distances = {(a, b): it for a, row in enumerate(graph.distances(weights=weights)) for b, it in enumerate(row) if math.isfinite(it)}
        found = {(a, b): it for a, b, it in stream(db, "allShortestPaths", **options)}
        assert found == {pair: it for pair, it in distances.items() if weights or it > 0}
        paths = stream(db, "allShortestPaths.dijkstra", sourceNode=1, **options)
        assert {row[2] for row in paths} == {b for a, b in distances if a == 1}
        for _, _, target, total, ids, costs, _ in paths:
            assert (ids[-1], total, costs) == (target, distances[1, target], [distances[1, node] for node in ids])
            assert all(map(graph.are_adjacent, ids, ids[1:]))
    targets = [set(graph.neighbors(node, "out")) - {node} for node in range(graph.vcount())]
    jaccard = {(i, j): len(a & b) / len(a | b) for i, a in enumerate(targets) for j, b in enumerate(targets) if i != j and a & b}
    assert {(a, b): it for a, b, it in stream(db, "nodeSimilarity", topK=99)} == jaccard
    if not directed:
        corners = [node for triangle in graph.simplify().list_triangles() for node in triangle]
        assert values(db, "triangleCount") == [corners.count(node) for node in range(graph.vcount())]
        assert values(db, "localClusteringCoefficient") == pytest.approx(graph.transitivity_local_undirected(mode="zero"))


@pytest.mark.parametrize("seed", SEEDS)
def test_communities(db, seed):
    graph = project(db, seed, 500, directed=False)
    for options, weights in WEIGHTINGS:
        found = igraph.VertexClustering(graph, canonical(values(db, "leiden", randomSeed=seed, **options)))
        assert all(graph.subgraph(members).is_connected() for members in found if members)
        modularity = graph.modularity(found, weights)
        assert modularity >= 0.99 * graph.modularity(graph.community_leiden("modularity", weights), weights)
        reported = db("CALL gds.leiden.stats('g', $options) YIELD modularity", options={"randomSeed": seed, **options})
        assert reported == [[pytest.approx(modularity)]]
        louvain = graph.modularity(values(db, "louvain", **options), weights)
        assert louvain >= 0.95 * graph.modularity(graph.community_multilevel(weights), weights)
