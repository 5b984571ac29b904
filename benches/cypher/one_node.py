"""CPU time of small statements on one node, relative to another program. Both work at once, so a drifting host slows both."""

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
# Without a unique key, each of them reads all partitions.
STATEMENTS = {
    "read": "MATCH (p:Person {id: $id}) RETURN p.seen",
    "update": "MATCH (p:Person {id: $id}) SET p.seen = coalesce(p.seen, 0) + 1",
}


def cost(server: Server, client: Bare, statement: str, count: int) -> float:
    """CPU milliseconds for one statement, with the cleanup that follows it."""
    before = server.processor_seconds()
    for _ in range(count):
        parameters = b"\xa1" + text("id") + struct.pack(">Bi", 0xCA, random.randrange(PEOPLE))
        client.ask(b"\xb3\x10" + text(statement) + parameters + b"\xa0", PULL_ALL)
    time.sleep(0.2)
    return float(server.processor_seconds() - before) * 1000 / count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("other", type=os.path.abspath)
    parser.add_argument("--turns", type=int, default=9)
    parser.add_argument("--count", type=int, default=1000, help="statements in a turn")
    parser.add_argument("--port", type=int, default=22500, help="the first of four ports")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(2) as pool:
        ports = [options.port, options.port + 2]
        servers = [stack.enter_context(kotoba(path, 1, port, [])) for path, port in zip((options.program, options.other), ports, strict=True)]
        for server in servers:
            server.run("UNWIND range(0, $people - 1) AS id CREATE (:Person {id: id})", people=PEOPLE)
        clients = [Bare(port) for port in ports]
        print("| statement | CPU ms | against the other program |\n|---|--:|--:|")
        for name, statement in STATEMENTS.items():
            turns = [list(pool.map(cost, servers, clients, [statement] * 2, [options.count] * 2)) for _ in range(options.turns)]
            ratio = statistics.median(own / other for own, other in turns)
            print(f"| {name} | {statistics.median(own for own, _ in turns):.3f} | {ratio:.2f} |")
        for server in servers:
            assert server.run("MATCH (p:Person) RETURN sum(p.seen)") == [[options.count * options.turns]]


if __name__ == "__main__":
    main()
