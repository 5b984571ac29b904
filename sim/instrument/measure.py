#!/usr/bin/env python3
"""Measures the simulator on an instrumented copy of the consensus, log, host, transaction and history code (docs/internals/kill-table.md).

  guards        lists the conditions of which the seeds reach only one side, and fails for those without a reason
  sample SEED   lists 60 mechanical mutants, to be judged before any hunt
  hunt SEED     searches for each of them that is not in sim/corpus/harmless.tsv
"""

import argparse
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
OUT = Path("target/instrumented")
HARMLESS = Path("sim/corpus/harmless.tsv")
REASONS = Path("sim/corpus/guards.tsv")
SAMPLE_SIZE = 60
UNEXPLAINED = "unexplained"
# Other seeds miss other rare sides.
UNEXPLAINED_MAX = 20
MEMORY_BYTES_MAX = 4 << 30
# The simulator reports a panic in a step as a failed check, but one while it sets up a cluster ends it.
PANIC_STATUS = 101


@dataclass(frozen=True)
class Scope:
    area: str
    crate: str
    # Each stands for its file and its directory.
    modules: str
    # The options of `kotoba-sim mutants` that choose its workloads.
    hunt: str


WHOLE_PROGRAM = "--layer node --machine transactions"
SCOPES = [
    Scope("consensus", "engine/consensus", "raft multiraft", "--layer raft"),
    Scope("log", "engine/storage", "wal", "--layer log"),
    Scope("host", "engine/host", ".", "--layer host"),
    Scope("transactions", "database/txn", ".", "--layer transactions"),
    Scope("transactions", "database/graph", "changes conflict feed guard index mvcc read_set transaction validation watch", "--layer transactions"),
    Scope("transactions", "shell/node", "driver/fences driver/read_admission", WHOLE_PROGRAM),
    Scope("transactions", "shell/coordinator", "closed commit contention locks projection read read_only schema timestamp", WHOLE_PROGRAM),
    Scope("transactions", "database/isolation", ".", "--layer node"),
    Scope("history", "database/graph", "history", "--layer transactions"),
    Scope("history", "shell/coordinator", "history", WHOLE_PROGRAM),
]
# Tests, assertions, and what only the model checker uses.
EXCLUDED = ("tests", "invariants.rs", "abstraction.rs")
# The seeds of `guards`, with their options.
WORKLOADS = [
    (2000, "--machine registers"),
    (1000, "--machine embedded"),
    (1000, "--machine cypher"),
    (1000, "--machine hosts"),
    (1000, "--machine services"),
    (5000, "--machine log"),
    (50, "--machine graph"),
    (2000, "--machine transactions"),
    (400, "--engine madsim --machine transactions"),
    (50, "--engine madsim --machine transactions --one-node"),
    (50, "--engine madsim --machine transactions --upgrade"),
    (50, "--engine madsim"),
    (40, "--engine madsim --databases"),
    (10, "--engine madsim --databases --machine transactions"),
]
MUTATIONS = {"n": "negated", "t": "always true", "f": "always false", "boundary": "off by one", "one": "0 for 1", "statement": "dropped"}


@dataclass(frozen=True)
class Site:
    number: int
    file: str
    line: int
    function: str
    kind: str
    mutations: str
    text: str
    scope: Scope
    # Tells it from equal sites in the same function.
    occurrence: int


@dataclass(frozen=True)
class Mutant:
    site: Site
    letter: str

    @property
    def id(self) -> str:
        return f"S{self.site.number}{self.letter}"

    @property
    def change(self) -> str:
        return MUTATIONS[self.site.kind if self.letter == "m" else self.letter]

    @property
    def key(self) -> str:
        """Unlike the id, it survives edits elsewhere."""
        site = self.site
        return hashlib.sha256(f"{site.file} {site.function} {site.text} {site.occurrence} {self.change}".encode()).hexdigest()[:10]

    def __str__(self) -> str:
        return f"{self.key}\t{self.id}\t{self.site.file}:{self.site.line}\t{self.change}: {self.site.text[:160]}"


def files_of(scope: Scope) -> list[str]:
    files: list[Path] = []
    for module in scope.modules.split():
        path = Path("src", scope.crate, module)
        found = [*Path().glob(f"{path}.rs"), *path.rglob("*.rs")]
        if not found:
            sys.exit(f"{path} does not exist; next: update SCOPES in {__file__}")
        files += found
    return sorted(str(file) for file in files if not any(word in str(file) for word in EXCLUDED))


def instrument() -> list[Site]:
    """Updates the instrumented copy. Files that stay the same keep their times, so cargo does not rebuild them."""
    subprocess.run(["cargo", "build", "--quiet", "--locked", "-p", "kotoba-instrument", "--target-dir", OUT / "tool"], check=True)
    scopes = {file: scope for scope in SCOPES for file in files_of(scope)}
    with tempfile.TemporaryDirectory() as scratch:
        for crate in {scope.crate for scope in SCOPES}:
            shutil.copytree(Path("src", crate), Path(scratch, "src", crate))
        table = subprocess.check_output([ROOT / OUT / "tool/debug/kotoba-instrument", *scopes], cwd=scratch, text=True)
        for file in filter(Path.is_file, Path(scratch).rglob("*")):
            copy = OUT / "source" / file.relative_to(scratch)
            if not copy.exists() or copy.read_bytes() != file.read_bytes():
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(file.read_bytes())
    sites = []
    seen: Counter[tuple[str, ...]] = Counter()
    for row in table.splitlines():
        number, path, line, function, kind, mutations, text = row.split("\t")
        seen[path, function, kind, text] += 1
        sites.append(Site(int(number), path, int(line), function, kind, mutations, text, scopes[path], seen[path, function, kind, text]))
    return sites


def build() -> None:
    """Builds both engines into OUT. They share their dependencies with the builds that have planted bugs."""
    environment = {name: value for name, value in os.environ.items() if name != "KOTOBA_SIM_ENGINE"}
    environment |= {"RUSTFLAGS": "--cfg kotoba_mutants", "RUSTC_WORKSPACE_WRAPPER": str(ROOT / "sim/instrument/wrapper")}
    quick = [f"--config=profile.release.package.kotoba-sim.{setting}" for setting in ("incremental=true", "codegen-units=16")]
    command = "--release --locked -p kotoba-sim --target-dir target/mutants -- run --engine madsim --seeds 0 --output json"
    subprocess.run(["cargo", "run", *quick, *command.split()], env=environment, stdout=subprocess.DEVNULL, check=True)
    # They must not be taken for the ordinary programs, which cargo links there again at their next use.
    for program in ("mutants/release/kotoba-sim", "madsim-mutants/release/kotoba-sim-madsim"):
        Path("target", program).replace(OUT / Path(program).name)


def simulate(arguments: str, cpu_seconds_max: int | None = None) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"KOTOBA_SIM_ENGINE": str(OUT / "kotoba-sim-madsim")}
    limits = ""
    if cpu_seconds_max:
        # A mutant may loop, and allocate meanwhile.
        limits = f"ulimit -c 0; ulimit -t {cpu_seconds_max}; ulimit -d {MEMORY_BYTES_MAX >> 10}; KOTOBA_SIM_CPU_LIMIT=30 "
    command = f"{limits}exec {OUT}/kotoba-sim {arguments} --output json"
    return subprocess.run(command, shell=True, env=environment, capture_output=True, text=True, check=False)


def guards(sites: list[Site], first_seed: int, scale: float) -> int:
    reached: set[int] = set()
    status = 0
    for count, options in WORKLOADS:
        arguments = f"run --seeds {first_seed}..{first_seed + max(1, round(count * scale))} {options}"
        print(arguments, file=sys.stderr)
        run = simulate(arguments)
        if run.returncode != 0:
            status = 1
            print(run.stderr[-2000:], file=sys.stderr)
        reached.update(json.loads(run.stdout)["sides"])
    counts: Counter[tuple[str, str]] = Counter()
    rows = (line.split("\t") for line in REASONS.read_text().splitlines() if not line.startswith("#"))
    reasons = {(file, function): (kind, reason) for file, functions, kind, reason in rows for function in functions.split()}
    kinds: Counter[str] = Counter()
    with (OUT / "guards.tsv").open("w") as report:
        for site in (site for site in sites if site.kind == "condition"):
            sides = (2 * site.number in reached) + 2 * (2 * site.number + 1 in reached)
            verdict = ["never reached", "never true", "never false", "both sides"][sides]
            counts.update([(site.scope.area, verdict), ("all", verdict)])
            if verdict != "both sides":
                kind, reason = reasons.get((site.file, site.function), (UNEXPLAINED, ""))
                kinds[kind] += 1
                print(f"{site.file}:{site.line}\t{site.function}\t{verdict}\t{site.text[:160]}\t{kind}\t{reason}", file=report)
    print("| code | conditions | both sides | one side | never reached |\n|---|--:|--:|--:|--:|")
    for area in [*dict.fromkeys(scope.area for scope in SCOPES), "all"]:
        row = [counts[area, "both sides"], counts[area, "never true"] + counts[area, "never false"], counts[area, "never reached"]]
        print(f"| {area} | {sum(row)} | {' | '.join(map(str, row))} |")
    print("\n| why a side is missing | conditions |\n|---|--:|")
    for kind, conditions in kinds.most_common():
        print(f"| {kind} | {conditions} |")
    print(f"the conditions that lack a side are in {OUT}/guards.tsv", file=sys.stderr)
    if kinds[UNEXPLAINED] > UNEXPLAINED_MAX:
        print(f"{kinds[UNEXPLAINED]} have no reason; next: reach them, or explain them in {REASONS}", file=sys.stderr)
        return 1
    return status


def sample(sites: list[Site], seed: int) -> list[Mutant]:
    """Every site is equally likely, and then each of its mutations."""

    def rank(purpose: str, mutant: Mutant) -> bytes:
        return hashlib.sha256(f"{seed} {purpose} {mutant.key}".encode()).digest()

    chosen = sorted(sites, key=lambda site: rank("site", Mutant(site, site.mutations[0])))[:SAMPLE_SIZE]
    mutants = [min((Mutant(site, letter) for letter in site.mutations), key=lambda mutant: rank("mutation", mutant)) for site in chosen]
    return sorted(mutants, key=lambda mutant: mutant.site.number)


def harmless_keys() -> set[str]:
    return {line.split("\t")[0] for line in HARMLESS.read_text().splitlines()}


def hunt_one(mutant: Mutant, first_seed: int, cpu_seconds: int) -> tuple[bool, str]:
    options = f"{mutant.site.scope.hunt} --seeds {first_seed}..{first_seed + 10**6} --cpu-seconds {cpu_seconds} --no-shrink"
    run = simulate(f"mutants --only {mutant.id} {options}", 2 * cpu_seconds)
    if run.returncode < 0:
        # A loop is stopped only at twice the budget.
        return True, f"a run crashed or never ended (signal {-run.returncode})"
    if run.returncode == PANIC_STATUS:
        return True, f"a run panicked at {run.stderr.rpartition('panicked at ')[2].partition(':')[0]}"
    if "REAL FAILURE" in run.stderr or not run.stdout:
        raise RuntimeError(f"the hunt of {mutant.id} failed:\n{run.stderr[-2000:]}")
    row = json.loads(run.stdout)
    if not row["killed"]:
        return False, f"SURVIVED {row['seeds']} seeds"
    return row["cpu_seconds"] <= cpu_seconds, f"{row['check']} after {row['cpu_seconds']:.1f} s, seed {row['seed']} of {row['workload']}"


def hunt(mutants: list[Mutant], first_seed: int, cpu_seconds: int) -> int:
    # A crash counts as found, so none may happen without a mutant.
    for _, options in WORKLOADS:
        if (control := simulate(f"run --seeds {first_seed} {options}")).returncode != 0:
            raise RuntimeError(f"{options} fails without a mutant:\n{control.stderr[-2000:]}")
    found = 0
    pool = ThreadPoolExecutor(len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count())
    try:
        results = pool.map(lambda it: hunt_one(it, first_seed, cpu_seconds), mutants)
        for mutant, (is_found, result) in zip(mutants, results, strict=True):
            found += is_found
            print(f"{mutant}\t{result}", flush=True)
    finally:
        pool.shutdown(cancel_futures=True)
    print(f"{found} of {len(mutants)} mutants were found within {cpu_seconds} CPU seconds each")
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=["guards", "sample", "hunt"])
    parser.add_argument("seed", type=int, nargs="?", help="the sample")
    parser.add_argument("--first-seed", type=int, default=0, help="of the simulator's runs")
    parser.add_argument("--scale", type=float, default=1, help="guards: multiplies the number of runs")
    parser.add_argument("--cpu-seconds", type=int, default=60, help="hunt: for each mutant")
    parser.add_argument("--only", type=lambda text: text.split(","), help="hunt: these keys of the sample")
    options = parser.parse_args()
    if (options.seed is None) != (options.command == "guards"):
        parser.error("`sample` and `hunt` take a seed, and `guards` takes none")
    os.chdir(ROOT)
    sites = instrument()
    if options.command == "guards":
        build()
        return guards(sites, options.first_seed, options.scale)
    mutants, harmless = sample(sites, options.seed), harmless_keys()
    if options.command == "sample":
        for mutant in mutants:
            print(f"{mutant}\t{'harmless' * (mutant.key in harmless)}")
        return 0
    if unknown := set(options.only or []) - {mutant.key for mutant in mutants}:
        parser.error(f"sample {options.seed} has no mutant {', '.join(sorted(unknown))}")
    build()
    hunted = [mutant for mutant in mutants if (mutant.key in options.only if options.only else mutant.key not in harmless)]
    return hunt(hunted, options.first_seed, options.cpu_seconds)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (subprocess.CalledProcessError, RuntimeError) as error:
        sys.exit(f"error: {error}")
