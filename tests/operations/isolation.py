"""Has adya, an independent implementation of Elle, check three nodes for strict serializability while they are killed and paused."""

import collections
import contextlib
import json
import random
import shlex
import signal
import subprocess
import sys
from pathlib import Path

from nodes import Nodes, arguments, until

COMMITS_MIN = 500
VALID, ANOMALIES = 0, 1  # adya's exit statuses


def disturb(nodes, processes):
    """Kills one node, kills all three, or pauses one."""
    fault = random.choice(["kill", "kill", "kill all", "pause"])
    victims = range(3) if fault == "kill all" else [random.randrange(3)]
    for node in victims:
        processes[node].send_signal(signal.SIGSTOP if fault == "pause" else signal.SIGKILL)
    yield fault
    for node in victims:
        if fault == "pause":
            processes[node].send_signal(signal.SIGCONT)
        else:
            processes[node].wait()
            processes[node] = nodes.spawn(processes[node].args, f"n{node}")
    yield "none"


def judge(options, mode, database, seconds, has_faults):
    """Returns adya's exit status, its report, and how many transactions ended in each way."""
    with Nodes(options) as nodes:
        processes = nodes.start("--partitions=4")
        subprocess.run(nodes.command("query", f"CREATE DATABASE {database} IF NOT EXISTS"), check=True, stdout=subprocess.DEVNULL)
        addresses = [f"127.0.0.1:{nodes.port + 5 + node}" for node in range(3)]
        client = shlex.join([sys.executable, str(Path(__file__).with_name("isolation_client.py")), mode, database, *addresses])
        history, report = nodes.directory / "history.jsonl", nodes.directory / "report.txt"
        adya = nodes.spawn(["adya", "run", "exec", f"--url=exec {client}", "--consistency-models=strict-serializable", "--processes=6",
                            "--txns=1000000", f"--time-limit={seconds}", f"--seed={random.getrandbits(32)}", f"--out={history}"],
                           stdout=nodes.enter_context(report.open("w")))
        counts = collections.Counter()
        while has_faults and adya.poll() is None:
            for fault in disturb(nodes, processes):
                counts[fault] += fault != "none"
                with contextlib.suppress(subprocess.TimeoutExpired):
                    adya.wait(random.uniform(0.2, 3))
            until("the cluster serves", lambda: nodes.status().get("serving"))
        adya.wait()
        counts.update(json.loads(line)["type"] for line in history.read_text().splitlines())
        print(f"{mode} in {database}: exit status {adya.returncode}, {dict(+counts)}", flush=True)
        assert not nodes.logged("panicked")
        return adya.returncode, report.read_text(), counts


def main():
    parser = arguments(__doc__)
    parser.add_argument("--seconds", type=int, default=90, help="for each database")
    options = parser.parse_args()
    # The controls show that the judge notices a lack of atomicity, and a lack of real-time order.
    for mode in ["no-transactions", "eventual-reads"]:
        status, report, _ = judge(options, mode, "neo4j", 10, has_faults=False)
        assert status == ANOMALIES, report
    # A further database has one partition, and so commits in one phase.
    for database in ["neo4j", "tenant"]:
        status, report, counts = judge(options, "strict", database, options.seconds, has_faults=True)
        assert status == VALID, report
        assert counts["ok"] >= COMMITS_MIN and counts["kill"] + counts["kill all"] > 0, counts


if __name__ == "__main__":
    main()
