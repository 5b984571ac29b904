"""Runs the tests of the packages that have a changed file, and of their dependents. Reads the files' paths from standard input.

All test programs are built with the README's command and then run directly: `cargo test --package` would select other
features, and build the dependencies again.
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
FACADE = "kotoba-db-cluster"
# These parts of a package are not compiled into its dependents.
LEAVES = {"tests", "examples", "corpus", "seeds"}
# Files outside of a package that it compiles or its tests read.
READERS = {
    "docs/errors/": f"{FACADE}-rpc",
    "docs/functions.md": f"{FACADE}-query",
    "docs/histories.md": "kotoba-sim",
    "docs/procedures.md": f"{FACADE}-query",
    "examples/kv/": "kotoba-sim",
    "tests/golden/released-flags.txt": f"{FACADE}-cli",
    "tests/golden/wal/": f"{FACADE}-storage",
    "tests/raft/": "kotoba-fuzz",
    "tests/regex/": f"{FACADE}-query",
}
# Of the tests of real processes, these modules always run, and the others if their file has changed.
SMOKE_TESTS = ["cli_usage", "kill_leader", "metrics", "tutorial"]


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def dependencies(package: str) -> set[str]:
    """The package, and what it is built from with the features that it asks for."""
    tree = cargo("tree", "--locked", "--package", package, "--prefix=none", "--edges=normal,dev")
    return {line.split()[0] for line in tree.splitlines() if line}


def affected(changed: list[str], packages: dict[Path, str]) -> set[str]:
    if {"Cargo.toml", "Cargo.lock"} & set(changed):
        return set(packages.values())
    tested: set[str] = set()
    libraries: set[str] = set()
    for name in changed:
        path = ROOT / name
        directory = next(parent for parent in path.parents if parent in packages)
        part = path.relative_to(directory).parts[0]
        tested.add(packages[directory])
        tested.update(reader for prefix, reader in READERS.items() if name.startswith(prefix))
        if part == "src" or (directory != ROOT and part not in LEAVES):
            libraries.add(packages[directory])
    return tested | {package for package in packages.values() if libraries and libraries & dependencies(package)}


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


def main(changed: list[str]) -> None:
    metadata = json.loads(cargo("metadata", "--no-deps", "--format-version=1"))
    packages = {Path(package["manifest_path"]).parent: package["name"] for package in metadata["packages"]}
    selected = affected(changed, packages)
    print("affected:", ", ".join(sorted(selected)) or "no package", flush=True)
    build = cargo("test", "--workspace", "--all-features", "--locked", "--no-run", "--message-format=json-render-diagnostics")
    messages: list[dict[str, Any]] = [json.loads(line) for line in build.splitlines()]
    programs = [message for message in messages if message.get("executable") and message["profile"]["test"]]
    if not programs:
        sys.exit("cargo reported no test program")
    for program in programs:
        directory, name = Path(program["manifest_path"]).parent, program["target"]["name"]
        # These two read the source of every package.
        if packages[directory] in selected or name in ("source", "kotoba_db_cluster_base"):
            filters = process_filters(changed) if name == "processes" else []
            run(Path(program["executable"]), directory, "--quiet", *filters)
    if "kotoba-sim" in selected:
        run(Path(metadata["target_directory"]) / "debug/kotoba-sim", ROOT, "corpus", "sim/corpus")


if __name__ == "__main__":
    try:
        main([line for line in sys.stdin.read().splitlines() if line])
    except subprocess.CalledProcessError as error:
        sys.exit(f"failed: {' '.join(map(str, error.cmd))}")
