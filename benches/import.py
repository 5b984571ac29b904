#!/usr/bin/env python3
"""Imports the same nodes from CSV and from JSON lines, each time into three new nodes on loopback. Needs Linux.

Exits with 1 where CSV has less than 0.8 times the speed, or where the importer needs more than 1.25 times the memory that it
needs for a quarter of the rows; its buffers fill during the first hundred thousand, so a small run fails that.
Times are those of the whole command, reading and checking included.
"""

import argparse
import contextlib
import json
import re
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

SPEED_MIN = 0.8
GROWTH_MAX = 1.25


def write(path, rows):
    with open(path, "w") as file:
        if path.suffix == ".csv":
            print("id,name,age,score", file=file)
        for row in range(rows):
            cells = {"id": f"p{row}", "name": f"Person {row}", "age": row % 90, "score": row % 1000 + 0.5}
            if path.suffix == ".csv":
                print(*cells.values(), sep=",", file=file)
            else:
                print(json.dumps({"node": cells["id"], "properties": cells}), file=file)


@contextlib.contextmanager
def cluster(program, port):
    """Yields the flag that leads a command to it."""
    addresses = [f"127.0.0.1:{port + node}" for node in range(3)]
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        nodes = []
        for node, address in enumerate(addresses):
            line = [program, f"--node-id={node}", f"--address={address}", f"--peers={','.join(addresses)}",
                    f"--bolt-address=127.0.0.1:{port + 10 + node}"]
            process = subprocess.Popen(line, cwd=directory, env={}, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            nodes.append(stack.enter_context(process))
            stack.callback(process.kill)
        endpoints = f"--endpoints={','.join(addresses)}"
        # A statement waits for every partition, and for the latest feature level.
        statement = [program, "query", endpoints, "MATCH (n) RETURN count(n)"]
        until = time.monotonic() + 60
        # Where other nodes have the ports, these end meanwhile, and nothing is imported into those.
        time.sleep(1)
        while (answer := subprocess.run(statement, capture_output=True, text=True)).returncode != 0:
            if time.monotonic() > until:
                sys.exit(answer.stderr)
            time.sleep(0.2)
        if any(node.poll() is not None for node in nodes):
            sys.exit("a node did not start: choose another --port")
        yield endpoints


def measure(args, path, rows):
    """Rows a second, and the importer's peak of resident MiB."""
    with cluster(args.program, args.port) as endpoints:
        began, peak = time.monotonic(), 0
        with subprocess.Popen([args.program, "import", endpoints, "--output=json", path], stdout=subprocess.PIPE) as importer:
            while importer.poll() is None:
                # Not from rusage, whose peak begins at the size of this script.
                if found := re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{importer.pid}/status").read_text()):
                    peak = int(found[1]) / 1024
                time.sleep(0.01)
            rate = rows / (time.monotonic() - began)
            if importer.returncode != 0 or json.load(importer.stdout)["created"] != rows:
                sys.exit(f"{path.name} was not imported completely")
    print(f"{path.name:12} {rows:10,} rows {rate:9,.0f} a second {peak:7.1f} MiB", flush=True)
    return rate, peak


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=lambda path: Path(path).resolve())
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--port", type=int, default=21300)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        quarter, table, lines = (Path(directory, name) for name in ["quarter.csv", "all.csv", "all.jsonl"])
        for path, rows in [(quarter, args.rows // 4), (table, args.rows), (lines, args.rows)]:
            write(path, rows)
        _, small = measure(args, quarter, args.rows // 4)
        rounds = [(measure(args, table, args.rows), measure(args, lines, args.rows)) for _ in range(args.rounds)]
    speed = statistics.median(of_table / of_lines for (of_table, _), (of_lines, _) in rounds)
    growth = statistics.median(peak for (_, peak), _ in rounds) / small
    print(f"CSV: {speed:.2f} times the speed of JSON lines; {growth:.2f} times the memory for 4 times the rows")
    return 0 if speed >= SPEED_MIN and growth <= GROWTH_MAX else 1


if __name__ == "__main__":
    sys.exit(main())
