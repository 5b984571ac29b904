"""What one write causes on three nodes together, as Linux (`man 5 proc`) and the nodes count it, and the memory that a node takes."""

import argparse
import collections
import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

from servers import kotoba

ALLOCATING = ["mi_malloc_aligned", "mi_zalloc_aligned", "mi_realloc_aligned"]
# The first that is found in a function's line of `perf report` counts. What is inlined counts for its caller.
OWNERS = {
    "kernel": r"\[k\]",
    "our code": r"kotoba_db_cluster::",
    "gRPC, HTTP/2, protobuf, tokio": r"\b(h2|hyper|http|tonic|tower|axum|prost|tokio|mio|slab|kotoba_db_cluster_proto)\w*::",
    "hashes and tables": r"blake3|crc32|xxhash|lz4|quick_cache",
    "allocating and copying": r" _?mi_|__rust_|memmove|memcpy|memset|bytes::",
    "other libraries": r"",
}


def fields(*files):
    return dict(line.split(":", 1) for file in files for line in file.read_text().splitlines())


def threads(processes):
    """The directory of each thread, with its name and what it tells."""
    for process in processes:
        for thread in Path(f"/proc/{process.pid}/task").iterdir():
            told = fields(thread / "status", thread / "io")
            yield thread, "tasks" if thread.name == str(process.pid) else told["Name"].strip(), told


def counted(processes):
    """For each column and name of a thread."""
    sums = collections.Counter()
    for thread, name, told in threads(processes):
        sums["processor µs", name] += int((thread / "schedstat").read_text().split()[0]) / 1000
        sums["wake-ups", name] += int(told["voluntary_ctxt_switches"])
        sums["calls that write", name] += int(told["syscw"])
    return sums


def received(port):
    """Messages and frames that the nodes have got from each other."""
    sums = collections.Counter()
    for node in range(3):
        with urllib.request.urlopen(f"http://127.0.0.1:{port + 2 * node + 1}/metrics") as page:
            for what, count in re.findall(r"^kotoba_peer_(\w+)_received_total (\d+)", page.read().decode(), re.MULTILINE):
                sums[what] += int(count)
    return sums


def traced(column, event, processes, bench):
    """Events of the kernel for each write, in a run of their own: to count them takes time."""
    with tempfile.NamedTemporaryFile("r") as report:
        pids = ",".join(str(process.pid) for process in processes)
        measured, writes = bench(["perf", "stat", "--per-thread", "-x;", "-o", report.name, "-e", event, "-p", pids, "--"])
        print(f"{column} counted at {measured['ops_per_s']:,.0f} writes a second", file=sys.stderr)
        names = {thread.name: name for thread, name, _ in threads(processes)}
        sums = collections.Counter()
        for thread, count in re.findall(r"^.*-(\d+);(\d+);", report.read(), re.MULTILINE):
            sums[column, names.get(thread, "ended")] += int(count) / writes
    return sums


def shares(processes, bench):
    """Whose functions take the processor time, in per cent."""
    with tempfile.TemporaryDirectory() as directory:
        pids, samples = ",".join(str(process.pid) for process in processes), f"{directory}/samples"
        bench(["perf", "record", "--quiet", "-F", "1000", "-o", samples, "-p", pids, "--"])
        report = subprocess.check_output(["perf", "report", "--quiet", "--stdio", "-i", samples, "--fields=sample,sym"], text=True)
    sums = collections.Counter()
    for count, function in re.findall(r"^\s*(\d+)(.*)", report, re.MULTILINE):
        sums[next(owner for owner, pattern in OWNERS.items() if re.search(pattern, function))] += int(count)
    return {owner: 100 * count / sums.total() for owner, count in sums.most_common()}


@contextlib.contextmanager
def probed(program):
    """The events of `perf` for each column."""
    group = f"kotoba{os.getpid()}"
    probes = [f"--add={group}:{function}={function}" for function in ALLOCATING]
    subprocess.run(["perf", "probe", "--quiet", "-x", program, *probes], check=True)
    try:
        yield {"system calls": "raw_syscalls:sys_enter", "allocations": f"{group}:*"}
    finally:
        subprocess.run(["perf", "probe", "--quiet", f"--del={group}:*"], check=True)


def measure(options, partitions, events):
    line = [options.program, "bench", f"--endpoints=127.0.0.1:{options.port + 1}", "--output=json", f"--mode={options.mode}"]
    line += [f"--clients={options.clients}", f"--value-bytes={options.value_bytes}"]

    def bench(within=(), seconds=options.seconds):
        measured = json.loads(subprocess.run([*within, *line, f"--seconds={seconds}"], stdout=subprocess.PIPE, check=True).stdout)
        return measured, measured["ops_per_s"] * seconds

    with kotoba(options.program, 3, options.port, [f"--partitions={partitions}"]) as server:
        # Until every partition is awake.
        bench(seconds=2)
        heard, before = received(options.port), counted(server.processes)
        measured, writes = bench()
        costs = collections.Counter({key: count / writes for key, count in (counted(server.processes) - before).items()})
        heard = received(options.port) - heard
        peak = max(int(fields(Path(f"/proc/{process.pid}/status"))["VmHWM"].split()[0]) for process in server.processes)
        owners = shares(server.processes, bench) if options.perf else {}
        for column, event in events.items():
            costs += traced(column, event, server.processes, bench)
    columns, names = (list(dict.fromkeys(part)) for part in zip(*costs))
    rows = {name: [costs[column, name] for column in columns] for name in names}
    rows["all"] = [sum(column) for column in zip(*rows.values())]
    print(f"\n{partitions} partitions: {measured['ops_per_s']:,.0f} writes a second, {measured['errors']} errors, {peak >> 10} MiB at most")
    for what, count in heard.items():
        print(f"{what} between nodes: {count / writes:.2f}")
    for owner, share in owners.items():
        print(f"{owner}: {share:.0f} % of the processor time")
    print(f"| thread | {' | '.join(columns)} |\n|---|{'--:|' * len(columns)}")
    for name, row in rows.items():
        if max(row) >= 0.5:
            print(f"| {name} | {' | '.join(f'{count:.2f}' for count in row)} |", flush=True)


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("program", type=os.path.abspath)
parser.add_argument("--partitions", type=int, nargs="+", default=[64], help="a cluster for each")
parser.add_argument("--clients", type=int, default=64)
parser.add_argument("--mode", choices=["unary", "stream"], default="unary")
parser.add_argument("--value-bytes", type=int, default=256)
parser.add_argument("--seconds", type=int, default=15)
parser.add_argument("--port", type=int, default=22400)
parser.add_argument("--perf", action="store_true", help="count system calls and allocations too, and say whose code takes the time; needs perf, as root")
options = parser.parse_args()
with probed(options.program) if options.perf else contextlib.nullcontext({}) as events:
    for partitions in options.partitions:
        measure(options, partitions, events)
