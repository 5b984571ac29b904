"""The instrumented simulator: its sites, its build, and its runs."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Self

OUT = Path("target/instrumented")
FAST, WHOLE = OUT / "kotoba-sim", OUT / "kotoba-sim-madsim"
MEMORY_BYTES_MAX = 4 << 30

# For each area, its crates and their modules. A module stands for its file and its directory.
AREAS = {
    "consensus": {"engine/consensus": "raft multiraft"},
    "log": {"engine/storage": "wal"},
    "host": {"engine/host": "."},
    "transactions": {
        "database/txn": ".",
        "database/graph": "read/conflict read/feed read/mvcc read/read_set read/validation state/changes state/guard state/index "
        "state/transaction apply/commit apply/guard apply/participant apply/validation",
        "database/isolation": ".",
        "shell/node": "driver/fences driver/read_admission",
        "shell/coordinator": "closed commit contention locks projection read read_only schema timestamp",
    },
    "history": {
        "database/graph": "history apply/erasure apply/history apply/truncation",
        "database/jobs": "erasure retention",
        "shell/coordinator": "history",
    },
    "service": {"engine/service": "admission client group member requests state"},
    "placement": {"database/placement": "."},
    "copies": {"database/jobs": "copy lifecycle names replacement schedule", "database/graph": "apply/copy apply/seal transfer/copy"},
    "archive": {"database/archive": ".", "database/graph": "transfer/archive"},
    "store": {"database/store": "tables"},
    "node": {"shell/node": "state"},
}
# Tests, assertions, and what only the model checker uses.
EXCLUDED = ("tests", "invariants.rs", "abstraction.rs")


@dataclass(frozen=True)
class Site:
    number: int
    area: str
    file: str
    line: int
    function: str
    kind: str
    mutations: str
    text: str
    # Tells it from equal sites in the same function.
    occurrence: int


def files_of(crate: str, modules: str) -> list[str]:
    files: list[Path] = []
    for module in modules.split():
        path = Path("src", crate, module)
        found = [*Path().glob(f"{path}.rs"), *path.rglob("*.rs")]
        if not found:
            sys.exit(f"{path} does not exist; next: update AREAS in {__file__}")
        files += found
    return sorted(str(file) for file in files if not any(word in str(file) for word in EXCLUDED))


def instrument() -> list[Site]:
    """Updates the instrumented copy. Files that stay the same keep their times, so cargo does not rebuild them."""
    subprocess.run(["cargo", "build", "--quiet", "--locked", "-p", "kotoba-instrument", "--target-dir", OUT / "tool"], check=True)
    areas = {file: area for area, crates in AREAS.items() for crate, modules in crates.items() for file in files_of(crate, modules)}
    with tempfile.TemporaryDirectory() as scratch:
        for crate in {crate for crates in AREAS.values() for crate in crates}:
            shutil.copytree(Path("src", crate), Path(scratch, "src", crate))
        table = subprocess.check_output([(OUT / "tool/debug/kotoba-instrument").resolve(), *areas], cwd=scratch, text=True)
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
        sites.append(Site(int(number), areas[path], path, int(line), function, kind, mutations, text, seen[path, function, kind, text]))
    return sites


def build() -> None:
    """Builds both engines into OUT. They share their dependencies with the builds that have planted bugs."""
    environment = {name: value for name, value in os.environ.items() if name != "KOTOBA_SIM_ENGINE"}
    environment |= {"RUSTFLAGS": "--cfg kotoba_mutants", "RUSTC_WORKSPACE_WRAPPER": str(Path("sim/instrument/wrapper").resolve())}
    quick = [f"--config=profile.release.package.kotoba-sim.{setting}" for setting in ("incremental=true", "codegen-units=16")]
    command = "--release --locked -p kotoba-sim --target-dir target/mutants -- run --engine madsim --seeds 0 --output json"
    subprocess.run(["cargo", "run", *quick, *command.split()], env=environment, stdout=subprocess.DEVNULL, check=True)
    # They must not be taken for the ordinary programs, which cargo links there again at their next use.
    Path("target/mutants/release", FAST.name).replace(FAST)
    Path("target/madsim-mutants/release", WHOLE.name).replace(WHOLE)


@dataclass(frozen=True)
class Run:
    workload: str
    seed: int
    cpu_seconds: float
    # The failed check and its message.
    failure: tuple[str, str] | None
    trace: str = ""
    results: int = 0
    # Bit 2n is the false side of site n, and the next bit its true side.
    sides: int = 0
    # Its searches for a linearization, and those of them that stayed undecided.
    searches: int = 0
    undecided: int = 0


class Simulator:
    """A process that runs one seed after another, with a mutant or without."""

    def __init__(self, mutant: str = "", cpu_seconds_max: int | None = None) -> None:
        # A mutant may loop, and allocate meanwhile.
        limits = f"ulimit -c 0; ulimit -t {cpu_seconds_max}; ulimit -d {MEMORY_BYTES_MAX >> 10};" if cpu_seconds_max else ""
        environment = os.environ | {"KOTOBA_SIM_ENGINE": str(WHOLE)} | ({"KOTOBA_SIM_CPU_LIMIT": "30"} if mutant else {})
        self.process = subprocess.Popen(
            f"{limits} exec {FAST} probe {mutant}",
            shell=True,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL if mutant else None,
            text=True,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def run(self, workload: str, seed: int) -> Run:
        assert self.process.stdin and self.process.stdout
        print(workload, seed, file=self.process.stdin, flush=True)
        if not (line := self.process.stdout.readline()):
            return Run(workload, seed, 0, ("assertion", f"the process crashed or never ended (status {self.process.wait()})"))
        answer = json.loads(line)
        failure = answer["failure"] and (answer["failure"]["check"], answer["failure"]["message"])
        sides = sum(1 << side for side in answer["sides"])
        explained, undecided = (answer["situations"].get(f"histories-{end}", 0) for end in ("explained", "not-decided"))
        hashes = answer["trace"], answer["results"]
        return Run(workload, seed, answer["cpu_seconds"], failure, *hashes, sides, explained + undecided, undecided)
