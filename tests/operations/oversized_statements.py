#!/usr/bin/env python3
"""Three nodes of 1 GiB each get generated oversized or endless statements, several at once.

Each statement must finish or get a clear error. No node may die, no election may happen, and another client must keep getting
answers. Needs Linux, prlimit, the neo4j driver and an optimised program.
"""

import collections
import logging
import os
import random
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from neo4j import GraphDatabase, Query
from neo4j.exceptions import Neo4jError
from nodes import Nodes, arguments, until

MEMORY = 1 << 30
# Seconds that the other client may wait, and that a statement may run past its timeout.
ANSWER_MAX, OVERRUN_MAX = 5, 15
# Errors that say which limit was reached.
CLEAR = re.compile(
    r"TransactionOutOfMemoryError|TransactionTimedOut|NoThreadsAvailable"
    r"|(ArgumentError|SyntaxError|Request\.Invalid).*(more than|too |longer than|are possible|at most|limit)",
    re.DOTALL | re.IGNORECASE,
)
DATA = [
    "UNWIND range(1, 3000) AS i CREATE (:Person {id: i, name: 'person ' + toString(i)})",
    "CREATE (h:Hub) WITH h MATCH (p:Person) UNWIND range(1, 6) AS i CREATE (p)-[:LIKES]->(h)",
    "UNWIND range(1, 30) AS i CREATE (:Mesh {id: i})",
    "MATCH (a:Mesh), (b:Mesh) WHERE a.id < b.id CREATE (a)-[:LINK]->(b)",
    # 160 MiB of text, and lists that take 190 MiB once decoded: neither fits in one statement.
    *["MATCH (h:Hub) UNWIND range(1, 16) AS i CREATE (h)-[:HAS]->(:Document {kind: 1, text: $text})"] * 40,
    *["MATCH (h:Hub) UNWIND range(1, 20) AS i CREATE (h)-[:HAS]->(:Vector {kind: 1, items: $items})"] * 10,
]
# Reads over more data than a statement may hold, which must succeed on an otherwise idle cluster.
STREAMED = {
    "MATCH (d:Document) RETURN sum(size(d.text))": 640 << 18,
    "MATCH (v:Vector) RETURN sum(size(v.items))": 200 * 25_000,
    "MATCH (:Hub)-[:HAS]->(n) RETURN sum(n.kind)": 840,
}


class Generator(random.Random):
    def size(self, low, high):
        """A number between two powers of ten."""
        return int(10 ** self.uniform(low, high))

    def text(self, low, high):
        return f"reduce(s = 'a', k IN range(1, {self.randint(low, high)}) | s + s)"

    def endless(self):
        n = self.size(4.3, 5)
        return self.choice([
            f"reduce(s = 0, i IN range(1, {n}) | s + reduce(t = 0, j IN range(1, {n}) | t + i * j % 7))",
            f"any(i IN range(1, {n}) WHERE any(j IN range(1, {n}) WHERE i + j < 0))",
            f"size([i IN range(1, {n}) WHERE -i IN [j IN range(1, {n}) | i + j]])",
            f"size([i IN range(1, {n}) WHERE {self.text(5, 12)} + toString(i) =~ '(a+)+\\\\1b'])",
        ])

    def oversized(self):
        n, rounds = self.size(3.3, 5), self.randint(26, 60)
        return self.choice([
            f"range(1, {self.size(6.5, 12)})",
            f"[i IN range(1, {n}) | [j IN range(1, {n}) | {{a: i, b: toString(j)}}]]",
            f"[i IN range(1, {n}) | {self.text(15, 22)} + toString(i)]",
            f"[t IN [{self.text(16, 22)}] | [i IN range(1, {n}) | t]][0]",
            f"reduce(l = [1], i IN range(1, {rounds}) | l + l)",
            f"reduce(l = [1], i IN range(1, {rounds}) | [l, l])",
            f"reduce(m = {{}}, i IN range(1, {rounds}) | {{a: m, b: m}})",
            f"reduce(l = [], i IN range(1, {n * 100}) | [l])",
            f"replace({self.text(12, 20)}, 'a', {self.text(12, 20)})",
            f"split({self.text(22, 25)}, '')",
            f"toUpper({self.text(23, 34)})",
        ])

    def expression(self):
        value = self.choice([self.endless, self.oversized, self.oversized])()
        return self.choice([
            "RETURN @",
            "WITH @ AS x RETURN x = x",
            "UNWIND range(1, 5000) AS r WITH r, @ AS x ORDER BY x RETURN count(DISTINCT x)",
            "MATCH (p:Person) WHERE [p.id, @][p.id % 2] = p.name RETURN count(p)",
            "WITH @ AS x MATCH (p:Person {name: x}) RETURN p",
            "CREATE (:Junk {value: @})",
            "CREATE (:Junk) RETURN @",
            "MERGE (:Junk {value: @})",
        ]).replace("@", value), {}

    def rows(self):
        source = self.choice([
            "MATCH (a:Person), (b:Person), (c:Person) WITH [a, b, c] AS x",
            "MATCH (a:Person)-->(:Hub)<--(b) WITH {a: a.name, b: b.name + a.name} AS x",
            "MATCH x = (:Mesh {id: 1})-[*]-()",
            "MATCH (a:Person), (b:Person) WHERE a <> b MATCH x = allShortestPaths((a)-[:LIKES*]-(b))",
            "UNWIND range(1, 99999) AS a UNWIND range(1, 99999) AS b WITH toString(a * b) AS x",
            "MATCH (x:Document)",
            "MATCH (x:Vector)",
            "MATCH (x)",
            "MATCH (:Hub)-[:HAS]->(x)",
            "UNWIND range(1, 500) AS i MATCH (x:Document {kind: i / i})",
            "MATCH (p:Person) WITH [(p)-->(:Hub)--(o) | o] AS x",
        ])
        sink = self.choice([
            "RETURN size(collect(x))",
            "RETURN count(DISTINCT x)",
            "WITH x ORDER BY x DESC RETURN count(x)",
            "WITH x, count(*) AS n RETURN max(n)",
            "RETURN count(x)",
            "RETURN x",
            "CREATE (:Junk) RETURN x",
        ])
        return f"{source} {sink}", {}

    def write(self):
        return self.choice([
            f"UNWIND range(1, {self.size(4, 7)}) AS i CREATE (:Junk {{i: i}})",
            f"WITH {self.text(16, 21)} AS t UNWIND range(1, {self.size(1, 4)}) AS i CREATE (:Junk {{t: t}})",
            "FOREACH (i IN range(1, 9999) | FOREACH (j IN range(1, 9999) | CREATE (:Junk)-[:TO]->(:Junk)))",
            "MATCH (a:Person), (b:Person) MERGE (a)-[:JUNK]->(b)",
            "MATCH (d:Document) SET d.copy = d.text + 'x'",
            "UNWIND range(1, 200000) AS i CALL (i) { CREATE (:Junk) } IN TRANSACTIONS OF 10 ROWS",
        ]), {}

    def long_text(self):
        head, piece, tail = self.choice([
            ("RETURN size([0", ",#", "])"),
            ("RETURN 0", "+1", " AS x"),
            ("RETURN 0", ", # AS c#", ""),
            ("WITH 0 AS x", " WITH x + # AS x", " RETURN x"),
            ("RETURN 0 AS x", " UNION RETURN # AS x", ""),
            ("MATCH (:Mesh)", "--()", " RETURN count(*)"),
            ("MATCH (:Mesh)", ", (n#:Mesh)", " RETURN count(*)"),
            ("MATCH (p:Person) WHERE false", " OR p.id = -#", " RETURN count(p)"),
            ("RETURN ", "[", "1"),
        ])
        count = self.size(3.5, 6.1) // len(piece.replace("#", "12345"))
        return head + "".join(piece.replace("#", str(i)) for i in range(count)) + tail, {}

    def parameters(self):
        value = self.choice([
            lambda: list(range(self.size(4, 5.5))),
            lambda: [{"a": 1}] * self.size(4, 5.2),
            lambda: ["x" * self.size(5, 6.3)] * 10,
        ])()
        return self.choice([
            "RETURN size([a IN $p | [b IN $p | [a, b]]])",
            "UNWIND $p AS a UNWIND $p AS b RETURN count(a = b)",
            "MATCH (p:Person) WHERE any(a IN $p WHERE a = p.name) RETURN count(p)",
            "RETURN [i IN range(1, 9999) | $p]",
        ]), {"p": value}


def outcome(drivers, seed, kind=None):
    """Runs the statement of a seed. Returns its kind of outcome, and a complaint if that is wrong."""
    draw = Generator(seed)
    kinds = [draw.expression, draw.rows, draw.write, draw.long_text, draw.parameters]
    text, parameters = draw.choices(kinds, [8, 6, 2, 2, 1])[0]()
    driver, timeout = draw.choice(drivers), draw.choice([0.05, 0.3, 1, 1, 3])
    if kind == "endless":
        text, parameters, timeout = f"RETURN {draw.endless()}", {}, 3
    began, name, problem = time.monotonic(), "finished", None
    try:
        with driver.session(fetch_size=20, disable_auto_commit_retries=True) as session:
            if draw.random() < 0.25 and "IN TRANSACTIONS" not in text:
                with session.begin_transaction(timeout=timeout) as transaction:
                    transaction.run(text, parameters).consume()
            else:
                session.run(Query(text, timeout=timeout), parameters).consume()
    except Neo4jError as error:
        name = error.code.rpartition(".")[2]
        if not CLEAR.search(f"{error.code} {error.message}") and name != "Outdated":
            problem = error.message
    except Exception as error:
        name, problem = type(error).__name__, str(error)
    # The driver needs seconds to encode large parameters.
    if (took := time.monotonic() - began) > timeout + OVERRUN_MAX * (4 if parameters else 1):
        problem = f"took {took:.0f} s"
    return name, problem and f"seed {seed}: {text[:200]}\n  {name}: {problem[:300]}"


def value(driver, text, /, **parameters):
    with driver.session(disable_auto_commit_retries=True) as session:
        return session.run(text, parameters).value()


def probe(drivers, stop):
    """Reads and writes at each node in turn. Returns the seconds that each answer took."""
    waits = []
    while not stop.wait(0.1):
        for driver in drivers:
            for text in ["MATCH (p:Person {id: 7}) RETURN p.id", "CREATE (p:Probe {id: 7}) RETURN p.id"]:
                began = time.monotonic()
                assert value(driver, text) == [7]
                waits.append(time.monotonic() - began)
    return sorted(waits)


def watch_memory(processes, stop):
    """Returns the highest data segment and resident set of any node, in MiB."""
    peaks = collections.Counter()
    while not stop.wait(0.05):
        for process in processes:
            for name, size in re.findall(r"(VmData|VmHWM):\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                peaks[name] = max(peaks[name], int(size) >> 10)
    return dict(peaks)


def terms(nodes):
    """The Raft term of every replica."""
    found = re.findall(r"'term': (\d+)", repr(nodes.status()))
    assert found, "the status names no terms"
    return found


class ThreadDriver(threading.local):
    """One per thread: after a failed transaction, driver 6.4 uses a connection that is back in its pool."""

    def __init__(self, nodes, address):
        self.session = nodes.enter_context(GraphDatabase.driver(f"bolt://{address}")).session


def start(nodes):
    bolt = [f"127.0.0.1:{nodes.port + 5 + node}" for node in range(3)]
    processes = [
        nodes.spawn(
            ["prlimit", "--core=0", f"--data={MEMORY}", nodes.program, f"--node-id=n{node}", f"--address={address}",
             f"--bolt-address={bolt[node]}", f"--data-dir={nodes.directory}/n{node}", "--peers=" + ",".join(nodes.addresses)],
            f"n{node}",
            env={**os.environ, "TOKIO_WORKER_THREADS": "1"},
            # Linux shares the CPUs between sessions: as on separate machines, the clients cannot starve a node.
            start_new_session=True,
        )
        for node, address in enumerate(nodes.addresses)
    ]
    until("the cluster serves", lambda: nodes.status().get("serving"))
    return processes, [ThreadDriver(nodes, address) for address in bolt]


def main():
    parser = arguments(__doc__)
    parser.add_argument("--seed", type=int, default=0, help="of the first statement; each further one adds 1")
    parser.add_argument("--statements", type=int, default=1000)
    parser.add_argument("--clients", type=int, default=8)
    options = parser.parse_args()
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    with Nodes(options) as nodes, ThreadPoolExecutor(2) as watchers:
        processes, drivers = start(nodes)
        for text in DATA:
            value(drivers[0], text, text="x" * (1 << 18), items=[1] * 25_000 if "$items" in text else None)
        for text, expected in STREAMED.items():
            assert value(drivers[1], text) == [expected], text
        # A new cluster spreads its leaders after 25 quiet seconds.
        until("leaders have settled", lambda: terms(nodes) == (time.sleep(30) or terms(nodes)))
        before, stop = terms(nodes), threading.Event()
        probing, memory = watchers.submit(probe, drivers, stop), watchers.submit(watch_memory, processes, stop)
        try:
            with ThreadPoolExecutor(options.clients) as clients:
                seeds = range(options.seed, options.seed + options.statements)
                outcomes = list(clients.map(lambda seed: outcome(drivers, seed), seeds))
            with ThreadPoolExecutor(48) as clients:
                outcomes += clients.map(lambda seed: outcome(drivers[:1], seed, "endless"), range(48))
        finally:
            stop.set()
        problems = [problem for _, problem in outcomes if problem]
        print(*problems[:20], dict(collections.Counter(name for name, _ in outcomes)), sep="\n")
        print("peak MiB:", memory.result())
        assert [process.poll() for process in processes] == [None] * 3, nodes.logged("alloc") + nodes.logged("stack")
        assert memory.result()["VmData"] << 20 < MEMORY * 3 // 4, "mapped memory creeps toward the limit"
        waits = probing.result()
        print(f"other client: {len(waits)} answers, median {waits[len(waits) // 2]:.3f} s, slowest {waits[-1]:.3f} s")
        assert not nodes.logged("panicked"), nodes.logged("panicked")
        print("stalls of a node:", len(nodes.logged("stood still")))
        after = terms(nodes)
        assert len(after) == len(before), "a node does not report its status"
        elections = sum(old != new for old, new in zip(before, after, strict=True))
        assert not elections, "\n".join([f"{elections} replicas saw an election", *nodes.logged("stood still")[-20:]])
        assert not problems and waits[-1] < ANSWER_MAX
        until("only SHOW TRANSACTIONS itself is left", lambda: len(value(drivers[0], "SHOW TRANSACTIONS")) == 1)


if __name__ == "__main__":
    main()
