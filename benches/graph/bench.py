#!/usr/bin/env python3
"""A seeded, skewed social graph, and the same Cypher on KotobaDB Cluster and its peers. Linux only.

    pip install neo4j ladybug                    # another peer: falkordblite
    KOTOBA_CLUSTER=target/release/kotoba-cluster python benches/graph/bench.py --size 100000 --peer ladybug

Every engine is a process of its own on loopback, one after the other. Figures are the CPU time of that process (of all nodes)
for one statement, in milliseconds, so a busy machine changes them little.

  first  a statement with parameters: the mean over up to 20 that were never asked, after one to plan it. Others: the first run.
         Statements run in the order below, so what earlier ones have read may be in memory. Ours is restarted after
         loading, and measured once it is idle: it has then built its projection.
  warm   the same again: the least of up to five rounds. A statement that was over the cap or refused is not repeated.

--write-rate adds a pass after those, and `beside_writer` to each statement's JSON. Idle CPU time is subtracted in this pass.

  alone   the mean over at least a second of rounds, without a writer.
  beside  the same while another connection writes, less the CPU time that as many writes cost just before, without a reader.
          The subtraction is noisy where the writer costs more than the statements.

All engines get the same indexes, but Ladybug has only primary keys. Ladybug runs with one thread and its time includes its Python
binding. FalkorDB has one thread for matrices and keeps no log.
FalkorDB comes from falkordblite (Python 3.12, glibc 2.39), or from $FALKORDB_SERVER (a command) and $FALKORDB_MODULE.

The last line is JSON. Exit status 1: an answer of ours equals that of no peer, or --max-ratio is not met.
"""

import argparse
import json
import os
import sys
import tempfile
from pathlib import Path

from engines import PEERS, Engine, Ours
from measure import Figures, load, measure
from report import report, report_write_rate
from statements import QUERIES
from write_rate import measure_beside_writer


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--size", type=int, default=100_000, help="relationships, at least 5000; there is a fifth as many nodes")
    add("--seed", type=int, default=1)
    add("--peer", nargs="*", choices=PEERS, default=["ladybug"])
    add("--queries", nargs="*", choices=QUERIES, default=list(QUERIES), metavar="NAME", help=" ".join(QUERIES))
    add("--nodes", type=int, default=1, help="nodes of ours; 0: peers only")
    add("--partitions", type=int)
    add("--flags", default="", help="passed to our nodes, like --flags=--projection-memory=12MiB")
    add("--load", choices=["import", "offline", "create", "merge"], default="import", help="the last two are batches with UNWIND")
    add("--writes", type=int, default=0, help="a third figure: each statement after so many single writes, which are not counted")
    add("--write-rate", type=float, default=0, metavar="N", help="also measure each statement beside N single writes a second")
    add("--cap", type=float, default=15, help="CPU seconds for one round of a statement")
    add("--max-ratio", type=float, help="fail where ours takes more than so many times the best peer, or gives no answer")
    add("--port", type=int, default=31200, help="the first of two ports for each node")
    add("--keep", metavar="DIR", help="keep the loaded databases there, and use them again")
    options = parser.parse_args()
    if options.size < 5000 or (options.nodes and "KOTOBA_CLUSTER" not in os.environ):
        parser.error("KOTOBA_CLUSTER must name the program, and --size be at least 5000")
    if options.write_rate < 0:
        parser.error("--write-rate must not be negative")
    return options


def create_engine(name: str, root: Path, options: argparse.Namespace) -> Engine:
    directory = f"{name}-{options.size}-{options.seed}-{options.load}"
    if name in PEERS:
        return PEERS[name](root / directory, options.port)
    directory += f"-{options.nodes}-{options.partitions}"
    return Ours(root / directory, options.port, options.nodes, options.partitions, options.flags.split())


def run(name: str, engine: Engine, options: argparse.Namespace) -> Figures:
    queries: dict[str, Figures] = {}
    loaded = load(engine, options.size, options.seed, options.load)
    print(name, loaded, file=sys.stderr)
    for query in options.queries:
        queries[query] = measure(engine, query, options)
        print(name, query, queries[query], file=sys.stderr)
    result = {"load": loaded, "queries": queries, "peak_mib": engine.peak_mib()}
    if options.write_rate:
        finished = [query for query, figures in queries.items() if "warm" in figures]
        for query, figures in measure_beside_writer(engine, finished, options):
            queries[query]["beside_writer"] = figures
            print(name, query, "beside the writer", figures, file=sys.stderr)
    return result


def main() -> int:
    options, results = arguments(), {}
    with tempfile.TemporaryDirectory() as temporary:
        for name in ["ours"] * bool(options.nodes) + options.peer:
            with create_engine(name, Path(options.keep or temporary), options) as engine:
                results[name] = run(name, engine, options)
    summary = report(results, options.queries)
    if options.write_rate:
        report_write_rate(results, options.queries, options.write_rate)
    print(json.dumps({"size": options.size, "seed": options.seed, **summary, "engines": results}))
    worst = max(summary["ratios"].values(), default=0)
    missed = options.max_ratio and (summary["refused"] or summary["over_cap"] or worst > options.max_ratio)
    return 1 if summary["differing"] or missed else 0


if __name__ == "__main__":
    sys.exit(main())
