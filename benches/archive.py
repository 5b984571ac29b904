#!/usr/bin/env python3
"""What continuous backup into a directory costs. Needs Linux and `pip install neo4j`.

writes: two clusters of three nodes commit 200 statements a second at once, one with an archive and an audit log.
memory: the peaks of a node that takes a full backup, and of a restore, at two sizes.
"""

import argparse
import contextlib
import json
import os
import re
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bulk_load import node, run, running_cpu
from neo4j import Driver, GraphDatabase

RATE, CLIENTS = 200, 8
WRITE = "CREATE (:Event {client: $client, number: $number, text: 'a text of no more than forty characters'})"


def start(stack: contextlib.ExitStack, program: str, port: int, flags: list[str]) -> tuple[list[int], Driver]:
    def one(number: int) -> int:
        own = [f"--node-id=n{port + number}", f"--address={addresses[number]}", f"--bolt-address=127.0.0.1:{port + 3 + number}"]
        return stack.enter_context(node(program, [*own, "--peers=" + ",".join(addresses), *(flag.format(number) for flag in flags)]))

    addresses = [f"127.0.0.1:{port + number}" for number in range(3)]
    with ThreadPoolExecutor(3) as pool:
        return list(pool.map(one, range(3))), stack.enter_context(GraphDatabase.driver(f"neo4j://127.0.0.1:{port + 3}"))


def write(driver: Driver, client: int, seconds: int) -> None:
    began = time.monotonic()
    with driver.session(database="neo4j") as session:
        for number in range(seconds * RATE // CLIENTS):
            time.sleep(max(0, began + (number * CLIENTS + client) / RATE - time.monotonic()))
            session.run(WRITE, client=client, number=number).consume()


def writes(options: argparse.Namespace) -> None:
    Path("archive").mkdir()
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(2 * CLIENTS) as pool:
        clusters = [start(stack, options.program, options.port, ["--archive=archive", "--audit-log=audit-{}"]), start(stack, options.program, options.port + 6, [])]
        for name in "warm-up", "round 1", "round 2", "round 3":
            before, began, ages = [sum(map(running_cpu, pids)) for pids, _ in clusters], time.monotonic(), [0.0]
            clients = [pool.submit(write, driver, client, options.seconds) for _, driver in clusters for client in range(CLIENTS)]
            while not all(client.done() for client in clients):
                # The time in a name is that of the segment's timestamp, rounded down.
                times = [int(path.stem.split("-")[2]) for path in Path("archive").glob("*/0/*.changes")]
                ages.append(time.time() - max(times, default=time.time()))
                time.sleep(0.1)
            for client in clients:
                client.result()
            spent = [sum(map(running_cpu, pids)) - earlier for (pids, _), earlier in zip(clusters, before, strict=True)]
            rate = RATE * options.seconds / (time.monotonic() - began)
            print(f"{name}: {rate:.0f} writes a second, age at most {max(ages):.1f} s, CPU {spent[0]:.1f} s / {spent[1]:.1f} s = {spent[0] / spent[1]:.2f}", flush=True)


def memory(options: argparse.Namespace) -> None:
    program, own = options.program, ["--node-id=n", f"--address=127.0.0.1:{options.port}", "--bolt-address=off"]
    for edges in options.edges, 10 * options.edges:
        print(f"{edges:,} relationships")
        with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
            with open("graph.jsonl", "w") as graph:
                subprocess.run([program, "generate", f"--nodes={edges // 10}", f"--edges={edges}", "--value-bytes=32"], stdout=graph, check=True)
            run("import --to-backup", [program, "import", "graph.jsonl", "--to-backup=backup"], edges + edges // 10)
            run("restore", [program, "restore", "backup", *own])
            Path("archive").mkdir()
            with node(program, [*own, "--archive=archive"]) as pid:
                while not any(Path("archive").glob("*/0/*.full")):
                    time.sleep(0.2)
                peak = int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) >> 10
                [listed] = json.loads(subprocess.check_output([program, "archive", "list", "archive", "--output=json"]))
                print(f"  {'full backup':20} {running_cpu(pid):6.1f} s {peak:6} MiB, {listed['bytes'] >> 20} MiB archived", flush=True)
            run("archive restore", [program, "archive", "restore", "archive", *own, "--data-dir=new"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("part", choices=["writes", "memory"])
    parser.add_argument("--seconds", type=int, default=30, help="of each round of writes")
    parser.add_argument("--edges", type=int, default=500_000, help="of the smaller graph")
    parser.add_argument("--port", type=int, default=21340, help="the first of twelve ports")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        {"writes": writes, "memory": memory}[options.part](options)


if __name__ == "__main__":
    main()
