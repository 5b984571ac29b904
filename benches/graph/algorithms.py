"""Compares the CPU time of the algorithms' kernels with igraph's and NetworKit's, each on one thread.

Usage: algorithms.py [RELATIONSHIPS ...]    Needs `pip install igraph networkit psutil`.
"""

import math
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import igraph  # type: ignore[import-not-found]
import networkit as nk  # type: ignore[import-not-found]
import numpy as np
import psutil  # type: ignore[import-untyped]

ROOT = Path(__file__).resolve().parents[2]
KERNELS = ["cargo", "run", "--release", "--quiet", "-p", "kotoba-db-cluster-algorithms", "--example", "kernels"]


def generate(nodes: int, count: int) -> Any:
    """A simple graph with skewed degrees, in which 70 % of the draws stay within communities of 500 nodes."""
    random = np.random.default_rng(1)
    draws = count * 5 // 4
    sources = random.integers(nodes, size=draws)
    skewed = random.random(draws) ** 2
    near = sources // 500 * 500 + (skewed * 500).astype(np.int64)
    targets = np.where(random.random(draws) < 0.7, near, (skewed * nodes).astype(np.int64))
    _, first = np.unique(np.minimum(sources, targets) * nodes + np.maximum(sources, targets), return_index=True)
    kept = random.permutation(first[sources[first] != targets[first]])[:count]
    names = random.permutation(nodes)
    return np.column_stack([names[sources[kept]], names[targets[kept]], random.integers(1, 100, size=len(kept))])


def peers(nodes: int, edges: Any) -> dict[str, list[tuple[Callable[[], Any], Callable[[Any], float]]]]:
    """For igraph and NetworKit: what is timed, and the figure of its result."""
    ends = (edges[:, 0].astype(np.uint64), edges[:, 1].astype(np.uint64))
    source, weights = int(edges[:, 0].min()), memoryview(edges[:, 2].astype(float))
    directed, undirected = (igraph.Graph(nodes, edges[:, :2], directed=it) for it in (True, False))
    nk_directed, nk_undirected = (nk.GraphFromCoo(ends, nodes, directed=it) for it in (True, False))
    nk_weighted = nk.GraphFromCoo((np.asarray(weights), ends), nodes, weighted=True, directed=True)

    def nk_page_rank() -> Any:
        ranking = nk.centrality.PageRank(nk_directed, tol=0)
        ranking.maxIterations = 20
        return ranking.run()

    def reached(distances: list[float]) -> float:
        return sum(it for it in distances if it < 1e300)

    return {
        "pagerank": [(directed.pagerank, max), (nk_page_rank, lambda it: max(it.scores()))],
        "components": [
            (lambda: igraph.GraphBase.connected_components(undirected), lambda it: max(it) + 1),
            (lambda: nk.components.ConnectedComponents(nk_undirected).run(), lambda it: it.numberOfComponents()),
        ],
        "leiden": [
            (lambda: undirected.community_leiden("modularity"), lambda it: it.modularity),
            (
                lambda: nk.community.ParallelLeiden(nk_undirected, iterations=2).run(),
                lambda it: nk.community.Modularity().getQuality(it.getPartition(), nk_undirected),
            ),
        ],
        "triangles": [
            (lambda: undirected.transitivity_local_undirected(mode="zero"), sum),
            (lambda: nk.centrality.LocalClusteringCoefficient(nk_undirected, True).run(), lambda it: sum(it.scores())),
        ],
        "dijkstra": [
            (lambda: directed.distances(source, weights=weights, algorithm="dijkstra")[0], reached),
            (lambda: nk.distance.Dijkstra(nk_weighted, source, False).run(), lambda it: reached(it.getDistances())),
        ],
    }


def measure(run: Callable[[], Any], clock: Callable[[], float]) -> tuple[float, Any]:
    """The mean time over at least a second."""
    began, runs, result = clock(), 1, run()
    while clock() - began < 1:
        runs, result = runs + 1, run()
    return (clock() - began) / runs, result


def compare(count: int, path: Path) -> None:
    nodes = count // 10
    edges = generate(nodes, count)
    # An isolated node: igraph remembers that a graph is connected, and then computes no components.
    nodes += 1
    edges.astype("<u4").tofile(path)
    command = [*KERNELS, str(nodes), str(path)]
    with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as kernels:

        def ours(name: str, threads: int = 1) -> float:
            assert kernels.stdout is not None
            print(name, threads, file=kernels.stdin, flush=True)
            return float(kernels.stdout.readline())

        ours("components")
        print(f"\n{len(edges):,} relationships: CPU seconds and result of ours, igraph and NetworKit", flush=True)
        ratios = []
        for name, others in peers(nodes, edges).items():
            runs = [measure(partial(ours, name), lambda: sum(psutil.Process(kernels.pid).cpu_times()[:2]))]
            for run, figure in others:
                seconds, result = measure(run, time.process_time)
                runs.append((seconds, figure(result)))
            ratios.append(runs[0][0] / min(seconds for seconds, _ in runs[1:]))
            print(f"{name:11}", *(f"{a:8.3f} {b:<12.6g}" for a, b in runs), f"ratio {ratios[-1]:.2f}", flush=True)
            own, expected = runs[0][1], runs[1][1]
            tolerance = 0.05 if name == "pagerank" else 1e-9
            assert own >= 0.99 * expected if name == "leiden" else math.isclose(own, expected, rel_tol=tolerance)
        one, two = (measure(partial(ours, "pagerank", threads), time.perf_counter)[0] for threads in (1, 2))
        print(f"geometric mean {statistics.geometric_mean(ratios):.2f}, worst {max(ratios):.2f}")
        print(f"wall time of PageRank on two threads, against one: {two / one:.2f}", flush=True)


if __name__ == "__main__":
    nk.setNumberOfThreads(1)
    with tempfile.TemporaryDirectory() as scratch:
        for size in sys.argv[1:] or ["1000000", "10000000"]:
            compare(int(size), Path(scratch) / "edges")
