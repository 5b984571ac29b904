"""What one client waits for a node that it names by a property, in clusters with graphs of different sizes, in turns.

No node is asked for twice. Needs `pip install neo4j`.
"""

import argparse
import contextlib
import random
import statistics
import sys
import time

import servers

CREATE = "UNWIND range($first, $last) AS id CREATE (:Person {id: id, name: 'person ' + toString(id)})"
BATCH, LOOK_UPS, TURN = 5000, 3000, 100


def rest(server):
    """Waits until the stores have merged what was loaded, which they begin after three quiet seconds."""
    for _ in range(30):
        before = server.processor_seconds()
        time.sleep(7)
        if server.processor_seconds() - before < 0.5 * len(server.processes):
            return


def look_up(server, id):
    """Milliseconds."""
    begun = time.perf_counter()
    rows = server.run("MATCH (n:Person {id: $id}) RETURN n.name", id=id)
    if rows != [[f"person {id}"]]:
        raise SystemExit(f"person {id} is {rows}")
    return 1000 * (time.perf_counter() - begun)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="kotoba-cluster, built with --release")
    parser.add_argument("--nodes", type=int, default=3, help="of the cluster")
    parser.add_argument("--sizes", type=int, nargs="+", default=[10_000, 100_000, 1_000_000])
    parser.add_argument("--port", type=int, default=22000, help="the first of those that are taken")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        measured = []
        for place, size in enumerate(options.sizes):
            server = stack.enter_context(servers.kotoba(options.program, options.nodes, options.port + 2 * options.nodes * place))
            for first in range(0, size, BATCH):
                server.run(CREATE, first=first, last=min(first + BATCH, size) - 1)
            rest(server)
            print(f"loaded {size:,}", file=sys.stderr)
            measured.append((server, random.Random(size).sample(range(size), min(size, LOOK_UPS)), [], []))
        for first in range(0, LOOK_UPS, TURN):
            for server, ids, times, used in measured:
                before = server.processor_seconds()
                times.extend(look_up(server, id) for id in ids[first : first + TURN])
                used.append(1000 * (server.processor_seconds() - before))
        print("| nodes in the graph | median ms | p99 ms | processor ms | MiB of a process |\n" + "|--:" * 5 + "|")
        for size, (server, _, times, used) in zip(options.sizes, measured):
            median, p99 = statistics.median(times), statistics.quantiles(times, n=100)[-1]
            print(f"| {size:,} | {median:.2f} | {p99:.2f} | {sum(used) / len(times):.2f} | {server.mebibytes()} |")


if __name__ == "__main__":
    main()
