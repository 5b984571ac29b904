"""What many databases cost. KOTOBA_CLUSTER names the program; it needs the package neo4j, Linux, and 20 ports from --port on."""

import argparse
import contextlib
import itertools
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from neo4j import READ_ACCESS, WRITE_ACCESS, Driver, GraphDatabase
from neo4j.exceptions import Neo4jError

PEOPLE = 100
LOOKUP = "MATCH (p:Person {i: $i}) RETURN p.n"
UPDATE = "MATCH (p:Person {i: $i}) SET p.n = p.n + 1"
ENDLESS = "WITH range(1, 9999) AS l RETURN any(a IN l WHERE any(b IN l WHERE any(c IN l WHERE a + b < -c)))"
# By then leaders are spread, and groups and databases hibernate.
SETTLING_SECONDS = 75


@dataclass
class Cluster:
    driver: Driver
    pids: list[int]

    def run(self, database: str, statement: str, i: int = 0) -> None:
        with self.driver.session(database=database, default_access_mode=READ_ACCESS if "RETURN" in statement else WRITE_ACCESS) as session:
            session.run(statement, i=i).consume()

    def create(self, count: int, people: int = PEOPLE) -> list[str]:
        names = [f"db{number}" for number in range(count)]
        for name in names:
            self.run("system", f"CREATE DATABASE {name}")
            self.fill(name, people)
        return names

    def fill(self, name: str, people: int) -> None:
        self.run(name, "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.i IS UNIQUE")
        self.run(name, "UNWIND range(0, $i - 1) AS i CREATE (:Person {i: i, n: 0})", people)
        self.run(name, LOOKUP)

    def cpu_seconds(self) -> list[float]:
        # Linux's clock id for the CPU time of a process.
        return [time.clock_gettime(~pid << 3 | 2) for pid in self.pids]

    def resident_bytes(self) -> int:
        return max(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in self.pids) * os.sysconf("SC_PAGE_SIZE")


@contextlib.contextmanager
def started(nodes: int, port: int) -> Iterator[Cluster]:
    addresses = [f"127.0.0.1:{port + 2 * node}" for node in range(nodes)]
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        pids, program = [], os.environ["KOTOBA_CLUSTER"]
        for node, address in enumerate(addresses):
            line = [program, f"--node-id=n{node}", f"--address={address}", f"--bolt-address=127.0.0.1:{port + 2 * node + 1}"]
            line += [f"--data-dir={folder}/n{node}", "--peers=" + ",".join(addresses)]
            process = stack.enter_context(subprocess.Popen(line, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)
            pids.append(process.pid)
        deadline = time.monotonic() + 60
        while subprocess.run([program, "query", "RETURN 1", "--endpoints", addresses[0]], capture_output=True).returncode:
            assert time.monotonic() < deadline, "the cluster does not start: are its ports free?"
        driver = GraphDatabase.driver(f"neo4j://127.0.0.1:{port + 1}", telemetry_disabled=True, notifications_min_severity="OFF")
        yield Cluster(stack.enter_context(driver), pids)


def capacities(clusters: list[Cluster]) -> list[float]:
    """Lookups and updates per CPU second of the busiest node, over 36 databases."""
    targets = [(cluster, name) for cluster in clusters for name in cluster.create(36 // len(clusters))]

    def measure(statement: str, rounds: int) -> float:
        def work(target: tuple[Cluster, str]) -> None:
            for turn in range(rounds):
                target[0].run(target[1], statement, turn % PEOPLE)

        before = [seconds for cluster in clusters for seconds in cluster.cpu_seconds()]
        with ThreadPoolExecutor(len(targets)) as pool:
            list(pool.map(work, targets))
        after = [seconds for cluster in clusters for seconds in cluster.cpu_seconds()]
        return rounds * len(targets) / max(end - start for start, end in zip(before, after, strict=True))

    measure(LOOKUP, 300)
    return [measure(LOOKUP, 600), measure(UPDATE, 300)]


def capacity(port: int) -> None:
    with started(9, port) as cluster:
        joined = capacities([cluster])
    with started(3, port) as first, started(3, port + 6) as second, started(3, port + 12) as third:
        apart = capacities([first, second, third])
    for name, one, three in zip(["lookups", "updates"], joined, apart, strict=True):
        print(f"{name} per CPU second of the busiest node: nine nodes {one:.0f}, three clusters {three:.0f}, ratio {one / three:.2f}")


def idle(port: int, count: int = 1000, seconds: int = 40) -> None:
    with started(3, port) as one, started(3, port + 6) as many:
        one.fill("neo4j", 1)
        many.fill("neo4j", 1)
        began = time.monotonic()
        many.create(count - 1, 1)
        print(f"created and used {count - 1} databases in {time.monotonic() - began:.0f} s; waiting for them to hibernate", flush=True)
        time.sleep(SETTLING_SECONDS)
        before = [sum(cluster.cpu_seconds()) for cluster in (one, many)]
        time.sleep(seconds)
        low, high = ((sum(cluster.cpu_seconds()) - start) / seconds / 3 for cluster, start in zip((one, many), before, strict=True))
        print(f"idle CPU of a node: {low:.2%} with one database, {high:.2%} with {count}, ratio {high / low:.2f}")
        print(f"memory of a node for each idle database: {(many.resident_bytes() - one.resident_bytes()) / (count - 1) / 1024:.0f} KiB")


def neighbour(port: int, seconds: int = 8) -> None:
    with started(1, port) as cluster, ThreadPoolExecutor(32) as pool:
        quiet, noisy = cluster.create(2)

        def rate() -> float:
            end, count = time.monotonic() + seconds, itertools.count()
            while time.monotonic() < end:
                cluster.run(quiet, LOOKUP, next(count) % PEOPLE)
            return next(count) / seconds

        alone = rate()
        endless = [pool.submit(cluster.run, noisy, ENDLESS) for _ in range(32)]
        time.sleep(1)
        beside, running = rate(), sum(not statement.done() for statement in endless)
        cluster.run("system", f"DROP DATABASE {noisy}")
        assert all(isinstance(statement.exception(), Neo4jError) for statement in endless)
        print(f"lookups a second: {alone:.0f} alone, {beside:.0f} beside {running} endless statements, ratio {beside / alone:.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", choices=["capacity", "idle", "neighbour"])
    parser.add_argument("--port", type=int, default=23600)
    options = parser.parse_args()
    if options.part == "capacity":
        capacity(options.port)
    elif options.part == "idle":
        idle(options.port)
    else:
        neighbour(options.port)


if __name__ == "__main__":
    main()
