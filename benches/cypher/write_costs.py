"""What one write causes on three nodes together, as Linux counts it (`man 5 proc`), and the memory that a node takes for it."""

import argparse
import collections
import json
import os
import subprocess
from pathlib import Path

from servers import kotoba


def fields(*files):
    return dict(line.split(":", 1) for file in files for line in file.read_text().splitlines())


def counted(processes):
    """For each name of a thread: microseconds, waits, and calls that write to a socket or a file."""
    sums = collections.defaultdict(lambda: [0, 0, 0])
    for process in processes:
        for thread in Path(f"/proc/{process.pid}/task").iterdir():
            told = fields(thread / "status", thread / "io")
            own = sums["tasks" if thread.name == str(process.pid) else told["Name"].strip()]
            own[0] += int((thread / "schedstat").read_text().split()[0]) / 1000
            own[1] += int(told["voluntary_ctxt_switches"])
            own[2] += int(told["syscw"])
    return sums


def measure(options, partitions):
    with kotoba(options.program, 3, options.port, [f"--partitions={partitions}"]) as server:
        line = [options.program, "bench", f"--endpoints=127.0.0.1:{options.port + 1}", "--output=json", f"--mode={options.mode}"]
        line += [f"--clients={options.clients}", f"--value-bytes={options.value_bytes}"]
        bench = lambda seconds: json.loads(subprocess.run([*line, f"--seconds={seconds}"], stdout=subprocess.PIPE, check=True).stdout)
        # Until every partition is awake.
        bench(2)
        before = counted(server.processes)
        measured = bench(options.seconds)
        after, writes = counted(server.processes), measured["ops_per_s"] * options.seconds
        peak = max(int(fields(Path(f"/proc/{process.pid}/status"))["VmHWM"].split()[0]) for process in server.processes)
    costs = {name: [(now - then) / writes for now, then in zip(after[name], before[name])] for name in after}
    costs["all"] = [sum(column) for column in zip(*costs.values())]
    print(f"\n{partitions} partitions: {measured['ops_per_s']:,.0f} writes a second, {measured['errors']} errors, {peak >> 10} MiB at most")
    print("| thread | processor µs | wake-ups | calls that write |\n|---|--:|--:|--:|")
    for name, (used, waits, calls) in costs.items():
        if used >= 0.5:
            print(f"| {name} | {used:.0f} | {waits:.2f} | {calls:.2f} |", flush=True)


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("program", type=os.path.abspath)
parser.add_argument("--partitions", type=int, nargs="+", default=[64], help="a cluster for each")
parser.add_argument("--clients", type=int, default=64)
parser.add_argument("--mode", choices=["unary", "stream"], default="unary")
parser.add_argument("--value-bytes", type=int, default=256)
parser.add_argument("--seconds", type=int, default=15)
parser.add_argument("--port", type=int, default=22400)
options = parser.parse_args()
for partitions in options.partitions:
    measure(options, partitions)
