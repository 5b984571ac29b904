"""What an application sees of a sick node. Exits with 1 if a trial misses a required figure. README.md has the method."""

import argparse
import logging
import os
import signal
import statistics
import sys
import time
import traceback
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path

from application import DRIVERS, Load, application
from faults import FAULTS, Victim
from nodes import Cluster, run, running

SHARE_MIN, GAP_SECONDS_MAX, CPU_RATIO_MAX = 0.8, 6, 1.1
WARM_UP_SECONDS, BASELINE_SECONDS, RECOVERY_SECONDS = 3, 5, 5

Verdict = tuple[bool, str]


class Trial:
    def __init__(self, name: str, options: argparse.Namespace) -> None:
        self.name, self.options = name, options
        self.load = Load(options.driver, options.database, 0 if options.cold else Load.clients * options.nodes)

    def cluster(self, program: Path) -> AbstractContextManager[Cluster]:
        logs = self.options.logs and self.options.logs / self.name
        return running(program, self.options.nodes, logs, on_tmpfs=self.name == "full-disk")

    def fault(self) -> Verdict:
        with self.cluster(self.options.program) as cluster:
            leader = int(cluster.status()["leader"])
            first, second, *_ = (node for node in cluster.nodes if node != leader)
            victim = Victim(cluster, leader if self.options.victim == "leader" else second, first)
            load = replace(self.load, first_node=victim.node if self.options.connect_to_victim else first)
            with application(load) as history:
                time.sleep(WARM_UP_SECONDS + BASELINE_SECONDS)
                moved = "" if int(cluster.status()["leader"]) == leader else "; the meta leader had moved before the fault"
                start = time.monotonic()
                with FAULTS[self.name](victim):
                    time.sleep(self.options.seconds)
                    end = time.monotonic()
                cluster.await_ready(victim.node)
                time.sleep(RECOVERY_SECONDS)
                gap = history.longest_gap(start, time.monotonic())
        share = history.rate(end - (end - start) / 3, end) / history.rate(start - BASELINE_SECONDS, start)
        passed = share >= SHARE_MIN and gap <= GAP_SECONDS_MAX and history.is_clean(0 if self.name == "none" else load.clients)
        return passed, f"last third {share:.0%} of healthy calls, longest gap {gap:.1f} s; {history}{moved}"

    def restart_in_turn(self, cluster: Cluster, rounds: int, unknown_max: int) -> Verdict:
        # Short pauses make it likely that a stop meets a commit.
        with application(replace(self.load, pause_ms=10)) as history:
            start = time.monotonic()
            # The driver's first address goes last, when the driver has forgotten the others.
            for node in [*reversed(cluster.nodes)] * rounds:
                cluster.restart(node)
                time.sleep(1)
            time.sleep(RECOVERY_SECONDS)
            gap = history.longest_gap(start, time.monotonic())
        return gap <= GAP_SECONDS_MAX and history.is_clean(unknown_max), f"longest gap {gap:.1f} s; {history}"

    def restarts(self) -> Verdict:
        with self.cluster(self.options.program) as cluster:
            return self.restart_in_turn(cluster, self.options.rounds, unknown_max=0)

    def upgrade(self) -> Verdict:
        with self.cluster(self.options.baseline) as cluster:
            before = cluster.status()["feature_level"]
            cluster.install(self.options.program)
            # The earlier program may stop without draining.
            passed, seen = self.restart_in_turn(cluster, 1, unknown_max=self.load.clients * self.options.nodes)
            status = cluster.status()
        is_raised = all(node["feature_level"] == status["feature_level"] for node in status["nodes"])
        return passed and is_raised, f"feature level {before} to {status['feature_level']}, {seen}"

    def cpu_milliseconds(self, program: Path) -> dict[str, float]:
        def measure() -> float:
            time.sleep(WARM_UP_SECONDS)
            before = cluster.cpu_seconds()
            time.sleep(self.options.seconds)
            return 1000 * (cluster.cpu_seconds() - before) / float(self.options.seconds)

        with self.cluster(program) as cluster:
            idle = measure()
            with application(self.load) as history:
                loaded, end = measure(), time.monotonic()
        return {"idle second": idle, "call": loaded / history.rate(end - self.options.seconds, end)}

    def cpu(self) -> Verdict:
        # This order cancels a steady drift of the machine.
        order = [self.options.baseline, self.options.program, self.options.program, self.options.baseline]
        runs = [self.cpu_milliseconds(program) for program in order]
        passed, seen = True, []
        for unit in runs[0]:
            old, new = (statistics.mean(each[unit] for each in pair) for pair in (runs[::3], runs[1:3]))
            passed &= new <= CPU_RATIO_MAX * old
            seen.append(f"{new:.2f} ms per {unit} against {old:.2f}, ratio {new / old:.2f}")
        return passed, "; ".join(seen)

    def overload(self) -> Verdict:
        with self.cluster(self.options.program) as cluster:
            replicas = cluster.replicas()
            with application(replace(self.load, clients=64, pause_ms=0)) as history:
                time.sleep(self.options.seconds)
            passed, seen = no_false_alarms(cluster, replicas)
        return passed and history.is_clean(), f"{seen}; {history}"

    def large_import(self) -> Verdict:
        with self.cluster(self.options.program) as cluster:
            replicas, path = cluster.replicas(), cluster.home / "people.csv"
            with path.open("w") as file:
                file.write("id,name,age\n")
                file.writelines(f"p{row},Person {row},{row % 90}\n" for row in range(self.options.rows))
            cluster.command("import", "--label=Person", path)
            return no_false_alarms(cluster, replicas)


def no_false_alarms(cluster: Cluster, replicas_before: set[tuple[str, int]]) -> Verdict:
    alarms = [int(cluster.counter(node, "kotoba_health_alarms_total")) for node in cluster.nodes]
    moved = len(cluster.replicas() ^ replicas_before)
    return not any(alarms) and not moved, f"alarms by node {alarms}, {moved} replicas added or removed"


TRIALS = dict.fromkeys(FAULTS, Trial.fault) | {
    "restarts": Trial.restarts,
    "upgrade": Trial.upgrade,
    "cpu": Trial.cpu,
    "overload": Trial.overload,
    "import": Trial.large_import,
}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="benches/availability/run", description=__doc__, allow_abbrev=False)
    parser.add_argument("program", type=Path)
    parser.add_argument("trials", nargs="*", default=[*FAULTS, "restarts"], help=f"{' '.join(TRIALS)} (default: up to restarts)")
    parser.add_argument("--nodes", type=int, choices=[3, 5], default=3)
    parser.add_argument("--victim", choices=["leader", "other"], default="leader", help="the meta group's leader, or another node")
    parser.add_argument("--driver", choices=DRIVERS, default="python")
    parser.add_argument("--database", default="neo4j", help="the name that the application gives; empty for none")
    parser.add_argument("--connect-to-victim", action="store_true", help="the driver's first address is the victim's")
    parser.add_argument("--cold", action="store_true", help="do not fill the driver's connection pool first")
    parser.add_argument("--seconds", type=float, default=60, help="of a fault, the overload or a CPU measurement")
    parser.add_argument("--rounds", type=int, default=10, help="rolling restarts")
    parser.add_argument("--rows", type=int, default=1_000_000, help="of the import")
    parser.add_argument("--baseline", type=Path, help="the earlier program, for upgrade and cpu")
    parser.add_argument("--logs", type=Path, help="a directory in which to keep the nodes' logs")
    options = parser.parse_intermixed_args()
    if unknown := set(options.trials) - set(TRIALS):
        parser.error(f"no such trial: {' '.join(unknown)}; see --help")
    if {"upgrade", "cpu"} & set(options.trials) and not options.baseline:
        parser.error("upgrade and cpu need --baseline")
    host = os.environ.get("HOST_NAMESPACES")
    if not host or any(os.readlink(f"/proc/self/ns/{kind}") in host for kind in ("net", "mnt")):
        parser.error("start it through `run`: it changes the packet filter and the mounts of its namespaces")
    return options


def main() -> int:
    options, failed = parse_options(), []
    # Nodes are ended after SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    run("ip", "link", "set", "lo", "up")
    for name in options.trials:
        try:
            passed, seen = TRIALS[name](Trial(name, options))
        except Exception:
            passed, seen = False, traceback.format_exc()
        print(f"{'ok  ' if passed else 'FAIL'} {name}: {seen}", flush=True)
        if not passed:
            failed.append(name)
    print(f"{options.nodes} nodes, {options.driver}, victim {options.victim}; failed: {' '.join(failed) or 'none'}")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
