"""What many databases cost. KOTOBA_CLUSTER names the program; it needs the package neo4j, Linux, and 24 ports from --port on."""

import argparse
import contextlib
import itertools
import json
import os
import selectors
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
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

    def create_large(self, port: int, people: int = 100_000) -> str:
        """Each person has ten relationships."""
        with tempfile.TemporaryDirectory() as folder:
            links = (f"{k // 10},{k * 7919 % people},KNOWS,{k}\n" for k in range(10 * people))
            Path(folder, "links.csv").write_text(":START_ID,:END_ID,:TYPE,since:int\n" + "".join(links))
            Path(folder, "people.csv").write_text(":ID,:LABEL,i:int,n:int\n" + "".join(f"{i},Person,{i},0\n" for i in range(people)))
            for words in ["import people.csv links.csv --to-backup bulk", f"load bulk large --partitions=1 --endpoints=127.0.0.1:{port}"]:
                subprocess.run([os.path.abspath(os.environ["KOTOBA_CLUSTER"]), *words.split()], cwd=folder, check=True)
        self.run("large", "CREATE CONSTRAINT FOR (p:Person) REQUIRE p.i IS UNIQUE")
        self.run("large", LOOKUP)
        return "large"

    def settle(self) -> float:
        """Waits for the end of background work. Returns the CPU seconds of the nodes and of the commands that have ended."""
        while True:
            before = sum(self.cpu_seconds())
            time.sleep(2)
            if sum(self.cpu_seconds()) - before < 0.2:
                return before + os.times().children_user + os.times().children_system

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


def packed(value: int | str | dict[str, int | str]) -> bytes:
    if isinstance(value, dict):
        return bytes([0xA0 + len(value)]) + b"".join(packed(key) + packed(item) for key, item in value.items())
    return bytes([value]) if isinstance(value, int) else bytes([0xD0, len(value)]) + value.encode()


def message(tag: int, *fields: str | dict[str, int | str]) -> bytes:
    body = bytes([0xB0 + len(fields), tag]) + b"".join(map(packed, fields))
    return len(body).to_bytes(2) + body + b"\0\0"


class Connection:
    """Bolt 4.4 to a database's leader, one statement at a time. The driver would take ten times the CPU of the nodes."""

    def __init__(self, cluster: Cluster, name: str, statement: str, count: int) -> None:
        address = cluster.driver.execute_query("RETURN 1", database_=name).summary.server.address
        self.socket, self.left, self.received = socket.create_connection((address.host, address.port)), count, b""
        self.requests = [message(0x10, statement, {"i": i}, {"db": name}) + message(0x3F, {"n": 100}) for i in range(PEOPLE)]
        for greeting in [bytes.fromhex("6060b017" + "00000404" * 4), message(0x01, {"user_agent": "benchmark", "scheme": "none"})]:
            self.socket.sendall(greeting)
            self.socket.recv(4096)

    def send(self) -> None:
        self.left, self.received = self.left - 1, b""
        self.socket.sendall(self.requests[self.left % PEOPLE])

    def receive(self) -> bool:
        """Returns whether RUN and PULL have both succeeded."""
        data = self.socket.recv(4096)
        self.received += data
        assert data and b"Neo." not in self.received, self.received
        return self.received.count(b"\xb1\x70") == 2 and self.received.endswith(b"\0\0")


def capacities(clusters: list[Cluster]) -> list[float]:
    """Strong lookups and updates per CPU second of the busiest node, with four databases for each node."""
    targets = [(cluster, name) for cluster in clusters for name in cluster.create(4 * len(cluster.pids))]

    def measure(statement: str, rounds: int) -> float:
        connections, selector = [Connection(*target, statement, rounds) for target in targets], selectors.DefaultSelector()
        before = [seconds for cluster in clusters for seconds in cluster.cpu_seconds()]
        for connection in connections:
            selector.register(connection.socket, selectors.EVENT_READ, connection)
            connection.send()
        while selector.get_map():
            for connection in [key.data for key, _ in selector.select() if key.data.receive()]:
                if connection.left:
                    connection.send()
                else:
                    selector.unregister(connection.socket)
                    connection.socket.close()
        after = [seconds for cluster in clusters for seconds in cluster.cpu_seconds()]
        used = [end - start for start, end in zip(before, after, strict=True)]
        print("CPU seconds of the nodes:", *(f"{seconds:.2f}" for seconds in used), flush=True)
        return rounds * len(targets) / max(used)

    measure(LOOKUP, 2000)
    return [measure(LOOKUP, 3000), measure(UPDATE, 1000)]


def capacity(port: int) -> None:
    """Unconnected clusters of three scale perfectly, and share this machine in the same way. The last line is for plot_scale_out.py."""
    rows = {name: {3: {"capacity": 1.0}} for name in ["lookups", "updates"]}
    for nodes in [6, 9, 12]:
        with started(nodes, port) as cluster:
            joined = capacities([cluster])
        with contextlib.ExitStack() as stack:
            apart = capacities([stack.enter_context(started(3, port + 2 * first)) for first in range(0, nodes, 3)])
        for name, one, several in zip(rows, joined, apart, strict=True):
            print(f"{name} per CPU second of the busiest of {nodes} nodes: one cluster {one:.0f}, unconnected {several:.0f}, ratio {one / several:.2f}")
            rows[name][nodes] = {"capacity": nodes / 3 * one / several}
    print(json.dumps({"warm": rows}))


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


def branch(port: int) -> None:
    with started(3, port) as cluster, tempfile.NamedTemporaryFile(suffix=".jsonl") as file:
        name, marks = cluster.create_large(port), [cluster.settle()]
        cluster.run("system", f"CREATE DATABASE trial FROM {name}")
        marks.append(cluster.settle())
        print(f"the branch took {marks[1] - marks[0]:.1f} CPU seconds", flush=True)
        cluster.run("system", "CREATE DATABASE imported")
        program, endpoint = os.environ["KOTOBA_CLUSTER"], f"--endpoints=127.0.0.1:{port}"
        subprocess.run([program, "export", endpoint, f"--database={name}"], stdout=file, check=True)
        subprocess.run([program, "import", file.name, endpoint, "--database=imported"], check=True)
        branched, imported = marks[1] - marks[0], cluster.settle() - marks[1]
        print(f"CPU seconds: a branch {branched:.1f}, export and import {imported:.1f}, ratio {branched / imported:.2f}")


def pause(port: int) -> None:
    with started(3, port) as cluster, ThreadPoolExecutor(1) as pool:
        name = cluster.create_large(port)
        for count in [16, 1]:
            command = pool.submit(cluster.run, "system", f"ALTER DATABASE {name} SET OPTION partitions {count}")
            answers, settling = [time.monotonic()], pool.submit(time.sleep, 5)
            while not settling.done():
                cluster.run(name, [LOOKUP, UPDATE][len(answers) % 2], len(answers) % PEOPLE)
                answers.append(time.monotonic())
            command.result()
            longest = max(later - earlier for earlier, later in itertools.pairwise(answers))
            print(f"to {count} partitions in {answers[-1] - answers[0] - 5:.0f} s: the longest of {len(answers)} statements took {longest:.2f} s")


def main() -> None:
    parts: list[Callable[[int], None]] = [capacity, idle, neighbour, branch, pause]
    named = {part.__name__: part for part in parts}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", choices=named)
    parser.add_argument("--port", type=int, default=23600)
    options = parser.parse_args()
    named[options.part](options.port)


if __name__ == "__main__":
    main()
