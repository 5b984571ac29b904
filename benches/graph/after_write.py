#!/usr/bin/env python3
"""CPU time of each statement of `bench.py` in a transaction that has written what it reads, relative to one that has not. Linux only.

Both transactions are rolled back, and the write's own time is not counted. A figure is the median ratio of neighbouring turns.
"""

import argparse
import statistics
import tempfile
from pathlib import Path

from engines import Ours
from measure import load
from report import print_header, print_row
from statements import QUERIES, parameters

SEED = 1
# It touches every label and type.
WRITE = (
    "MATCH (p:Person {id: 1}), (t:Tag {id: 0}) SET p.age = 1 "
    "CREATE (p)-[:KNOWS]->(q:Person {id: -1, name: 'new', born: 1})-[:LIVES_IN]->(:City {id: -1}), "
    "(q)-[:LIKES]->(m:Post {id: -1, created: 1})-[:POSTED_BY]->(p), (m)-[:HAS_TAG]->(t), "
    "(q)<-[:WRITTEN_BY]-(:Reply {id: -1})-[:REPLY_OF]->(m), (q)<-[:HAS_MEMBER]-(:Forum {id: -1})-[:HOLDS]->(m)"
)


def milliseconds(engine: Ours, name: str, size: int, writes: bool) -> float:
    spent, sets = 0.0, parameters(name, size, SEED)[:3]
    for values in sets:
        with engine.connection.session.begin_transaction() as transaction:
            transaction.run(WRITE if writes else "RETURN 1").consume()
            before = engine.cpu()
            transaction.run(QUERIES[name], values).values()
            spent += engine.cpu() - before
            transaction.rollback()
    return 1000 * spent / len(sets)


def compare(engine: Ours, size: int, turns: int) -> None:
    print_header(["statement", "CPU ms without a write", "after one, relative"])
    for name in QUERIES:
        pairs = [[milliseconds(engine, name, size, writes) for writes in (False, True)] for _ in range(turns)]
        plain = statistics.median(without for without, _ in pairs)
        print_row([name, f"{plain:.1f}", f"{statistics.median(after / without for without, after in pairs):.2f}"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--size", type=int, default=100_000, help="relationships, at least 5000")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--turns", type=int, default=7)
    parser.add_argument("--port", type=int, default=31200, help="the first of two ports for each node")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, Ours(Path(directory), options.port, options.nodes, program=options.program) as engine:
        load(engine, options.size, SEED, "import")
        compare(engine, options.size, options.turns)


if __name__ == "__main__":
    main()
