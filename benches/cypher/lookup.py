"""What one client waits for a node that it names by a property, while the graph grows.

No node is asked for twice at one size. Needs `pip install neo4j`.
"""

import argparse
import random
import statistics
import time

import servers

CREATE = "UNWIND range($first, $last) AS id CREATE (:Person {id: id, name: 'person ' + toString(id)})"
BATCH, LOOK_UPS = 5000, 3000


def rest(server):
    """Waits until the stores have merged what was loaded, which they begin after three quiet seconds."""
    for _ in range(30):
        before = server.processor_seconds()
        time.sleep(7)
        if server.processor_seconds() - before < 0.5 * len(server.processes):
            return


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="kotoba-cluster, built with --release")
    parser.add_argument("--nodes", type=int, default=3, help="of the cluster")
    parser.add_argument("--sizes", type=int, nargs="+", default=[10_000, 100_000, 1_000_000])
    parser.add_argument("--port", type=int, default=22000, help="the first of those that are taken")
    options = parser.parse_args()
    print("| nodes in the graph | median ms | p99 ms | processor ms | MiB of a process |\n" + "|--:" * 5 + "|")
    with servers.kotoba(options.program, options.nodes, options.port) as server:
        for known, size in zip([0] + options.sizes, options.sizes):
            for first in range(known, size, BATCH):
                server.run(CREATE, first=first, last=min(first + BATCH, size) - 1)
            rest(server)
            times, before = [], server.processor_seconds()
            for id in random.Random(size).sample(range(size), min(size, LOOK_UPS)):
                begun = time.perf_counter()
                rows = server.run("MATCH (n:Person {id: $id}) RETURN n.name", id=id)
                times.append(1000 * (time.perf_counter() - begun))
                if rows != [[f"person {id}"]]:
                    raise SystemExit(f"person {id} is {rows}")
            used = 1000 * (server.processor_seconds() - before) / len(times)
            median, p99 = statistics.median(times), statistics.quantiles(times, n=100)[-1]
            print(f"| {size:,} | {median:.2f} | {p99:.2f} | {used:.2f} | {server.mebibytes()} |", flush=True)


if __name__ == "__main__":
    main()
