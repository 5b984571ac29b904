"""Speed and processor time of single operations: one program beside another, three nodes each, in interleaved pairs of runs."""

import argparse
import json
import os
import statistics
import subprocess
import time

from servers import running


def cost(program, client, port, seconds, op):
    """Microseconds of all nodes for one operation of a new cluster, and operations a second.

    Reads include the creation of the nodes that they read.
    """
    addresses = [f"127.0.0.1:{port + node}" for node in range(3)]
    node = lambda own: [program, f"--node-id=n{own[-5:]}", f"--address={own}", "--peers=" + ",".join(set(addresses) - {own})]
    with running(map(node, addresses)) as processes:
        ask = lambda *line: subprocess.run([client, *line, "--endpoints", addresses[0], "--output=json"], capture_output=True)
        # Linux names the clock of a process like this; see clock_getcpuclockid(3).
        used = lambda: sum(time.clock_gettime((~process.pid << 3) | 2) for process in processes)
        # Until leaders are elected and the feature level has risen.
        ask("bench", "--clients=1", "--seconds=2").check_returncode()
        before = used()
        measured = ask("bench", "--clients=64", f"--seconds={seconds}", f"--op={op}")
        measured.check_returncode()
        rate = json.loads(measured.stdout)["ops_per_s"]
        return (used() - before) * 1e6 / (rate * seconds), rate


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("earlier", type=os.path.abspath)
parser.add_argument("program", type=os.path.abspath)
parser.add_argument("--pairs", type=int, default=20)
parser.add_argument("--seconds", type=int, default=3)
parser.add_argument("--op", choices=["put", "get"], default="put")
parser.add_argument("--port", type=int, default=22400)
options = parser.parse_args()
ratios = []
for pair in range(options.pairs):
    order = [options.earlier, options.program][:: 1 if pair % 2 else -1]
    costs = {program: cost(program, options.earlier, options.port, options.seconds, options.op) for program in order}
    earlier, now = costs[options.earlier], costs[options.program]
    ratios.append([own / other for own, other in zip(now, earlier)])
    print("{:.1f} µs and {:,.0f} a second, now {:.1f} and {:,.0f}".format(*earlier, *now), flush=True)
for name, own in zip(["processor time", "operations a second"], zip(*ratios)):
    print("{}: quartile {:.3f}, median {:.3f}, quartile {:.3f}".format(name, *statistics.quantiles(own)))
