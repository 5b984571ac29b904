"""What eventual reads cost, and how old they are beside writers. Exits with 1 if a figure misses its limit. Needs
`pip install neo4j`."""

import argparse
import contextlib
import os
import random
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import neo4j
import servers
from servers import Server

PEOPLE, BATCH = 20_000, 5000
CREATE = "UNWIND range($first, $last) AS id CREATE (:Person {id: id, age: id % 90})"
UPDATE = "MATCH (n:Person {id: $id}) SET n.visits = coalesce(n.visits, 0) + 1"
LOOKUP = "MATCH (n:Person {id: $id}) RETURN n.age"
SCAN = "MATCH (n:Person) WHERE n.age * n.id > $id RETURN count(n)"
WRITERS, WRITES_PER_SECOND = 4, 200
TURNS, READS_PER_TURN = 10, 1000
# Seconds until compactions and closing rounds have ended, and for measuring the idle cluster.
SETTLING, IDLE = 10, 4


@contextlib.contextmanager
def reader(server: Server) -> Iterator[neo4j.Session]:
    with neo4j.GraphDatabase.driver(server.address[0]) as driver, driver.session(default_access_mode=neo4j.READ_ACCESS) as session:
        yield session


def read(session: neo4j.Session, statement: str) -> float:
    """Runs one eventual read, and returns the age that it reports, in seconds."""
    result = session.run(neo4j.Query(statement, metadata={"kotoba.consistency": "eventual"}), id=random.randrange(PEOPLE))
    result.single(strict=True)
    [description] = [status.status_description for status in result.consume().gql_status_objects if status.is_notification] or ["=0"]
    return float(description.rpartition("=")[2].replace("unknown", "inf")) / 1000


def load(server: Server) -> Server:
    for first in range(0, PEOPLE, BATCH):
        server.run(CREATE, first=first, last=first + BATCH - 1)
    return server


def cpu_seconds(statement: str, trials: list[tuple[Server, Server]]) -> list[tuple[float, float]]:
    """For each pair of a server that is asked and one that is measured, the CPU time of a read: with what the idle cluster uses
    meanwhile, and without. The pairs take turns."""
    time.sleep(SETTLING)
    before = [measured.processor_seconds() for _, measured in trials]
    time.sleep(IDLE)
    idle = [(measured.processor_seconds() - then) / IDLE for (_, measured), then in zip(trials, before, strict=True)]
    used: list[list[tuple[float, float]]] = [[] for _ in trials]
    for _ in range(1 + TURNS):
        for (asked, measured), rate, turns in zip(trials, idle, used, strict=True):
            with reader(asked) as session:
                then, began = measured.processor_seconds(), time.monotonic()
                for _ in range(READS_PER_TURN):
                    read(session, statement)
                total = measured.processor_seconds() - then
                turns.append((total / READS_PER_TURN, (total - rate * (time.monotonic() - began)) / READS_PER_TURN))
    # The first turn builds the projection.
    return [(statistics.median(total for total, _ in turns[1:]), statistics.median(net for _, net in turns[1:])) for turns in used]


def write(server: Server, stop: threading.Event) -> int:
    with neo4j.GraphDatabase.driver(server.address[0]) as driver, driver.session() as session:
        began, count = time.monotonic(), 0
        while not stop.wait(began + count * WRITERS / WRITES_PER_SECOND - time.monotonic()):
            session.run(UPDATE, id=random.randrange(PEOPLE)).consume()
            count += 1
    return count


def age_beside_writers(voters: Server, asked: Server, seconds: float) -> float:
    stop, ages = threading.Event(), []
    with ThreadPoolExecutor(WRITERS) as pool, reader(asked) as session:
        began, writers = time.monotonic(), [pool.submit(write, voters, stop) for _ in range(WRITERS)]
        try:
            while time.monotonic() < began + seconds:
                ages.append(read(session, LOOKUP))
                time.sleep(0.02)
        finally:
            stop.set()
    rate = sum(writer.result() for writer in writers) / seconds
    print(f"{asked.name}: {rate:.0f} writes a second, {len(ages)} reads, median age {statistics.median(ages):.3f} s", file=sys.stderr)
    if rate < 0.95 * WRITES_PER_SECOND:
        raise SystemExit("the writers fell behind: run this on an idle machine")
    return statistics.quantiles(ages, n=100)[-1]


@contextlib.contextmanager
def learner_of(program: str, first_port: int, port: int) -> Iterator[Server]:
    voter, address = f"127.0.0.1:{first_port + 1}", f"127.0.0.1:{port + 1}"
    subprocess.run([program, "member", "add", "learner", address, "--learner", "--no-wait", f"--endpoints={voter}"],
                   check=True, capture_output=True)
    command = [program, "--node-id=learner", f"--address={address}", f"--bolt-address=127.0.0.1:{port}", f"--peers={voter}"]
    with servers.running([command]) as processes:
        subprocess.run([program, "member", "add", "learner", address, "--learner", f"--endpoints={voter}"], check=True, capture_output=True)
        server = Server("the learner", processes, port)
        with server.driver:
            yield server


def figures(program: str, port: int, seconds: float) -> Iterator[tuple[str, float, float]]:
    """Yields each figure's name, value and limit."""
    with servers.kotoba(program, 3, port) as voters, learner_of(program, port, port + 6) as learner:
        load(voters)
        for name, statement in ("lookups", LOOKUP), ("scans", SCAN):
            at_voter, at_learner = cpu_seconds(statement, [(voters, voters), (learner, voters)])
            print(f"{name} at a learner against a voter, with the voters' idle time: {at_learner[0] / at_voter[0]:.2f}", file=sys.stderr)
            yield f"voters' CPU for {name} at a learner, against the same at a voter", at_learner[1] / at_voter[1], 0.1
        for name, asked in ("voter", voters), ("learner", learner):
            yield f"age at a {name} beside writers, 99th percentile, s", age_beside_writers(voters, asked, seconds), 1
    with servers.kotoba(program, 1, port) as one, servers.kotoba(program, 5, port + 2) as five:
        (on_one, _), (on_five, _) = cpu_seconds(LOOKUP, [(load(one), one), (load(five), five)])
        print(f"a lookup: {1e6 * on_one:.0f} and {1e6 * on_five:.0f} µs", file=sys.stderr)
        yield "all servers' CPU for a lookup, five nodes against one, idle time included", on_five / on_one, 1.3


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=os.path.abspath, help="kotoba-cluster, built with --release")
    parser.add_argument("--seconds", type=float, default=20, help="of reading beside writers")
    parser.add_argument("--port", type=int, default=22000, help="the first of twelve")
    options = parser.parse_args()
    rows = list(figures(options.program, options.port, options.seconds))
    print("| eventual reads | measured | limit |\n|---|--:|--:|")
    for name, value, limit in rows:
        print(f"| {name} | {value:.2f} | {limit} |")
    sys.exit(any(value > limit for _, value, limit in rows))


if __name__ == "__main__":
    main()
