#!/usr/bin/env python3
"""CPU time of each statement of `bench.py` in a program, relative to an earlier program. Linux only.

Both nodes run at once and take turns, and a figure is the median ratio of neighbouring rounds. So it holds on a machine whose
speed drifts, where two runs of `bench.py` differ by a quarter.
"""

import argparse
import contextlib
import statistics
import tempfile
from pathlib import Path

from engines import Ours
from measure import load
from report import print_header, print_row
from statements import QUERIES, parameters

SEED = 1
CAP_SECONDS = 60


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("earlier")
    parser.add_argument("--size", type=int, default=100_000, help="relationships, at least 5000")
    parser.add_argument("--turns", type=int, default=31)
    parser.add_argument("--load", choices=["import", "offline"], default="import", help="offline: by a restore, which is faster")
    parser.add_argument("--port", type=int, default=31200, help="the first of four ports")
    parser.add_argument("--keep", metavar="DIR", help="keep the loaded databases there, and use them again")
    options = parser.parse_args()
    if options.size < 5000 or options.turns < 1:
        parser.error("--size must be at least 5000, and --turns at least 1")
    return options


def ratio(program: Ours, earlier: Ours, name: str, options: argparse.Namespace) -> float:
    text, sets = QUERIES[name], parameters(name, options.size, SEED)
    if program.timed(text, sets, CAP_SECONDS)[1] != earlier.timed(text, sets, CAP_SECONDS)[1]:
        raise SystemExit(f"the programs answer `{name}` differently")
    ratios = []
    for turn in range(options.turns):
        order = (program, earlier) if turn % 2 else (earlier, program)
        spent = {engine: engine.timed(text, sets, CAP_SECONDS)[0] for engine in order}
        ratios.append(spent[program] / spent[earlier])
    return statistics.median(ratios)


def main() -> None:
    options = arguments()
    with tempfile.TemporaryDirectory() as temporary, contextlib.ExitStack() as stack:
        root = Path(options.keep or temporary, f"paired-{options.size}-{options.load}")
        program, earlier = (
            stack.enter_context(Ours(root / str(place), options.port + 2 * place, program=path))
            for place, path in enumerate((options.program, options.earlier))
        )
        for engine in (program, earlier):
            load(engine, options.size, SEED, options.load)
        print_header(["statement", "CPU time against the earlier program"])
        ratios = []
        for name in QUERIES:
            ratios.append(ratio(program, earlier, name, options))
            print_row([name, f"{ratios[-1]:.2f}"])
        print_row(["geometric mean", f"{statistics.geometric_mean(ratios):.2f}"])


if __name__ == "__main__":
    main()
