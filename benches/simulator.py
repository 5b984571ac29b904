#!/usr/bin/env python3
"""Speed of the simulator and of two fuzz targets, in this checkout and in a baseline. Each pair of runs takes turns on one core.

  seeds  whole-program seeds with transactions per CPU minute
  bugs   CPU seconds to find each recorded bug of the whole program from fresh seeds, and their median
  fuzz   inputs per CPU second of raft_step and wal_recover, and the coverage that they reach
"""

import argparse
import json
import os
import re
import resource
import statistics
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
ENGINE = "target/madsim-mutants/release/kotoba-sim-madsim"
WORKLOADS = {
    "madsim-operations": [],
    "madsim-transactions": ["--transactions"],
    "madsim-one-node": ["--transactions", "--one-node"],
    "madsim-upgrade": ["--transactions", "--upgrade"],
}
FUZZ_TARGETS = ["raft_step", "wal_recover"]
Outcome = dict[str, Any]


@dataclass(frozen=True)
class Side:
    """A checkout. It builds and runs its programs by its own commands and settings."""

    directory: Path

    def build_engine(self) -> None:
        command = "cargo run --release --locked -p kotoba-sim -- run --engine madsim --mutant B03 --seeds 0"
        # The seed may find the bug.
        subprocess.run(command.split(), cwd=self.directory, stdout=subprocess.DEVNULL, check=False)

    def simulate(self, seed: int, options: list[str], timeout: float | None = None) -> Outcome:
        command = [str(self.directory / ENGINE), str(seed), *options]
        output = subprocess.run(command, capture_output=True, text=True, timeout=timeout, check=False).stdout
        outcome: Outcome = json.loads(output.splitlines()[-1])
        return outcome

    def recorded_bugs(self) -> dict[str, list[str]]:
        rows = map(str.split, (self.directory / "sim/corpus/mutants.txt").read_text().splitlines())
        return {row[0]: WORKLOADS[row[2]] for row in rows if len(row) > 2 and row[2] in WORKLOADS}

    def hunt(self, bug: str, first_seed: int, limit: float) -> float:
        """CPU seconds until a seed fails with the bug, or infinity beyond the limit."""
        spent: float = 0.0
        options = ["--mutant", bug, *self.recorded_bugs()[bug]]
        for seed in count(first_seed):
            try:
                outcome = self.simulate(seed, options, timeout=1.5 * (limit - spent) + 1)
            except subprocess.TimeoutExpired:
                break
            spent += float(outcome["cpu_seconds"])
            if spent > limit:
                break
            if outcome["failure"]:
                return spent
        return float("inf")

    def fuzz(self, target: str, seconds: int) -> tuple[float, int]:
        """Inputs per CPU second from the checked-in seeds, and the covered edges."""
        trial = subprocess.run(["fuzz/run", target, "1"], cwd=self.directory, capture_output=True, text=True, check=True).stderr
        program, *arguments = re.findall(r"Running `(.*)`", trial)[-1].split()
        flags = [argument for argument in arguments if argument.startswith("-")]
        with tempfile.TemporaryDirectory() as corpus:
            command, before = [program, *flags, f"-max_total_time={seconds}", corpus, f"fuzz/seeds/{target}"], children_cpu_seconds()
            output = subprocess.run(command, cwd=self.directory, capture_output=True, text=True, check=True).stderr
            spent = children_cpu_seconds() - before
        inputs, edges = re.findall(r"#(\d+)\s+DONE\s+cov: (\d+)", output)[-1]
        return int(inputs) / spent, int(edges)


def children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def row(name: str, baseline: float, own: float) -> None:
    print(f"| {name} | {baseline:.4g} | {own:.4g} | {own / baseline:.2f} |", flush=True)


def seeds(sides: list[Side], options: argparse.Namespace) -> None:
    outcomes: list[list[Outcome]] = [[], []]
    spent = [0.0, 0.0]
    while min(spent) < options.seconds:
        at = spent.index(min(spent))
        outcomes[at].append(sides[at].simulate(options.first_seed + len(outcomes[at]), ["--transactions"]))
        spent[at] += outcomes[at][-1]["cpu_seconds"]
    row("seeds per CPU minute", *(60 * len(own) / seconds for own, seconds in zip(outcomes, spent, strict=True)))
    commits = statistics.mean(outcome["situations"].get("commits", 0) for outcome in outcomes[1])
    faults = statistics.mean(sum(outcome["faults"].values()) for outcome in outcomes[1])
    print(f"{len(outcomes[0])} and {len(outcomes[1])} seeds; ours have {commits:.1f} commits and {faults:.1f} faults", file=sys.stderr)


def bugs(sides: list[Side], options: argparse.Namespace) -> None:
    times = []
    for bug in sorted(sides[0].recorded_bugs().keys() & sides[1].recorded_bugs().keys()):
        times.append([side.hunt(bug, options.first_seed, options.limit) for side in sides])
        print(f"{bug}: {times[-1][0]:.1f} and {times[-1][1]:.1f} s", file=sys.stderr, flush=True)
    row(f"CPU seconds to find a bug, median of {len(times)}", *map(statistics.median, zip(*times, strict=True)))


def fuzz(sides: list[Side], options: argparse.Namespace) -> None:
    for target in FUZZ_TARGETS:
        rates, edges = zip(*(side.fuzz(target, options.seconds) for side in sides), strict=True)
        row(f"inputs per CPU second of `{target}`", *rates)
        row("its covered edges", *edges)


def main() -> None:
    parts = {"seeds": seeds, "bugs": bugs, "fuzz": fuzz}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("baseline", type=Path, help="a checkout, such as one of release 4e3137c6")
    parser.add_argument("parts", nargs="+", choices=parts)
    parser.add_argument("--seconds", type=int, default=60, help="seeds and fuzz: for each side")
    parser.add_argument("--limit", type=float, default=60, help="bugs: CPU seconds for each; it must exceed the medians")
    parser.add_argument("--first-seed", type=int, default=95_000_000)
    parser.add_argument("--no-build", action="store_true", help=f"both sides have {ENGINE} already")
    options = parser.parse_args()
    for name in ("CARGO_TARGET_DIR", "CI", "RUSTFLAGS", "KOTOBA_SIM_ENGINE"):
        os.environ.pop(name, None)
    sides = [Side(options.baseline.resolve()), Side(ROOT)]
    if not options.no_build and {"seeds", "bugs"} & set(options.parts):
        for side in sides:
            side.build_engine()
    print("| | baseline | this version | ratio |\n|---|--:|--:|--:|")
    for part in options.parts:
        parts[part](sides, options)


if __name__ == "__main__":
    main()
