"""The Spark example stores the scores that plain Python computes from the same relationships."""

import collections
import math
import os
import random
import subprocess
from pathlib import Path

from neo4j import Driver, GraphDatabase
from nodes import Nodes, arguments

EXAMPLE = Path(__file__).resolve().parents[2] / "examples/spark/pagerank.py"
# More than one batch for each writer.
NODES = 5000


def load(driver: Driver) -> list[tuple[int, int]]:
    """Loops, parallel relationships, sinks, isolated nodes, zero to two labels, and a property of differing types."""
    ids = {}
    for first, (labels, value) in enumerate([("", 1), (":A", "text"), (":A:B", "text"), (":`_c d`", 0.5)]):
        create = f"UNWIND $all AS i CREATE (n{labels} {{i: i, value: $value}}) RETURN i, elementId(n)"
        ids.update(row.values() for row in driver.execute_query(create, all=list(range(first, NODES, 4)), value=value).records)
    rng = random.Random(1)
    pairs = [(rng.randrange(NODES - 200), rng.randrange(NODES - 100)) for _ in range(3 * NODES)]
    pairs += [(0, 0), (1, 2), (1, 2), (1, 2)]
    for first, kind in enumerate(["R", "S"]):
        driver.execute_query(
            f"UNWIND $pairs AS p MATCH (a), (b) WHERE elementId(a) = p[0] AND elementId(b) = p[1] CREATE (a)-[:{kind}]->(b)",
            pairs=[[ids[start], ids[end]] for start, end in pairs[first::2]])
    return pairs


def pagerank(pairs: list[tuple[int, int]]) -> list[float]:
    degrees, scores = collections.Counter(start for start, _ in pairs), [0.15] * NODES
    for _ in range(20):
        previous, scores = scores, [0.15] * NODES
        for start, end in pairs:
            scores[end] += 0.85 * previous[start] / degrees[start]
    return scores


def main() -> None:
    with Nodes(arguments(__doc__).parse_args()) as nodes:
        nodes.start()
        uri = f"neo4j://127.0.0.1:{nodes.port + 5}"
        driver = nodes.enter_context(GraphDatabase.driver(uri))
        expected = pagerank(load(driver))
        export = [nodes.program, "export", "--format=parquet", "--directory=graph", f"--endpoints={nodes.addresses[0]}"]
        subprocess.run(export, cwd=nodes.directory, check=True)
        driver.execute_query("MATCH (n {i: 0}) DETACH DELETE n")

        settings = ["ui.enabled=false", f"driver.port={nodes.port + 8}", f"blockManager.port={nodes.port + 9}"]
        submit = ["spark-submit", "--master=local[2]", *(f"--conf=spark.{setting}" for setting in settings)]
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("NEO4J_")}
        subprocess.run([*submit, EXAMPLE, "graph", "--checkpoints=checkpoints"], cwd=nodes.directory, check=True,
                       env={**inherited, "NEO4J_URI": uri, "SPARK_LOCAL_IP": "127.0.0.1"}, timeout=900)

        stored = driver.execute_query("MATCH (n) RETURN n.i, n.pagerank ORDER BY n.i").records
        assert [i for i, _ in stored] == list(range(1, NODES))
        for i, score in stored:
            assert score is not None and math.isclose(score, expected[i], rel_tol=1e-9), (i, score, expected[i])
        print(f"{len(stored)} stored scores equal the reference")


if __name__ == "__main__":
    main()
