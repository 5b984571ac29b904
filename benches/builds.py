#!/usr/bin/env python3
"""Wall time of builds and checks in fresh clones of a commit and of a baseline. Needs an idle machine, and up to hours.

  first    the README's first command until `ready`
  tests    the README's test command
  install  `cargo install` of the program
  release  a clean release build, and a rebuild after an edit of the transaction code
  suite    the README's simulation suite until its first part starts
  ci       a cold `.ci/run`, and a warm `.ci/quick` after the same edit, which is compared with the baseline's cold run
"""

import argparse
import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# The second is its path in release c3c9cbcd.
EDITED = ["src/shell/coordinator/commit/two_phase.rs", "src/session/src/commit/two_phase.rs"]
RELEASE_BUILD = "cargo build --release --locked"
COLD_RUN = "cold `.ci/run`"
Seconds = dict[str, float]


def timed(clone: Path, command: str, until: str | None = None) -> float:
    """Seconds until the command succeeds, or until it prints a line that matches `until`."""
    print(f"$ {command}", file=sys.stderr)
    overrides = ("CARGO_PROFILE_DEV_INCREMENTAL", "CARGO_TARGET_DIR", "CI", "RUSTC_WRAPPER")
    environment = {name: value for name, value in os.environ.items() if name not in overrides}
    if (tck := ROOT.parent / "shared/tck").is_dir():
        environment.setdefault("TCK_DIR", str(tck))
    began = time.monotonic()
    process = subprocess.Popen(
        command, shell=True, cwd=clone, env=environment, process_group=0,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
    )
    try:
        assert process.stdout
        for line in process.stdout:
            print(f"{time.monotonic() - began:6.0f} s  {line}", end="", file=sys.stderr)
            if until and re.search(until, line):
                return time.monotonic() - began
        if process.wait() != 0 or until:
            sys.exit(f"`{command}` ended early, with status {process.returncode}; next: see its output above")
        return time.monotonic() - began
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGTERM)
        process.wait()


def readme_command(clone: Path, part: str) -> str:
    lines = (clone / "README.md").read_text().splitlines()
    return next(line.removeprefix("$ ") for line in lines if line.startswith("$ ") and part in line)


def edit(clone: Path) -> None:
    """Moves every line of a file, and so changes the panic locations in its code."""
    file = next(clone / name for name in EDITED if (clone / name).exists())
    file.write_text("// Edited.\n" + file.read_text())


def first(clone: Path) -> Seconds:
    return {"fresh clone to `ready`": timed(clone, readme_command(clone, "cargo"), until=r"^ready ")}


def tests(clone: Path) -> Seconds:
    return {"the README's test command": timed(clone, readme_command(clone, "cargo test"))}


def install(clone: Path) -> Seconds:
    return {"`cargo install`": timed(clone, "cargo install --locked --path . --root target/installed")}


def release(clone: Path) -> Seconds:
    clean = timed(clone, RELEASE_BUILD)
    edit(clone)
    return {"clean release build": clean, "release rebuild": timed(clone, RELEASE_BUILD)}


def suite(clone: Path) -> Seconds:
    return {"fresh clone to the first seed": timed(clone, readme_command(clone, " suite "), until=r"^\[1/\d+\]")}


def ci(clone: Path) -> Seconds:
    seconds = {COLD_RUN: timed(clone, "CI=true .ci/run")}
    if (clone / ".ci/quick").exists():
        timed(clone, ".ci/quick HEAD")
        edit(clone)
        seconds["warm `.ci/quick`"] = timed(clone, ".ci/quick HEAD")
    return seconds


MEASURES: dict[str, Callable[[Path], Seconds]] = {
    "first": first, "tests": tests, "install": install, "release": release, "suite": suite, "ci": ci,
}


@contextlib.contextmanager
def fresh_clone(commit: str) -> Iterator[Path]:
    """Dependencies are downloaded before any clock starts."""
    name = subprocess.check_output(["git", "rev-parse", "--verify", f"{commit}^{{commit}}"], cwd=ROOT, text=True).strip()
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, directory], check=True)
        subprocess.run(["git", "checkout", "--quiet", "--detach", name], cwd=directory, check=True)
        subprocess.run(["cargo", "fetch", "--quiet", "--locked"], cwd=directory, check=True)
        yield Path(directory)


def measure(name: str, commit: str) -> Seconds:
    with fresh_clone(commit) as clone:
        seconds = MEASURES[name](clone)
    print(f"{commit}: {seconds}", file=sys.stderr)
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("measures", nargs="+", choices=MEASURES)
    parser.add_argument("--commit", default="HEAD")
    parser.add_argument("--baseline", default="c3c9cbcd")
    parser.add_argument("--no-baseline", action="store_true", help="time only the commit")
    options = parser.parse_args()
    print(f"| seconds | {options.baseline} | {options.commit} | ratio |\n|---|--:|--:|--:|", flush=True)
    for name in options.measures:
        ours = measure(name, options.commit)
        baseline = {} if options.no_baseline else measure(name, options.baseline)
        for row, seconds in ours.items():
            before = baseline.get(row, baseline.get(COLD_RUN))
            cells = (f"{before:.0f}", f"{seconds / before:.2f}") if before else ("", "")
            print(f"| {row} | {cells[0]} | {seconds:.0f} | {cells[1]} |", flush=True)


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:
        sys.exit(f"failed: {' '.join(map(str, error.cmd))}")
