"""Prints the transaction code's line coverage from one LCOV file per engine, and writes the lines that none executed.

Usage, in the repository's root: report.py UNCOVERED ENGINE.lcov...
"""

import sys
from pathlib import Path

# Each stands for its file and its directory.
MODULES = [
    "src/database/txn",
    "src/database/graph/state/guard",
    "src/database/graph/state/index",
    "src/database/graph/read/mvcc",
    "src/database/graph/state/changes",
    "src/database/graph/read/conflict",
    "src/database/graph/read/read_set",
    "src/database/graph/read/validation",
    "src/database/graph/state/transaction",
    "src/database/graph/cache",
    "src/database/isolation",
    "src/shell/node/driver/read_admission",
    "src/shell/coordinator",
]

Line = tuple[Path, int]


def sources() -> dict[Path, Path]:
    """The files of MODULES, by their absolute paths."""
    files: list[Path] = []
    for module in MODULES:
        found = [*Path().glob(f"{module}.rs"), *Path(module).rglob("*.rs")]
        if not found:
            sys.exit(f"{module} does not exist; next: update MODULES in {__file__}")
        files += found
    return {file.resolve(): file for file in files}


def read_counts(trace: Path) -> dict[Line, int]:
    """How often each line with code was executed."""
    files, file = sources(), None
    counts: dict[Line, int] = {}
    for record in trace.read_text().splitlines():
        kind, _, value = record.partition(":")
        if kind == "SF":
            file = files.get(Path(value).resolve())
        elif kind == "DA" and file:
            number, count = value.split(",")[:2]
            counts[file, int(number)] = int(count)
    if not any(counts.values()):
        sys.exit(f"{trace} shows no executed transaction code; next: check that its seeds ran")
    return counts


def print_row(name: str, cells: list[str]) -> None:
    print(f"{name:<44}" + "".join(f"{cell:>9}" for cell in cells))


def main(uncovered: Path, traces: list[Path]) -> None:
    engines = {trace.stem: read_counts(trace) for trace in traces}
    lines = {line for counts in engines.values() for line in counts}
    columns = {name: {line for line in counts if counts[line]} for name, counts in engines.items()}
    covered = {line for column in columns.values() for line in column}
    if len(columns) > 1:
        columns["both"] = covered

    rows: dict[str, set[Line]] = {}
    for line in sorted(lines):
        rows.setdefault(str(line[0]), set()).add(line)
    print_row("file", ["lines", *columns])
    for name, row in {**rows, "total": lines}.items():
        print_row(name, [str(len(row)), *(f"{len(row & column) / len(row):.1%}" for column in columns.values())])

    text = {file: file.read_text().split("\n") for file in sources().values()}
    uncovered.write_text("".join(f"{file}:{number}: {text[file][number - 1]}\n" for file, number in sorted(lines - covered)))
    if "madsim" not in engines:
        print("src/shell/node and src/shell/coordinator are not counted: only madsim compiles them", file=sys.stderr)
    print(f"the {len(lines - covered)} uncovered lines are in {uncovered}", file=sys.stderr)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(Path(sys.argv[1]), [Path(name) for name in sys.argv[2:]])
