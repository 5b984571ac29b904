#!/usr/bin/env python3
"""Loads one graph into one node in two ways, and measures the CPU time of all processes. Needs Linux.

Offline: `import --to-backup`, `restore`, and the node from its start. Online: the node and `import`.
Each node runs until it is idle, so that compactions count.
"""

import argparse
import contextlib
import json
import os
import re
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# Longer than a store waits before it compacts without need.
IDLE_SECONDS = 5
IDLE_CPU_SECONDS = 0.15


@dataclass(frozen=True)
class Setup:
    graph: Path
    entities: int
    port: int

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    def node_flags(self, directory: str) -> list[str]:
        return ["--node-id=n", f"--address={self.address}", f"--bolt-address=127.0.0.1:{self.port + 1}",
                f"--data-dir={directory}/data"]


def children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def running_cpu(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def run(name: str, line: list[str], created: int | None = None) -> float:
    """Runs a command to its end, and returns its CPU seconds."""
    before, peak = children_cpu(), 0.0
    with tempfile.TemporaryFile("w+") as messages:
        with subprocess.Popen([*line, "--output=json"], env={}, stdout=subprocess.PIPE, stderr=messages) as process:
            while process.poll() is None:
                # Not from rusage, whose peak begins at the size of this script.
                if found := re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                    peak = int(found[1]) / 1024
                time.sleep(0.02)
            report = process.communicate()[0]
        if process.returncode != 0 or json.loads(report).get("created") != created:
            messages.seek(0)
            sys.exit(f"{name} failed: {report!r} {messages.read()}")
    seconds = children_cpu() - before
    print(f"  {name:20} {seconds:6.1f} s {peak:6.0f} MiB", flush=True)
    return seconds


@contextlib.contextmanager
def node(program: str, flags: list[str]) -> Iterator[int]:
    """Yields the process id of a node that serves."""
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen([program, *flags], env={}, stderr=log) as process:
        try:
            until = time.monotonic() + 60
            while not re.search(r"^ready ", said := Path(log.name).read_text(), re.MULTILINE):
                if process.poll() is not None or time.monotonic() > until:
                    sys.exit(f"a node did not start: {said}")
                time.sleep(0.1)
            yield process.pid
        finally:
            process.kill()


def until_idle(name: str, pid: int) -> float:
    """The CPU seconds of a node, once it has no more to do."""
    before, seconds = -1.0, running_cpu(pid)
    while seconds - before > IDLE_CPU_SECONDS:
        time.sleep(IDLE_SECONDS)
        before, seconds = seconds, running_cpu(pid)
    print(f"  {name:20} {seconds:6.1f} s", flush=True)
    return seconds


def online(program: str, setup: Setup) -> float:
    with tempfile.TemporaryDirectory() as directory, node(program, setup.node_flags(directory)) as pid:
        line = [program, "import", str(setup.graph), f"--endpoints={setup.address}"]
        return run("online: import", line, setup.entities) + until_idle("online: node", pid)


def offline(program: str, setup: Setup) -> float:
    with tempfile.TemporaryDirectory() as directory:
        backup, flags = f"{directory}/backup", setup.node_flags(directory)
        seconds = run("import --to-backup", [program, "import", str(setup.graph), "--to-backup", backup], setup.entities)
        seconds += run("restore", [program, "restore", backup, *flags])
        with node(program, flags) as pid:
            seconds += until_idle("node", pid)
            exported = subprocess.run([program, "export", f"--endpoints={setup.address}"], env={}, capture_output=True,
                                      check=True)
            if exported.stdout.count(b"\n") != setup.entities:
                sys.exit("the restored node lacks a part of the graph")
        return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--nodes", type=int, default=100_000)
    parser.add_argument("--edges", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--port", type=int, default=21320, help="the first of two ports")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        setup = Setup(Path(directory, "graph.jsonl"), args.nodes + args.edges, args.port)
        with setup.graph.open("w") as graph:
            line = [args.program, "generate", f"--nodes={args.nodes}", f"--edges={args.edges}", "--value-bytes=32"]
            subprocess.run(line, stdout=graph, check=True)
        rounds = [(offline(args.program, setup), online(args.program, setup)) for _ in range(args.rounds)]
    medians = [statistics.median(way) for way in zip(*rounds, strict=True)]
    print("median CPU seconds: offline {:.1f}, online {:.1f}".format(*medians))


if __name__ == "__main__":
    main()
