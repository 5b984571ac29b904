#!/usr/bin/env python3
"""Every bulk job of the database, through the interface that users call, on the graph of bench.py. Linux only.

    pip install neo4j
    KOTOBA_CLUSTER=target/release/kotoba-cluster benches/graph/wide_bench.py --size 1000000 [--against OTHER_PROGRAM] [--suite more]

The suite `bulk` runs on one node. The suite `more` has gRPC, small pages of the feed, three nodes and many small databases. The commands
use the Rust client. A figure is the CPU time of the nodes and of the command, until the nodes are idle again, so compactions count. Jobs
are checked by counts. With --against, the other program then does the same, and ratios are printed. The last line is JSON.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from dataset import Edges, Nodes, generate
from engines import Ours, bytes_below, write_csv
from statements import QUERIES

TRIANGLES = QUERIES["triangles"]
KNOWS_ROWS = "MATCH (a)-[k:KNOWS]->(b) RETURN a.id, b.id, k.since"
MERGE_COPIES = "UNWIND $rows AS r MERGE (n:Copy {id: r[0]}) SET n.created = r[1], n.chars = r[2], n.content = r[3]"
DATABASES = 100
# A shorter job counts as this many seconds in a ratio.
SECONDS_MIN = 0.1


class Cluster(Ours):
    def __init__(self, directory: Path, port: int, nodes: int, flags: Sequence[str], program: str) -> None:
        super().__init__(directory, port, nodes, flags=[f"--load-csv-dir={directory}", *flags], program=program)
        self.table_bytes = 0

    def spent(self) -> float:
        """Includes the children that have ended: commands, and the nodes before a restart."""
        return self.cpu() + sum(os.times()[2:4])

    def idle(self) -> None:
        quiet = 0
        while quiet < 3:
            before = self.cpu()
            time.sleep(0.5)
            quiet = quiet + 1 if self.cpu() - before < 0.012 * len(self.processes) else 0

    def lines(self, *words: str) -> int:
        """Runs a command, and returns the number of lines that it has printed."""
        with tempfile.TemporaryFile() as out:
            environment = os.environ | {"KOTOBA_ENDPOINTS": self.addresses[0]}
            done = subprocess.run([self.program, *words], cwd=self.directory, stdout=out, stderr=subprocess.PIPE, env=environment, check=False)
            assert done.returncode == 0, done.stderr[-300:].decode()
            out.seek(0)
            return sum(1 for _ in out)

    def one(self, text: str, **values: Any) -> Any:
        return self.run(text, values)[0][0]

    def restart(self) -> None:
        self.stop()
        self.table_bytes = self.table_bytes or bytes_below(self.directory / "n0/tables")
        self.start()


def count(*tables: Nodes | Edges) -> int:
    return sum(len(rows) for table in tables for rows in table.values())


def reading(node: Cluster, nodes: Nodes, edges: Edges, triangles: int) -> Iterator[str]:
    knows = len(edges["KNOWS", "Person", "Person"])
    assert len(node.run(KNOWS_ROWS)) == knows
    yield "Bolt: a fifth of the relationships as rows"
    assert len(node.run("MATCH (m:Post) RETURN m")) == len(nodes["Post"])
    yield "Bolt: all posts as nodes"
    assert node.lines("query", "--output", "csv", KNOWS_ROWS) == knows + 1
    yield "CLI: a fifth of the relationships as CSV"
    assert all(node.run(f"CALL {name}()") for name in ("apoc.meta.data", "db.schema.visualization", "db.schema.nodeTypeProperties"))
    yield "schema procedures"
    assert node.lines("export") == count(nodes, edges)
    yield "export JSON lines"
    node.lines("export", "--format", "parquet", "--directory", "parquet")
    assert len(list(node.directory.glob("parquet/*/*.parquet"))) == len(nodes) + len(edges)
    yield "export Parquet"
    assert node.lines("changes") == count(nodes, edges)
    yield "change feed"
    node.lines("verify")
    yield "verify"
    node.lines("backup", "saved")
    yield "backup"
    restored = Ours(node.directory / "restored", node.port + 10, program=node.program)
    node.lines("restore", "saved", "--node-id=n0", f"--address={restored.addresses[0]}", "--data-dir=restored/n0")
    with restored:
        assert restored.run(TRIANGLES) == [[triangles]]
    yield "restore, first query"

    before = node.one("CALL db.timestamp()")
    node.run("MATCH (p:Person {id: 1}) SET p.seen = 1")
    assert node.one("AS OF $t " + TRIANGLES, t=before) == triangles
    yield "AS OF one write ago: triangles"
    assert node.run("AS OF $t " + QUERIES["top_liked"], {"t": before}) == node.run(QUERIES["top_liked"])
    yield "AS OF one write ago: most liked"


def merge_copies(node: Cluster, nodes: Nodes) -> None:
    for at in range(0, len(nodes["Post"]), 1000):
        node.run(MERGE_COPIES, {"rows": nodes["Post"][at : at + 1000]})
    assert node.one("MATCH (n:Copy) RETURN count(n)") == len(nodes["Post"])


def writing(node: Cluster, nodes: Nodes, edges: Edges) -> Iterator[str]:
    node.run("CALL gds.graph.project('g', '*', '*')")
    yield "gds: project all"
    assert node.one("CALL gds.pageRank.write('g', {writeProperty: 'rank'}) YIELD nodePropertiesWritten") == count(nodes)
    node.run("CALL gds.graph.drop('g')")
    yield "gds: write PageRank"
    node.run("CREATE FULLTEXT INDEX words FOR (m:Post) ON EACH [m.content]")
    node.run("CALL db.awaitIndexes(3000)")
    assert node.one("CALL db.index.fulltext.queryNodes('words', $w) YIELD node RETURN count(*)", w=str(nodes["Post"][0][3]).split()[0])
    yield "full-text index"

    likes = edges["LIKES", "Person", "Post"]
    write_csv(node.directory / "likes.csv", likes)
    node.run(
        "LOAD CSV FROM 'file:///likes.csv' AS r CALL (r) { MATCH (p:Person {id: toInteger(r[0])}), (m:Post {id: toInteger(r[1])}) "
        "MERGE (p)-[:SAW]->(m) } IN TRANSACTIONS"
    )
    assert node.one("MATCH ()-[s:SAW]->() RETURN count(s)") == len(likes)
    yield "LOAD CSV: merge a fifth of the relationships"
    node.run("MATCH ()-[s:SAW]->() CALL (s) { DELETE s } IN TRANSACTIONS")
    assert node.one("MATCH ()-[s:SAW]->() RETURN count(s)") == 0
    yield "delete them in batches"
    merge_copies(node, nodes)
    yield "Bolt: merge as many nodes as posts"
    before = node.one("CALL db.timestamp()")
    node.run("MATCH (p:Person) SET p.age = 0")
    yield "update all people"
    node.run("CALL db.revert($t) YIELD kind RETURN count(*)", {"t": before})
    assert node.one("MATCH (p:Person) WHERE p.age > 0 RETURN count(p)") == len(nodes["Person"])
    yield "revert that"
    node.lines("erase", node.one("MATCH (r:Reply {id: 1}) RETURN elementId(r)"))
    assert node.one("MATCH (r:Reply) RETURN count(r)") == len(nodes["Reply"]) - 1
    yield "erase one node"


def branch(node: Cluster, nodes: Nodes) -> None:
    node.run("CREATE DATABASE trial FROM neo4j WAIT 3000 SECONDS")
    assert node.one("USE trial MATCH (p:Person) RETURN count(p)") == len(nodes["Person"])


def bulk(node: Cluster, nodes: Nodes, edges: Edges) -> Iterator[str]:
    """Yields the name of each job when it is done."""
    node.bulk(nodes, edges, node.directory)
    yield "import CSV"
    node.schema(edges)
    for label in "Person", "Post":
        node.run(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE")
    triangles = node.one(TRIANGLES)
    yield "indexes, constraints, first query"
    node.restart()
    assert node.one(TRIANGLES) == triangles
    yield "restart, first query"
    yield from reading(node, nodes, edges, triangles)
    yield from writing(node, nodes, edges)

    branch(node, nodes)
    yield "branch, first query"
    node.run("DROP DATABASE trial DESTROY DATA")
    assert not node.run("SHOW DATABASES YIELD name WHERE name = 'trial'")
    yield "drop it"
    node.run("ALTER DATABASE neo4j SET OPTION partitions 7 WAIT 3000 SECONDS")
    assert node.one(TRIANGLES) == triangles
    yield "repartition, first query"
    node.restart()
    assert node.one(TRIANGLES) == triangles
    yield "last restart, with what was put off"


def more(node: Cluster, nodes: Nodes, edges: Edges) -> Iterator[str]:
    """Like `bulk`, on three nodes."""
    start = node.one("CALL db.timestamp()")
    node.bulk(nodes, edges, node.directory)
    yield "import CSV"
    for _ in range(1000):
        page = node.run("CALL db.changes($start) YIELD cursor RETURN cursor LIMIT 10", {"start": start})
        assert len(page) == 10
        start = page[-1][0]
    yield "1,000 pages of 10 changes"
    assert node.lines("query", "--output", "json", "MATCH (m:Post) RETURN m")
    yield "gRPC: all posts as nodes"
    (node.directory / "posts.json").write_text(json.dumps(nodes["Post"]))
    node.lines("query", "--param", "rows=@posts.json", MERGE_COPIES)
    yield "gRPC: merge as many nodes as posts in one statement"
    merge_copies(node, nodes)
    yield "Bolt: merge them again, unchanged"
    branch(node, nodes)
    yield "branch, first query"

    for number in range(DATABASES):
        node.run(f"CREATE DATABASE tenant{number} WAIT")
        node.run(f"USE tenant{number} {MERGE_COPIES}", {"rows": nodes["Post"][:100]})
    yield f"create and fill {DATABASES} small databases"
    node.lines("erase", "--database", "tenant0", node.one("USE tenant0 MATCH (n:Copy {id: 1}) RETURN elementId(n)"))
    yield "erase one node in a small database"
    for number in range(DATABASES):
        node.run(f"DROP DATABASE tenant{number} DESTROY DATA")
    yield "drop the small databases"
    node.restart()
    assert node.one("MATCH (n:Copy) RETURN count(n)") == len(nodes["Post"])
    yield "last restart, with what was put off"


SUITES: dict[str, tuple[int, Callable[[Cluster, Nodes, Edges], Iterator[str]]]] = {"bulk": (1, bulk), "more": (3, more)}


def measure(program: str, options: argparse.Namespace) -> tuple[dict[str, float], int]:
    """The CPU seconds of each job, and the bytes in one node's tables at its first restart."""
    (size, jobs), figures = SUITES[options.suite], {}
    graph = generate(options.size, 1)
    with tempfile.TemporaryDirectory() as directory, Cluster(Path(directory), options.port, size, options.flags, program) as node:
        node.idle()
        before = node.spent()
        for name in jobs(node, *graph):
            node.idle()
            figures[name] = round(node.spent() - before, 2)
            print(f"{figures[name]:8.2f} s  {name}", file=sys.stderr, flush=True)
            before = node.spent()
        print(f"peak of a node: {node.peak_mib()} MiB", file=sys.stderr)
    return figures, node.table_bytes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--size", type=int, default=100_000, help="relationships")
    parser.add_argument("--suite", choices=SUITES, default="bulk")
    parser.add_argument("--against", help="another build of the program")
    parser.add_argument("--flags", nargs="*", default=[], help="for the nodes, as in --flags=--partitions=1")
    parser.add_argument("--port", type=int, default=31600)
    options = parser.parse_args()
    seconds, table_bytes = measure(os.environ["KOTOBA_CLUSTER"], options)
    result: dict[str, object] = {"cpu_s": seconds, "table_bytes": table_bytes}
    if options.against:
        other, other_bytes = measure(options.against, options)
        ratios = {name: max(cost, SECONDS_MIN) / max(other[name], SECONDS_MIN) for name, cost in seconds.items()}
        result["ratio"] = {name: round(ratio, 3) for name, ratio in ratios.items()}
        result["geometric_mean"] = round(statistics.geometric_mean(ratios.values()), 2)
        result["sum"] = round(sum(seconds.values()) / sum(other.values()), 2)
        result["table_bytes_ratio"] = round(table_bytes / other_bytes, 2)
    print(json.dumps(result))


if __name__ == "__main__":
    main()
