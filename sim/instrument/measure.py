#!/usr/bin/env python3
"""Measures the simulator on an instrumented copy of the stateful code (docs/internals/kill-table.md).

  guards       lists the conditions of which the seeds reach only one side, and fails for those without a reason
  hunt SAMPLE  draws mechanical mutants by that number, searches for each, and classifies them

Both begin with a baseline of seeds without a mutant, which must pass. It is kept until the programs change.
"""

import argparse
import hashlib
import itertools
import math
import os
import pickle
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import reduce
from operator import or_
from pathlib import Path

from program import AREAS, FAST, OUT, WHOLE, Run, Simulator, Site, build, instrument

REASONS = Path("sim/corpus/guards.tsv")
GUARDED_AREAS = ("consensus", "log", "host", "transactions", "history")
UNEXPLAINED = "unexplained"
# Other seeds miss other rare sides.
UNEXPLAINED_MAX = 20
# The seeds of the baseline, by the workloads of sim/src/cli/mutants/workloads.rs.
WORKLOADS = {
    "registers": 2000,
    "graph": 100,
    "upgrades": 200,
    "embedded": 1000,
    "hosts": 1000,
    "services": 1000,
    "applications": 500,
    "log": 9000,
    "transactions": 2500,
    "cypher": 1000,
    "pairs": 500,
    "databases": 1200,
    "madsim-transactions": 550,
    "madsim-one-node": 150,
    "madsim-upgrade": 50,
    "madsim-operations": 200,
    "madsim-databases": 40,
    "madsim-repartitioning": 10,
}
MUTATIONS = {"n": "negated", "t": "always true", "f": "always false", "boundary": "off by one", "one": "0 for 1", "statement": "dropped"}
NOT_REACHED, SAME_RUN, OTHER_RUN, OTHER_RESULTS, KILLED, PANICKED = CLASSES = (
    "not reached",
    "same run",
    "other run",
    "other results",
    "killed",
    "panicked",
)
JOBS = len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1

Baseline = dict[str, list[Run]]
FAILED: list[Run] = []


def run_seeds(workload: str, seeds: range) -> list[Run]:
    runs: list[Run] = []
    while len(runs) < len(seeds):
        with Simulator() as simulator:
            for seed in seeds[len(runs) :]:
                runs.append(simulator.run(workload, seed))
                # The process may have ended.
                if runs[-1].failure:
                    break
    return runs


def report_failure(run: Run) -> None:
    """A failure without a mutant does not end a long measurement, but it fails the command."""
    if run.failure:
        FAILED.append(run)
        print(f"seed {run.seed} of {run.workload} fails without a mutant: {': '.join(run.failure)}", file=sys.stderr)


def baseline(first_seed: int, scale: float) -> Baseline:
    runs: Baseline = {}
    for workload, count in WORKLOADS.items():
        program, end = WHOLE if workload.startswith("madsim") else FAST, first_seed + max(1, round(count * scale))
        cache, key = OUT / f"{workload}.baseline", (program.stat().st_mtime_ns, first_seed, end)
        if not cache.exists() or pickle.loads(cache.read_bytes())[0] != key:
            print(f"baseline: seeds {first_seed}..{end} of {workload}", file=sys.stderr)
            with ThreadPoolExecutor(JOBS) as pool:
                parts = pool.map(run_seeds, [workload] * JOBS, [range(first_seed + job, end, JOBS) for job in range(JOBS)])
                cache.write_bytes(pickle.dumps((key, sorted(itertools.chain(*parts), key=lambda run: run.seed))))
        runs[workload] = pickle.loads(cache.read_bytes())[1]
        for run in runs[workload]:
            report_failure(run)
    every = list(itertools.chain(*runs.values()))
    searches, undecided = sum(run.searches for run in every), sum(run.undecided for run in every)
    print(f"{len(FAILED)} of {len(every)} seeds fail, and {undecided} of their {searches} searches for a linearization stay undecided\n")
    return runs


def guards(sites: list[Site], runs: Baseline) -> int:
    reached = reduce(or_, (run.sides for run in itertools.chain(*runs.values())))
    counts: Counter[tuple[str, str]] = Counter()
    rows = (line.split("\t") for line in REASONS.read_text().splitlines() if not line.startswith("#"))
    reasons = {(file, function): (kind, reason) for file, functions, kind, reason in rows for function in functions.split()}
    kinds: Counter[str] = Counter()
    with (OUT / "guards.tsv").open("w") as report:
        for site in (site for site in sites if site.kind == "condition"):
            verdict = ["never reached", "never true", "never false", "both sides"][reached >> 2 * site.number & 3]
            counts[site.area, verdict] += 1
            if verdict != "both sides":
                kind, reason = reasons.get((site.file, site.function), (UNEXPLAINED, ""))
                kinds[kind] += site.area in GUARDED_AREAS
                print(f"{site.area}\t{site.file}:{site.line}\t{site.function}\t{verdict}\t{site.text[:160]}\t{kind}\t{reason}", file=report)
    print("| code | conditions | both sides | one side | never reached |\n|---|--:|--:|--:|--:|")
    for area in AREAS:
        row = [counts[area, "both sides"], counts[area, "never true"] + counts[area, "never false"], counts[area, "never reached"]]
        print(f"| {area} | {sum(row)} | {' | '.join(map(str, row))} |")
    print(f"\n| why a side is missing in {', '.join(GUARDED_AREAS)} | conditions |\n|---|--:|")
    for kind, conditions in kinds.most_common():
        print(f"| {kind} | {conditions} |")
    print(f"the conditions that lack a side are in {OUT}/guards.tsv", file=sys.stderr)
    if kinds[UNEXPLAINED] > UNEXPLAINED_MAX:
        print(f"{kinds[UNEXPLAINED]} have no reason; next: reach them, or explain them in {REASONS}", file=sys.stderr)
        return 1
    return 0


@dataclass(frozen=True)
class Mutant:
    site: Site
    letter: str

    @property
    def change(self) -> str:
        return MUTATIONS[self.site.kind if self.letter == "m" else self.letter]

    @property
    def key(self) -> str:
        """Unlike the site's number, it survives edits elsewhere."""
        site = self.site
        return hashlib.sha256(f"{site.file} {site.function} {site.text} {site.occurrence} {self.change}".encode()).hexdigest()[:10]

    @property
    def sides(self) -> int:
        """The sides of its site at which it behaves differently."""
        return {"t": 1, "f": 2, "m": 2, "n": 3}[self.letter] << 2 * self.site.number

    def __str__(self) -> str:
        return f"{self.key}\t{self.site.file}:{self.site.line}\t{self.change}: {self.site.text[:160]}"


def sample(sites: list[Site], number: int, size: int) -> list[Mutant]:
    """Every site is equally likely, and then each of its mutations."""

    def rank(purpose: str, mutant: Mutant) -> bytes:
        return hashlib.sha256(f"{number} {purpose} {mutant.key}".encode()).digest()

    chosen = sorted(sites, key=lambda site: rank("site", Mutant(site, site.mutations[0])))[:size]
    mutants = [min((Mutant(site, letter) for letter in site.mutations), key=lambda mutant: rank("mutation", mutant)) for site in chosen]
    return sorted(mutants, key=lambda mutant: mutant.site.number)


class Lane:
    """A workload in one hunt. It runs the seeds of the baseline that reach the mutant, and then fresh ones."""

    def __init__(self, runs: list[Run], reaching: list[Run]) -> None:
        self.workload, self.controls = runs[0].workload, {run.seed: run for run in reaching}
        self.seeds: Iterator[int] = itertools.chain(self.controls, itertools.count(runs[-1].seed + 1))
        total = sum(run.cpu_seconds for run in runs)
        # Without the root, the fastest workload would take nearly all of the time.
        self.share = math.sqrt(len(reaching) / total)
        # With the cost of its next seed, so that slow workloads start late.
        self.cpu_seconds = total / len(runs)


def hunt_one(mutant: Mutant, runs: Baseline, cpu_seconds: int) -> tuple[str, str]:
    """Returns the mutant's class, and the evidence."""
    reaching = {name: [run for run in own if run.sides & mutant.sides and not run.failure] for name, own in runs.items()}
    lanes = [Lane(runs[name], own) for name, own in reaching.items() if own]
    if not lanes:
        return NOT_REACHED, ""
    spent, changes = 0.0, Counter[str]()
    with Simulator(f"S{mutant.site.number}{mutant.letter}", cpu_seconds + 10) as simulator:
        while spent < cpu_seconds:
            lane = min(lanes, key=lambda lane: lane.cpu_seconds / lane.share)
            run = simulator.run(lane.workload, seed := next(lane.seeds))
            lane.cpu_seconds += run.cpu_seconds
            spent += run.cpu_seconds
            if run.failure:
                if (alone := run_seeds(lane.workload, range(seed, seed + 1))[0]).failure:
                    report_failure(alone)
                    continue
                check = run.failure[0]
                return PANICKED if check == "assertion" else KILLED, f"{check} after {spent:.1f} s, seed {seed} of {lane.workload}"
            if control := lane.controls.get(seed):
                changes[OTHER_RESULTS if run.results != control.results else OTHER_RUN if run.trace != control.trace else SAME_RUN] += 1
    return max(changes, key=CLASSES.index), f"{dict(changes)} in {' '.join(lane.workload for lane in lanes)}"


def hunt(mutants: list[Mutant], runs: Baseline, cpu_seconds: int) -> int:
    counts: Counter[tuple[str, str]] = Counter()
    pool = ThreadPoolExecutor(JOBS)
    try:
        for mutant, (verdict, evidence) in zip(mutants, pool.map(lambda it: hunt_one(it, runs, cpu_seconds), mutants), strict=True):
            counts.update([(mutant.site.area, verdict), ("all", verdict)])
            print(f"{mutant}\t{verdict}\t{evidence}", flush=True)
    finally:
        pool.shutdown(cancel_futures=True)
    print(f"\n| code | {' | '.join(CLASSES)} |\n|---|{'--:|' * len(CLASSES)}")
    for area in [*AREAS, "all"]:
        print(f"| {area} | {' | '.join(str(counts[area, verdict]) for verdict in CLASSES)} |")
    unreached, _, other_runs, other_results, killed, panicked = (counts["all", verdict] for verdict in CLASSES)
    found = killed + panicked
    print(f"\nreached: {len(mutants) - unreached} of {len(mutants)}")
    print(f"found: {found} of the {found + other_results} that are found or change a result")
    print(f"found: {found} of the {found + other_results + other_runs} that change a run")
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=["guards", "hunt"])
    parser.add_argument("sample", type=int, nargs="?")
    parser.add_argument("--first-seed", type=int, default=0, help="of the baseline")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the baseline's seeds")
    parser.add_argument("--size", type=int, default=200, help="hunt: mutants in the sample")
    parser.add_argument("--cpu-seconds", type=int, default=60, help="hunt: for each mutant")
    parser.add_argument("--only", type=lambda text: text.split(","), help="hunt: these keys of the sample")
    options = parser.parse_args()
    if (options.sample is None) != (options.command == "guards"):
        parser.error("`hunt` takes the number of a sample, and `guards` takes none")
    os.chdir(Path(__file__).resolve().parents[2])
    sites = instrument()
    mutants = [it for it in sample(sites, options.sample or 0, options.size) if not options.only or it.key in options.only]
    if unknown := set(options.only or []) - {mutant.key for mutant in mutants}:
        parser.error(f"sample {options.sample} has no mutant {', '.join(sorted(unknown))}")
    build()
    runs = baseline(options.first_seed, options.scale)
    status = guards(sites, runs) if options.command == "guards" else hunt(mutants, runs, options.cpu_seconds)
    return 1 if FAILED else status


if __name__ == "__main__":
    try:
        sys.exit(main())
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: {error}")
