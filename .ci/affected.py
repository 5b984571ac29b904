"""Runs the tests of the packages that have a changed file, and of their dependents. Reads the files' paths from standard input.

The argument is a file with Cargo's JSON messages from the build of all test programs. They are run directly: `cargo test --package`
would select other features, and build the dependencies again.
"""

import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
FACADE = "kotoba-db-cluster"
# These parts of a package are not compiled into its dependents.
LEAVES = {"tests", "examples", "corpus", "seeds"}
# Files outside of a package that it compiles or its tests read.
READERS = {
    "docs/engine/embedding.md": f"{FACADE}-service",
    "docs/engine/host.md": f"{FACADE}-service",
    "docs/errors/": f"{FACADE}-rpc",
    "docs/reference/functions.md": f"{FACADE}-query",
    "docs/engine/histories.md": "kotoba-sim",
    "docs/reference/procedures.md": f"{FACADE}-query",
    "examples/kv/": "kotoba-sim",
    "tests/golden/wal/": f"{FACADE}-storage",
    "tests/raft/": "kotoba-fuzz",
    "tests/regex/": f"{FACADE}-query",
}
# The facade's files outside of these folders are compiled into none of its tests, apart from the pages of these programs.
FACADE_CODE = {"src", "tests", "examples"}
PAGE_TESTS = {"engine", "processes"}
# Slow tests that depend on the whole facade, but call only one package: by program, then by the prefix of their names.
SUBJECTS = {
    "allocations": {"": f"{FACADE}-host"},
    "cypher": {"features::": f"{FACADE}-query", "random::": "kotoba-cypher-model"},
    "engine": {"": f"{FACADE}-service"},
    "kotoba_fuzz": {
        "mutation::cypher_run": f"{FACADE}-query",
        "mutation::graph_ops": f"{FACADE}-graph",
        "mutation::raft_step": f"{FACADE}-host",
        "mutation::wal_recover": f"{FACADE}-storage",
        "mutation::wire_decode": f"{FACADE}-rpc",
        "mutation::world": "kotoba-sim",
    },
    "query_resources": {"": f"{FACADE}-query"},
    "raft_chaos": {"": f"{FACADE}-host"},
    "store": {"": f"{FACADE}-storage"},
}
# Of the tests of real processes, these modules always run, and the others if their file has changed.
SMOKE_TESTS = ["cli_usage", "kill_leader", "metrics", "tutorial"]


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


@cache
def dependencies(package: str) -> set[str]:
    """The package, and what it is built from with the features that it asks for."""
    tree = cargo("tree", "--locked", "--package", package, "--prefix=none", "--edges=normal,dev")
    return {line.split()[0] for line in tree.splitlines() if line}


@dataclass
class Change:
    # Packages whose own code or test data has changed.
    edited: set[str]
    # Those of them whose library has changed.
    libraries: set[str]
    # Whether a file of the facade outside of FACADE_CODE has changed, such as a page of the docs.
    has_other_files: bool = False

    def reaches(self, package: str) -> bool:
        return bool(self.libraries and self.libraries & dependencies(package))

    def skipped(self, package: str, program: str) -> list[str]:
        """The prefixes of the names of the program's tests that the change cannot affect. The empty prefix means all."""
        # The tests of `source` and of the base crate read the source of every package.
        if program in ("source", "kotoba_db_cluster_base") or package in self.edited or FACADE in self.libraries:
            return []
        if self.has_other_files and program in PAGE_TESTS:
            return []
        if not self.reaches(package):
            return [""]
        return [prefix for prefix, subject in SUBJECTS.get(program, {}).items() if not self.reaches(subject)]


def classify(changed: list[str], packages: dict[Path, str]) -> Change:
    if {"Cargo.toml", "Cargo.lock"} & set(changed):
        return Change(set(packages.values()), set(packages.values()))
    change = Change(set(), set())
    for name in changed:
        path = ROOT / name
        directory = next(parent for parent in path.parents if parent in packages)
        part = path.relative_to(directory).parts[0]
        change.edited.update(reader for prefix, reader in READERS.items() if name.startswith(prefix))
        if directory == ROOT and part not in FACADE_CODE:
            change.has_other_files = True
            continue
        change.edited.add(packages[directory])
        if part not in LEAVES:
            change.libraries.add(packages[directory])
    return change


def process_filters(changed: list[str]) -> list[str]:
    """No filter, and so all tests, if a module has changed that has only helpers."""
    modules = {Path(Path(name).parts[2]).stem for name in changed if name.startswith("tests/processes/")} - {"main"}
    files = [ROOT / f"tests/processes/{module}.rs" for module in modules]
    if any(file.exists() and not re.search(r"#\[(tokio::)?test", file.read_text()) for file in files):
        return []
    return [f"{module}::" for module in SMOKE_TESTS + sorted(modules)]


def run(program: Path, directory: Path, *arguments: str) -> None:
    print(f"--- {program.name}", *arguments, flush=True)
    environment = {**os.environ, "CARGO_MANIFEST_DIR": str(directory)}
    subprocess.run([program, *arguments], cwd=directory, env=environment, check=True)


def main(changed: list[str], build: str) -> None:
    metadata = json.loads(cargo("metadata", "--no-deps", "--format-version=1"))
    packages = {Path(package["manifest_path"]).parent: package["name"] for package in metadata["packages"]}
    change = classify(changed, packages)
    print("edited:", ", ".join(sorted(change.edited)) or "no package", flush=True)
    messages: list[dict[str, Any]] = [json.loads(line) for line in build.splitlines()]
    programs = [message for message in messages if message.get("executable") and message["profile"]["test"]]
    if not programs:
        sys.exit("cargo reported no test program")
    for program in programs:
        directory, name = Path(program["manifest_path"]).parent, program["target"]["name"]
        skipped = change.skipped(packages[directory], name)
        if "" not in skipped:
            filters = process_filters(changed) if name == "processes" else [f"--skip={prefix}" for prefix in skipped]
            run(Path(program["executable"]), directory, "--quiet", *filters)
    if "" not in change.skipped("kotoba-sim", "kotoba_sim"):
        run(Path(metadata["target_directory"]) / "debug/kotoba-sim", ROOT, "corpus", "sim/corpus")


if __name__ == "__main__":
    try:
        main([line for line in sys.stdin.read().splitlines() if line], Path(sys.argv[1]).read_text())
    except subprocess.CalledProcessError as error:
        sys.exit(f"failed: {' '.join(map(str, error.cmd))}")
