"""What one client waits for a node that it names by a property, in clusters with graphs of different sizes, in turns.

No node is asked for twice. Half are asked for with the Python driver, half by a client that does next to nothing. Needs
`pip install neo4j`.
"""

import argparse
import contextlib
import random
import statistics
import sys
import time

import servers
from bare import Bare

CREATE = "UNWIND range($first, $last) AS id CREATE (:Person {id: id, name: 'person ' + toString(id)})"
FIND = "MATCH (n:Person {id: $id}) RETURN n.name"
BATCH, LOOK_UPS, TURN = 5000, 3000, 100


def rest(server):
    """Waits until the stores have merged what was loaded, which they begin after three quiet seconds."""
    for _ in range(30):
        before = server.processor_seconds()
        time.sleep(7)
        if server.processor_seconds() - before < 0.5 * len(server.processes):
            return


def look_up(finds, id):
    """Milliseconds."""
    begun = time.perf_counter()
    if not finds(FIND, id, f"person {id}"):
        raise SystemExit(f"person {id} is not found")
    return 1000 * (time.perf_counter() - begun)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="kotoba-cluster, built with --release")
    parser.add_argument("--nodes", type=int, default=3, help="of the cluster")
    parser.add_argument("--sizes", type=int, nargs="+", default=[10_000, 100_000, 1_000_000], help="6,000 or more")
    parser.add_argument("--port", type=int, default=22000, help="the first of those that are taken")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        measured = []
        for place, size in enumerate(options.sizes):
            port = options.port + 2 * options.nodes * place
            server = stack.enter_context(servers.kotoba(options.program, options.nodes, port))
            for first in range(0, size, BATCH):
                server.run(CREATE, first=first, last=min(first + BATCH, size) - 1)
            rest(server)
            print(f"loaded {size:,}", file=sys.stderr)
            measured.append((server, port, random.Random(size).sample(range(size), 2 * LOOK_UPS), [], [], []))
        clients = [Bare(port) for _, port, *_ in measured]
        for first in range(0, 2 * LOOK_UPS, 2 * TURN):
            for bare, (server, _, ids, times, bare_times, used) in zip(clients, measured):
                driver = lambda text, id, wanted: server.run(text, id=id) == [[wanted]]
                before = server.processor_seconds()
                times.extend(look_up(driver, id) for id in ids[first : first + TURN])
                bare_times.extend(look_up(bare.finds, id) for id in ids[first + TURN : first + 2 * TURN])
                used.append(1000 * (server.processor_seconds() - before))
        print("| nodes in the graph | driver: median ms | p99 | bare: median ms | p99 | processor ms | MiB of a process |")
        print("|--:" * 7 + "|")
        for size, (server, _, _, times, bare_times, used) in zip(options.sizes, measured):
            both = [f"{statistics.median(of):.2f} | {statistics.quantiles(of, n=100)[-1]:.2f}" for of in (times, bare_times)]
            print(f"| {size:,} | {' | '.join(both)} | {sum(used) / (2 * LOOK_UPS):.2f} | {server.mebibytes()} |")


if __name__ == "__main__":
    main()
