"""CPU time of a small commit on three nodes: a program with 64 partitions and with one, beside an earlier program's default.

Six clients, spread over the nodes, each create a node and two relationships between random people. The clusters take turns.
"""

import argparse
import contextlib
import os
import random
import statistics
import struct
import time
from concurrent.futures import ThreadPoolExecutor

from bare import PULL_ALL, Bare, text
from servers import Server, kotoba

PEOPLE = 1500
CLIENTS = 6
STATEMENT = "MATCH (a:Person {id: $a}), (b:Person {id: $b}) CREATE (a)-[:WROTE]->(:Message)<-[:LIKES]-(b)"


def commit(client: Bare, count: int) -> None:
    for _ in range(count):
        people = b"".join(text(name) + struct.pack(">Bi", 0xCA, random.randrange(PEOPLE)) for name in "ab")
        client.ask(b"\xb3\x10" + text(STATEMENT) + b"\xa2" + people + b"\xa0", PULL_ALL)


def cost(server: Server, clients: list[Bare], count: int) -> float:
    """CPU milliseconds of all nodes for one commit, with the cleanup that follows it."""
    before = server.processor_seconds()
    with ThreadPoolExecutor(len(clients)) as pool:
        list(pool.map(commit, clients, [count] * len(clients)))
    time.sleep(0.5)
    return float(server.processor_seconds() - before) * 1000 / (count * len(clients))


def compare(options: argparse.Namespace, sides: list[tuple[str, str, int]]) -> None:
    """Each side is a name, a program and its partitions. The first is the baseline."""
    with contextlib.ExitStack() as stack:
        clusters = []
        for place, (_, program, partitions) in enumerate(sides):
            port = options.port + 6 * place
            server = stack.enter_context(kotoba(program, 3, port, [f"--partitions={partitions}"]))
            server.run("UNWIND range(0, $people - 1) AS id CREATE (:Person {id: id})", people=PEOPLE)
            clusters.append((server, [Bare(port + 2 * (client % 3)) for client in range(CLIENTS)]))
        pool = stack.enter_context(ThreadPoolExecutor(len(sides) if options.together else 1))
        turns = [list(pool.map(lambda cluster: cost(cluster[0], cluster[1], options.commits), clusters)) for _ in range(options.turns)]
        for server, _ in clusters:
            assert server.run("MATCH (:Person)-[r]->(:Message) RETURN count(r)") == [[2 * CLIENTS * options.commits * options.turns]]
    print("| | partitions | CPU ms a commit | against the earlier program |\n|---|--:|--:|--:|")
    for place, (name, _, partitions) in enumerate(sides):
        milliseconds = statistics.median(turn[place] for turn in turns)
        print(f"| {name} | {partitions} | {milliseconds:.2f} | {statistics.median(turn[place] / turn[0] for turn in turns):.2f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("earlier", type=os.path.abspath)
    parser.add_argument("--turns", type=int, default=9)
    parser.add_argument("--commits", type=int, default=100, help="of each client in a turn")
    parser.add_argument("--together", action="store_true", help="equal partitions, both at once: a drifting host then slows both")
    parser.add_argument("--port", type=int, default=22500, help="the first of 18 ports")
    options = parser.parse_args()
    if options.together:
        for partitions in (64, 1):
            compare(options, [("earlier", options.earlier, partitions), ("program", options.program, partitions)])
    else:
        compare(options, [("earlier", options.earlier, 64), ("program", options.program, 64), ("program", options.program, 1)])


if __name__ == "__main__":
    main()
