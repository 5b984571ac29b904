"""LDBC's LSQB and SNB Interactive read queries against expected rows, on a node with the projection and on one without.

Each data set is a directory of CSV files with an expected.json. The query texts are those of github.com/ldbc/lsqb (cypher/)
and github.com/ldbc/ldbc_snb_interactive_v1_impls (cypher/queries/). Exits with 1 on any difference or error.
"""

import itertools
import json
import re
import subprocess
import sys
import time
from pathlib import Path

from neo4j import GraphDatabase, Query
from neo4j.exceptions import DriverError, Neo4jError
from nodes import Nodes, arguments, until

DATA = Path(__file__).resolve().parents[3] / "shared/bench/ldbc"
CONFIGURATIONS = {"default": [], "no projection": ["--projection-memory=0"]}
SLOW_SECONDS = 2


def file_name(query):
    if snb := re.fullmatch(r"I([SC])(\d+)", query):
        return f"interactive-{'short' if snb[1] == 'S' else 'complex'}-{snb[2]}.cypher"
    return f"{query}.cypher"


def query_text(query, directories):
    paths = [directory / file_name(query) for directory in directories]
    if not (path := next(filter(Path.exists, paths), None)):
        sys.exit(f"{file_name(query)} is in none of {', '.join(map(str, directories))}; next: pass --queries (see --help)")
    text = path.read_text()
    if query == "IS7":  # LDBC's text needs `WHEN null` to match a null, but a simple CASE compares with `=`
        text = re.sub(r"CASE r\s+WHEN null", "CASE WHEN r IS NULL", text)
    return text


def canonical(query, rows):
    """Rows as JSON text, which tells 1 from 1.0 and true. Sorts what the query leaves unordered."""
    if query == "IC14":  # paths of equal weight have no order, but the nodes of a path do
        ties = itertools.groupby(rows, key=lambda row: row[1])
        rows = [row for _, tied in ties for row in sorted(tied)]
    else:
        rows = [[sorted(cell, key=str) if isinstance(cell, list) else cell for cell in row] for row in rows]
    return [json.dumps(row, ensure_ascii=False, default=repr) for row in rows]


def difference(found, expected):
    for number, (row, wanted) in enumerate(itertools.zip_longest(found, expected), 1):
        if row != wanted:
            return f"{len(found)} rows, expected {len(expected)}; row {number} is\n      {row}\n    expected\n      {wanted}"
    return None


def check(driver, query, text, case, timeout):
    """Returns what is wrong, or None."""
    try:
        with driver.session(disable_auto_commit_retries=True) as session:
            rows = session.run(Query(text, timeout=timeout), case["parameters"]).values()
    except (DriverError, Neo4jError) as error:
        return f"{type(error).__name__}: {error}"
    return difference(canonical(query, rows), canonical(query, case["rows"]))


def start_and_load(nodes, data_set, flags):
    """Starts one node with the data set. Returns its Bolt address."""
    del nodes.addresses[1:]
    bolt = f"127.0.0.1:{nodes.port + 5}"
    line = [nodes.program, "--node-id=n0", f"--address={nodes.addresses[0]}", f"--bolt-address={bolt}", f"--data-dir={nodes.directory}/n0"]
    process = nodes.spawn([*line, *flags], "n0")
    until("the node serves", lambda: process.poll() is not None or nodes.status().get("serving"))
    assert process.poll() is None, "\n".join(nodes.logged(""))
    imported = subprocess.run(nodes.command("import", *sorted(data_set.glob("*.csv"))), capture_output=True, text=True)
    assert imported.returncode == 0, imported.stdout + imported.stderr
    return bolt


def run_data_set(options, data_set, configuration):
    """Returns the names of the queries that failed."""
    expected = json.loads((data_set / "expected.json").read_text())
    texts = {query: query_text(query, options.queries) for query in expected}
    failed = []
    with Nodes(options) as nodes:
        bolt = start_and_load(nodes, data_set, CONFIGURATIONS[configuration])
        driver = nodes.enter_context(GraphDatabase.driver(f"bolt://{bolt}", telemetry_disabled=True, notifications_min_severity="OFF"))
        for query, cases in expected.items():
            name, longest, problems = f"{data_set.name}, {configuration}, {query}", 0, []
            for case in cases:
                began = time.monotonic()
                if problem := check(driver, query, texts[query], case, options.timeout):
                    problems.append(f"  {case['parameters']}: {problem}")
                longest = max(longest, time.monotonic() - began)
            verdict = f"{len(cases) - len(problems)} of {len(cases)} as expected, longest {longest:.2f} s"
            print(f"{name}: {verdict}{' SLOW' * (longest > SLOW_SECONDS)}{' FAILED' * bool(problems)}", *problems, sep="\n", flush=True)
            if problems:
                failed.append(name)
    return failed


def main():
    parser = arguments(__doc__)
    parser.add_argument("--data", type=Path, default=DATA, metavar="DIR", help="holds the data sets [default: ../shared/bench/ldbc]")
    parser.add_argument("--queries", type=Path, nargs="+", metavar="DIR", help="hold the .cypher files [default: queries/lsqb and queries/snb in --data]")
    parser.add_argument("--only", metavar="NAME", help="one data set")
    parser.add_argument("--timeout", type=float, default=60, help="seconds for one statement")
    options = parser.parse_args()
    options.queries = options.queries or [options.data / "queries" / suite for suite in ("lsqb", "snb")]
    data_sets = sorted(path.parent for path in options.data.glob(f"{options.only or '*'}/expected.json"))
    if not data_sets:
        parser.error(f"no data set was found in {options.data}")
    failed = [name for data_set in data_sets for configuration in CONFIGURATIONS for name in run_data_set(options, data_set, configuration)]
    if failed:
        sys.exit("failed: " + "; ".join(failed))


if __name__ == "__main__":
    main()
