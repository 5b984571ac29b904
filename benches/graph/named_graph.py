#!/usr/bin/env python3
"""Memory of a named graph without properties, with ten relationships for each node, in a running node. Linux only.

The growth of the resident memory is averaged over several graphs, so that the temporary buffers of one projection count little.
"""

import argparse
import random
import subprocess
import tempfile
import time
from pathlib import Path

from engines import Ours

GRAPHS = 4


def resident_bytes(node: Ours) -> int:
    return int(Path(f"/proc/{node.processes[0].pid}/status").read_text().split("RssAnon:")[1].split()[0]) << 10


def load(node: Ours, size: int) -> None:
    draw = random.Random(1).randrange
    with open(node.directory / "edges.txt", "w") as file:
        file.writelines(f"{edge // 10} {draw(size // 10)}\n" for edge in range(size))
    own = ["--node-id=n0", f"--address={node.addresses[0]}", "--data-dir=n0"]
    for command in ["import", "edges.txt", "--to-backup=backup"], ["restore", "backup", *own]:
        subprocess.run([node.program, *command], cwd=node.directory, check=True)


def measure(node: Ours) -> None:
    while "in the projection" not in str(node.connection.session.run("PROFILE MATCH (n) RETURN count(n)").consume().profile):
        time.sleep(1)
    resident = []
    for graph in range(1 + GRAPHS):
        node.run("CALL gds.graph.project($name, '*', '*')", {"name": f"g{graph}"})
        time.sleep(2)
        resident.append(resident_bytes(node))
    [[counted, relationships]] = node.run("CALL gds.graph.list('g0') YIELD sizeInBytes, relationshipCount")
    growth = (resident[-1] - resident[0]) / GRAPHS
    print(f"{relationships:,} relationships: {counted / relationships:.1f} bytes each by sizeInBytes, {growth / relationships:.1f} resident")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--size", type=int, default=1_000_000, help="relationships")
    parser.add_argument("--port", type=int, default=31300, help="the first of two ports")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        node = Ours(Path(directory), options.port, program=options.program)
        load(node, options.size)
        with node:
            measure(node)


if __name__ == "__main__":
    main()
