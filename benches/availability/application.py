"""Runs one of the load programs, and records what it sees.

A load program takes its settings from the environment. Its clients share one routing driver; each pauses between calls, and every
third call writes. It prints a line per call, `read`, `wrote KEY`, `unknown ERROR` or `error ERROR`, until its input is closed.
"""

import itertools
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from neo4j import GraphDatabase

from nodes import BOLT_PORT, HERE

DRIVERS = {
    "python": [sys.executable, str(HERE / "load.py")],
    "javascript": ["node", str(HERE / "load.js")],
    "rust": ["availability-load"],
}
PEOPLE = 500
READ = f"MATCH (:Person {{id: $number % {PEOPLE}}})<-[:BY]-(note) RETURN count(note)"
WRITE = f"MATCH (author:Person {{id: $number % {PEOPLE}}}) CREATE (:Note {{key: $number}})-[:BY]->(author)"


@dataclass(frozen=True)
class Load:
    driver: str
    database: str
    # Transactions that are opened together at the start, to fill the driver's pool.
    connections: int
    first_node: int = 0
    clients: int = 8
    pause_ms: int = 100


@dataclass
class History:
    successes: list[float] = field(default_factory=list)
    acknowledged: set[int] = field(default_factory=set)
    unknown: Counter[str] = field(default_factory=Counter)
    errors: Counter[str] = field(default_factory=Counter)
    lost: int = 0
    duplicated: int = 0

    def record(self, lines: Iterable[str]) -> None:
        for line in lines:
            kind, _, detail = line.strip().partition(" ")
            if kind in ("read", "wrote"):
                self.successes.append(time.monotonic())
            else:
                (self.unknown if kind == "unknown" else self.errors)[detail] += 1
            if kind == "wrote":
                self.acknowledged.add(int(detail))

    def rate(self, start: float, end: float) -> float:
        return sum(start <= at < end for at in self.successes) / (end - start)

    def longest_gap(self, start: float, end: float) -> float:
        times = [start, *(at for at in self.successes if start < at < end), end]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def is_clean(self, unknown_max: int = 0) -> bool:
        return not (self.lost or self.duplicated or self.errors) and self.unknown.total() <= unknown_max

    def __str__(self) -> str:
        return (f"errors {dict(self.errors)}, unknown outcomes {dict(self.unknown)}; "
                f"of {len(self.acknowledged)} writes {self.lost} lost, {self.duplicated} duplicated")


def column(uri: str, statement: str) -> list[int]:
    with GraphDatabase.driver(uri) as driver:
        return [record[0] for record in driver.execute_query(statement).records]


@contextmanager
def application(load: Load) -> Iterator[History]:
    """Yields once calls succeed. Afterwards the history also has the lost and duplicated writes."""
    uri, history = f"neo4j://127.0.0.1:{BOLT_PORT + load.first_node}", History()
    column(uri, f"UNWIND range(0, {PEOPLE - 1}) AS id CREATE (:Person {{id: id}})")
    settings = {"URI": uri, "DATABASE": load.database, "CONNECTIONS": str(load.connections), "CLIENTS": str(load.clients),
                "PAUSE_MS": str(load.pause_ms), "READ": READ, "WRITE": WRITE}
    pipe = subprocess.PIPE
    with subprocess.Popen(DRIVERS[load.driver], env=os.environ | settings, stdin=pipe, stdout=pipe, text=True) as process:
        assert process.stdin and process.stdout
        recorder = threading.Thread(target=history.record, args=(process.stdout,))
        recorder.start()
        try:
            deadline = time.monotonic() + 60
            while not history.acknowledged:
                if process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"the load does not start: {history}")
                time.sleep(0.1)
            yield history
            process.stdin.close()
            if status := process.wait(120):
                history.errors[f"exit status {status}"] += 1
        finally:
            process.kill()
            recorder.join()
    keys = column(uri, "MATCH (note:Note) RETURN note.key")
    history.lost, history.duplicated = len(history.acknowledged - set(keys)), len(keys) - len(set(keys))
