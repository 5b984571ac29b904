"""What history costs on one node: a lookup in the past, the tables under a retention, and the bytes that a write causes.

Needs Linux and `pip install neo4j`.
"""

import argparse
import os
import random
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import servers

BATCH, LOOKUPS, TURNS = 2000, 1000, 5
LOOKUP = "MATCH (n:Person {id: 0}) RETURN n.visits"
CREATE = "UNWIND $ids AS id CREATE (:Person {id: id, visits: 0, name: randomUUID(), note: randomUUID()})"
VISIT = "MATCH (n:Person {id: id}) SET n.visits = n.visits + 1"
UPDATE = f"UNWIND $ids AS id {VISIT}"
UPDATE_ONE_BY_ONE = f"UNWIND $ids AS id CALL (id) {{ {VISIT} }} IN TRANSACTIONS OF 1 ROWS"
# An eighth of the default, so that a million updates pass through as many compactions as eight million would.
SMALL_BUFFER = f"[store]\nwrite_buffer_bytes = {8 << 20}\n"


@contextmanager
def node(program: str, port: int, *flags: str, settings: str = "") -> Iterator[tuple[servers.Server, Path]]:
    """A server and its working directory."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "node.toml").write_text(settings)
        own = [f"--data-dir={directory / 'data'}", f"--config={directory / 'node.toml'}"]
        with servers.kotoba(program, 1, port, [*own, *flags]) as server:
            yield server, directory


def write(server: servers.Server, statement: str, ids: list[int]) -> None:
    for start in range(0, len(ids), BATCH):
        server.run(statement, ids=ids[start : start + BATCH])
        print(f"\r{min(start + BATCH, len(ids))} of {len(ids)} writes", end="", file=sys.stderr)
    print(file=sys.stderr)


def random_ids(nodes: int, count: int) -> list[int]:
    """No batch has an id twice."""
    draws = random.Random(1)
    return [drawn for _ in range(count // BATCH) for drawn in draws.sample(range(nodes), BATCH)]


def table_bytes(data: Path) -> int:
    return sum(file.stat().st_size for file in (data / "tables").rglob("*") if file.is_file())


def bytes_written(server: servers.Server) -> int:
    figures = dict(line.split(": ") for line in Path(f"/proc/{server.processes[0].pid}/io").read_text().splitlines())
    return int(figures["write_bytes"])


def lookup_micros(server: servers.Server, statement: str, moment: int, visits: int) -> float:
    began = server.processor_seconds()
    for _ in range(LOOKUPS):
        assert server.run(statement, moment=moment) == [[visits]]
    return float(server.processor_seconds() - began) / LOOKUPS * 1e6


def past_lookup(program: str, port: int, versions: int) -> None:
    with node(program, port, "--projection-memory=0") as (server, _):
        write(server, CREATE, [0])
        moments = []
        for _half in range(2):
            write(server, UPDATE_ONE_BY_ONE, [0] * versions)
            moments.append(server.run("CALL db.timestamp()")[0][0])
        cases = [(LOOKUP, 0, 2 * versions), (f"AS OF $moment {LOOKUP}", moments[0], versions)]
        turns = [[lookup_micros(server, *case) for case in cases] for _ in range(TURNS)]
        present, past = (statistics.median(column) for column in zip(*turns, strict=True))
        print(f"lookup: {present:.0f} us at present, {past:.0f} us behind {versions} versions: {past / present:.2f}")


def retained_tables(program: str, port: int, nodes: int, updates: int) -> None:
    with node(program, port, settings=SMALL_BUFFER) as (server, directory):
        write(server, CREATE, list(range(nodes)))
        server.run("CALL db.retention.set(duration('PT5S'))")
        ids, sizes = random_ids(nodes, updates), []
        for start in range(0, updates, updates // 20):
            write(server, UPDATE, ids[start : start + updates // 20])
            sizes.append(table_bytes(directory / "data"))
        server.run("CALL db.retention.set(null)")
        backup, restored = directory / "backup", directory / "restored"
        for line in (
            ["backup", str(backup), f"--endpoints=127.0.0.1:{port + 1}"],
            ["restore", str(backup), "--node-id=r", "--address=127.0.0.1:1", f"--data-dir={restored}"],
        ):
            subprocess.run([os.path.abspath(program), *line], check=True, stdout=sys.stderr)
        needed, late = table_bytes(restored), sizes[len(sizes) // 2 :]
        last, median, peak = (size / needed for size in (late[-1], statistics.median(late), max(late)))
        print(f"tables against {needed >> 20} MiB restored: {last:.2f} at the end, median {median:.2f}, peak {peak:.2f}")


def write_amplification(program: str, port: int, nodes: int, updates: int) -> None:
    costs = []
    for size in (nodes, 10 * nodes):
        with node(program, port, settings=SMALL_BUFFER) as (server, _):
            write(server, CREATE, list(range(size)))
            before = bytes_written(server)
            write(server, UPDATE, random_ids(size, updates))
            costs.append((bytes_written(server) - before) / updates)
    print(f"written: {costs[0]:.0f} bytes an update, {costs[1]:.0f} at ten times the data: {costs[1] / costs[0]:.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--only", choices=["lookup", "tables", "written"])
    parser.add_argument("--versions", type=int, default=100_000)
    parser.add_argument("--nodes", type=int, default=100_000)
    parser.add_argument("--updates", type=int, default=1_000_000)
    parser.add_argument("--port", type=int, default=31200)
    options = parser.parse_args()
    if options.only in (None, "lookup"):
        past_lookup(options.program, options.port, options.versions)
    if options.only in (None, "tables"):
        retained_tables(options.program, options.port, options.nodes, options.updates)
    if options.only in (None, "written"):
        write_amplification(options.program, options.port, options.nodes, options.updates)


if __name__ == "__main__":
    main()
