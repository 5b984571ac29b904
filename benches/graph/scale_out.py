#!/usr/bin/env python3
"""What more nodes buy. Linux only; needs `pip install neo4j`.

    KOTOBA_CLUSTER=target/release/kotoba-cluster python benches/graph/scale_out.py --nodes 3 4 6 9

Six clients for each node run one kind of statement on the graph of bench.py. The clusters take turns, and a figure is the median of
--rounds rounds, after one to warm up. All nodes share this machine, so throughput says nothing. A cluster with a machine for each node
is full when its busiest node is, so *capacity* is statements per CPU second of the busiest node, relative to the first cluster. That
leaves out network and disks, and counts idle work too high.

--after names the states in which each cluster is measured:

  loading   as it was founded
  restart   30 s after all nodes were restarted
  failover  after a node was killed and started again. For half a minute others lead its partitions

The last line is JSON.
"""

import argparse
import contextlib
import json
import random
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import neo4j
from dataset import SPAN, generate, person_count
from engines import Ours
from report import print_header, print_row
from statements import QUERIES

CLIENTS_PER_NODE = 6
STATEMENTS = {  # text, calls of each node in a round
    "point": (QUERIES["point"], 300),
    "hop_in": (QUERIES["hop_in"], 300),
    "fof_posts": (QUERIES["fof_posts"], 30),
    "update": ("MATCH (p:Person {id: $a}) SET p.seen = $b", 150),
    "create": ("MATCH (p:Person {id: $a}) CREATE (:Note {at: $b})-[:BY]->(p)", 150),
}
STATES = ["loading", "restart", "failover"]

Cost = dict[str, float]
Costs = dict[str, dict[int, Cost]]  # by statement and by nodes


def one_round(cluster: Ours, drivers: list[neo4j.Driver], name: str, people: int) -> list[float]:
    """Each node's CPU milliseconds for one statement."""
    text, calls = STATEMENTS[name]
    is_read, total = "RETURN" in text, calls * len(drivers)
    access = neo4j.READ_ACCESS if is_read else neo4j.WRITE_ACCESS

    def call(number: int) -> None:
        turn, node = divmod(number, len(drivers))
        with drivers[node].session(database="neo4j", default_access_mode=access) as session:
            session.run(text, a=(turn if is_read else number) % people, b=random.randrange(SPAN)).consume()

    before = cluster.cpu_by_process()
    with ThreadPoolExecutor(CLIENTS_PER_NODE * len(drivers)) as pool:
        list(pool.map(call, range(total)))
    return [1000 * (after - earlier) / total for earlier, after in zip(before, cluster.cpu_by_process(), strict=True)]


def measure(clusters: list[Ours], options: argparse.Namespace) -> Costs:
    costs: Costs = {name: {} for name in options.statements}
    with contextlib.ExitStack() as stack:

        def connect(cluster: Ours) -> list[neo4j.Driver]:
            urls = (f"bolt://127.0.0.1:{cluster.port + 2 * n}" for n in range(len(cluster.addresses)))
            return [stack.enter_context(neo4j.GraphDatabase.driver(url, telemetry_disabled=True)) for url in urls]

        connected = [(cluster, connect(cluster)) for cluster in clusters]
        for name, row in costs.items():
            turns = [[one_round(*one, name, person_count(options.size)) for one in connected] for _ in range(1 + options.rounds)]
            for rounds in zip(*turns[1:], strict=True):
                used = sorted(rounds, key=sum)[len(rounds) // 2]
                row[len(used)] = {"all": round(sum(used), 3), "busiest": round(max(used), 4)}
                row[len(used)]["capacity"] = round(row[options.nodes[0]]["busiest"] / max(used), 2)
            print(name, row, file=sys.stderr)
    return costs


def enter(state: str, clusters: list[Ours]) -> None:
    for cluster in clusters:
        if state == "restart":
            cluster.stop()
            cluster.start()
        elif state == "failover":
            cluster.crash(len(cluster.addresses) - 1)
    time.sleep(30 if state == "restart" else 0)


def load(stack: contextlib.ExitStack, options: argparse.Namespace) -> list[Ours]:
    home, port, clusters = Path(stack.enter_context(tempfile.TemporaryDirectory())), options.port, []
    vertices, edges = generate(options.size, 1)
    for nodes in options.nodes:
        cluster = stack.enter_context(Ours(home / str(nodes), port, nodes, flags=options.flags.split()))
        cluster.schema(edges)
        cluster.bulk(vertices, edges, home)
        clusters.append(cluster)
        port += 2 * nodes
    clusters[-1].settle()
    return clusters


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--nodes", type=int, nargs="+", default=[3, 4, 6, 9])
    add("--size", type=int, default=100_000, help="relationships")
    add("--rounds", type=int, default=3)
    add("--after", nargs="+", choices=STATES, default=["restart"])
    add("--statements", nargs="+", choices=STATEMENTS, default=list(STATEMENTS), help="in this order")
    add("--flags", default="", help="passed to the nodes, like --flags=--full-copy=never")
    add("--port", type=int, default=31300, help="the first of two ports for each node")
    options = parser.parse_args()
    results = {}
    with contextlib.ExitStack() as stack:
        clusters = load(stack, options)
        for state in options.after:
            enter(state, clusters)
            costs = results[state] = measure(clusters, options)
            print_header([f"nodes, after {state}: CPU ms of all (capacity)", *costs])
            for nodes in options.nodes:
                print_row([str(nodes), *(f"{row[nodes]['all']:.2f} ({row[nodes]['capacity']})" for row in costs.values())])
            print(flush=True)
    print(json.dumps(results))


if __name__ == "__main__":
    main()
