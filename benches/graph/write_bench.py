#!/usr/bin/env python3
"""Transactions that write, on the graph of bench.py, beside PostgreSQL. Linux only.

    pip install neo4j 'psycopg[binary]'; apt-get install postgresql
    KOTOBA_CLUSTER=target/release/kotoba-cluster benches/graph/write_bench.py --size 1000000 --nodes 3

Both run as many copies as --nodes, flush on a majority before they answer, and are serializable. PostgreSQL has a table for each label
and type, with foreign keys and indexes in both directions, and keeps no history. One client runs explicit transactions back to back.
A figure is the CPU time of all server processes for one transaction, with the half second after the last. Later compaction and
vacuum are not counted. The last line is JSON. Exit status 1: the two disagree on a result.
"""

import argparse
import contextlib
import glob
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import engines
from dataset import DATED, INDEXES, NODES, SPAN, generate
from measure import load
from statements import QUERIES

Statements = Sequence[tuple[str, str]]

UPDATE = ("MATCH (p:Person {id: $a}) SET p.seen = $n RETURN p.age", "UPDATE person SET seen = %(n)s WHERE id = %(a)s RETURNING age")
POST = ("MATCH (p:Person {id: $a}), (t:Tag {id: 0}) CREATE (p)<-[:POSTED_BY]-(:Post {id: $n, created: $low})-[:HAS_TAG]->(t)",
        "WITH m AS (INSERT INTO post(id, created) VALUES (%(n)s, %(low)s)), p AS (INSERT INTO posted_by VALUES (%(n)s, %(a)s)) "
        "INSERT INTO has_tag VALUES (%(n)s, 0)")
ROWS = "unnest(%(xs)s::bigint[], %(ys)s::bigint[]) AS r(x, y)"
UNWIND = "UNWIND range(0, size($xs) - 1) AS i WITH $xs[i] AS x, $ys[i] AS y "

# name: (transactions, [(Cypher, SQL), ...])
CASES = {
    "update": (300, [UPDATE]),
    "upsert": (300, [("MERGE (p:Person {id: 2 * $b}) SET p.age = $a",
                      "INSERT INTO person(id, age) VALUES (2 * %(b)s::bigint, %(a)s) ON CONFLICT (id) DO UPDATE SET age = excluded.age")]),
    "link": (300, [("MATCH (p:Person {id: $a}), (m:Post {id: $b}) MERGE (p)-[:LIKES]->(m)",
                    "INSERT INTO likes VALUES (%(a)s, %(b)s) ON CONFLICT DO NOTHING")]),
    "post": (300, [POST]),
    "delete": (300, [("MATCH (r:Reply {id: $a}) DETACH DELETE r", "DELETE FROM reply WHERE id = %(a)s")]),
    "five_steps": (100, [UPDATE,
                         (QUERIES["hop_in"], "SELECT id, name FROM knows JOIN person ON id = a WHERE b = %(a)s ORDER BY id"),
                         ("MATCH (m:Post {id: $b}) SET m.chars = m.chars + 1", "UPDATE post SET chars = chars + 1 WHERE id = %(b)s"),
                         ("MATCH (:Post {id: $b})<-[:LIKES]-(p) RETURN count(p)", "SELECT count(*) FROM likes WHERE b = %(b)s"),
                         ("CREATE (:Reply {id: $n})", "INSERT INTO reply(id) VALUES (%(n)s)")]),
    "then_range": (20, [POST, (QUERIES["range_top"],
                                 "SELECT id, created FROM post WHERE created >= %(low)s AND created < %(high)s ORDER BY created, id LIMIT 10")]),
    "then_degree": (20, [POST, (QUERIES["super_degree"], "SELECT count(*) FROM has_tag WHERE b = 0")]),
    "then_feed": (20, [POST, ("MATCH (:Person {id: $a})-[:KNOWS]->()-[:KNOWS]->(f) WITH DISTINCT f MATCH (f)<-[:POSTED_BY]-(m) "
                                "RETURN m.id ORDER BY m.created DESC, m.id LIMIT 20",
                                "SELECT id FROM post JOIN posted_by p ON p.a = id WHERE p.b IN (SELECT l.b FROM knows k JOIN knows l ON l.a = k.b "
                                "WHERE k.a = %(a)s) ORDER BY created DESC, id LIMIT 20")]),
    "merge_nodes": (5, [(UNWIND + "MERGE (p:Person {id: x % 2 * $n * 100000 + x}) SET p.age = y",
                         f"INSERT INTO person(id, age) SELECT x %% 2 * %(n)s::bigint * 100000 + x, y FROM {ROWS} ON CONFLICT (id) DO UPDATE SET age = excluded.age")]),
    "merge_links": (5, [(UNWIND + "MATCH (p:Person {id: x}), (m:Post {id: y}) MERGE (p)-[:LIKES]->(m)",
                         f"INSERT INTO likes SELECT x, y FROM {ROWS} ON CONFLICT DO NOTHING")]),
    "set_many": (2, [("MATCH (p:Person) WHERE p.age < 48 SET p.seen = $n", "UPDATE person SET seen = %(n)s WHERE age < 48")]),
}
TOTALS = [("MATCH (p:Person) RETURN count(*), sum(p.seen), sum(p.age)", "SELECT count(*), sum(seen)::bigint, sum(age)::bigint FROM person"),
          ("MATCH (m:Post) RETURN count(*), sum(m.chars), sum(m.created)", "SELECT count(*), sum(chars)::bigint, sum(created)::bigint FROM post"),
          ("MATCH (r:Reply) RETURN count(*)", "SELECT count(*) FROM reply"),
          ("MATCH ()-[:LIVES_IN]->(c) RETURN sum(c.id)", "SELECT sum(b)::bigint FROM lives_in"),
          ("MATCH ()-[r:LIKES]->() RETURN count(*)", "SELECT count(*) FROM likes"),
          ("MATCH ()-[r:REPLY_OF]->() RETURN count(*)", "SELECT count(*) FROM reply_of")]


class Ours(engines.Ours):
    def schema(self, kinds: object) -> None:
        for label, key in INDEXES:
            self.run(f"CREATE INDEX FOR (n:{label}) ON (n.{key})")

    def prepare(self, size: int) -> None:
        load(self, size, 1, "import")
        for label in NODES:
            self.run(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE")
        while "in the projection" not in str(self.connection.session.run("EXPLAIN MATCH (p:Person) RETURN p.age").consume().plan):
            self.run("MATCH (p:City) RETURN count(p.name)")
            time.sleep(1)

    def transact(self, statements: Statements, values: dict[str, Any]) -> list[Any]:
        with self.connection.session.begin_transaction() as tx:
            return [tx.run(text, {k: v for k, v in values.items() if "$" + k in text}).values() for text, _ in statements]


class Postgres:
    def __init__(self, port: int, copies: int) -> None:
        self.port, self.copies = port, copies
        self.servers: list[subprocess.Popen[str]] = []
        self.bin = Path(max(glob.glob("/usr/lib/postgresql/*/bin")))
        self.directory = tempfile.mkdtemp()
        self.how: dict[str, Any] = {"cwd": self.directory, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        if os.geteuid() == 0:
            shutil.chown(self.directory, "nobody")
            self.how["user"] = "nobody"

    def __enter__(self) -> "Postgres":
        return self

    def __exit__(self, *_: object) -> None:
        for server in self.servers:
            server.send_signal(3)
            server.wait()
        shutil.rmtree(self.directory)

    def serve(self, n: int) -> None:
        settings = ["listen_addresses=127.0.0.1", f"port={self.port + n}", "unix_socket_directories=", "shared_buffers=512MB", "jit=off"]
        self.servers.append(subprocess.Popen([self.bin / "postgres", "-D", str(n), *(f"--{s}" for s in settings)], **self.how))
        while subprocess.run([self.bin / "pg_isready", "-h", "127.0.0.1", "-p", str(self.port + n)], **self.how).returncode:
            assert self.servers[-1].poll() is None, "PostgreSQL does not start"
            time.sleep(0.3)

    def prepare(self, size: int) -> None:
        import psycopg  # type: ignore[import-not-found]

        subprocess.run([self.bin / "initdb", "-U", "bench", "-E", "UTF8", "--no-locale", "0"], check=True, **self.how)
        self.serve(0)
        self.db = db = psycopg.connect(host="127.0.0.1", port=self.port, user="bench", dbname="postgres", autocommit=True)

        def table(name: str, columns: str, rows: Iterable[Sequence[object]]) -> None:
            db.execute(f"CREATE TABLE {name}({columns})")
            with db.cursor().copy(f"COPY {name} FROM STDIN") as copy:
                for row in rows:
                    copy.write_row(row)

        nodes, edges = generate(size, 1)
        for label, rows in nodes.items():
            table(label, ", ".join(f"{k} {'bigint' if t is int else 'text'}" for k, t in NODES[label].items()) + ", PRIMARY KEY(id)", rows)
        for (kind, start, end), rows in edges.items():
            table(kind, "a bigint, b bigint" + ", since bigint" * (kind in DATED), rows)
            db.execute(f"ALTER TABLE {kind} ADD PRIMARY KEY(a, b), ADD FOREIGN KEY(a) REFERENCES {start} ON DELETE CASCADE, "
                       f"ADD FOREIGN KEY(b) REFERENCES {end} ON DELETE CASCADE; CREATE INDEX ON {kind}(b, a)")
        for label, key in INDEXES:
            db.execute(f"CREATE INDEX ON {label}({key})")
        db.execute("VACUUM ANALYZE")
        for n in range(1, self.copies):
            source = ["-h", "127.0.0.1", "-p", str(self.port), "-U", "bench"]
            subprocess.run([self.bin / "pg_basebackup", *source, "-R", "-c", "fast", "-D", str(n)], check=True, **self.how)
            self.serve(n)
        if self.copies > 1:
            db.execute(f"ALTER SYSTEM SET synchronous_standby_names = 'ANY {self.copies // 2} (*)'")
            db.execute("SELECT pg_reload_conf()")
        while db.execute("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'").fetchone()[0] < self.copies - 1:
            time.sleep(0.3)
        db.execute("SET default_transaction_isolation = serializable")

    def cpu(self) -> float:
        parents, total = {s.pid for s in self.servers}, 0.0
        for stat in Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                pid, fields = int(stat.parent.name), stat.read_text().rsplit(")", 1)[1].split()
                if pid in parents or int(fields[1]) in parents:
                    total += time.clock_gettime((~pid << 3) | 2) + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
        return total

    def transact(self, statements: Statements, values: dict[str, Any]) -> list[Any]:
        with self.db.transaction():
            cursors = [self.db.execute(text, values) for _, text in statements]
            return [list(map(list, c.fetchall())) if c.description else [] for c in cursors]


def measure(engine: Ours | Postgres, name: str, size: int, repeat: int) -> tuple[float, list[Any]]:
    count, statements = CASES[name]
    count *= repeat
    r, people, sets = random.Random(name), range(size // 50), []
    for _ in range(count + 1):
        low = r.randrange(SPAN)
        sets.append({"a": r.choice(people), "b": r.choice(people), "n": r.randrange(10**9, 10**12), "low": low, "high": low + SPAN // 1000,
                     "xs": r.sample(people, 1000), "ys": r.sample(people, 1000)})
    engine.transact(statements, sets.pop())
    time.sleep(0.5)
    before = engine.cpu()
    answers = [engine.transact(statements, values) for values in sets]
    time.sleep(0.5)
    return 1000 * (engine.cpu() - before) / count, answers + engine.transact(TOTALS, {})


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--size", type=int, default=100_000, help="relationships, at least 50,000")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--partitions", type=int)
    parser.add_argument("--repeat", type=int, default=1, help="so many times the transactions: idle work weighs less")
    parser.add_argument("--cases", nargs="*", choices=CASES, default=list(CASES))
    parser.add_argument("--port", type=int, default=31400)
    options = parser.parse_args()
    ratios, differing = {}, []
    with tempfile.TemporaryDirectory() as directory, Postgres(options.port + 50, options.nodes) as peer, \
            Ours(Path(directory), options.port, options.nodes, options.partitions) as ours:
        peer.prepare(options.size)
        ours.prepare(options.size)
        print("| CPU ms | ours | PostgreSQL | ratio |\n|---|--:|--:|--:|")
        for name in options.cases:
            (cost, answers), (peer_cost, peer_answers) = (measure(e, name, options.size, options.repeat) for e in (ours, peer))
            ratios[name] = round(cost / peer_cost, 2)
            differing += [name] * (answers != peer_answers)
            print(f"| {name} | {cost:.2f} | {peer_cost:.2f} | {ratios[name]} |", flush=True)
        peak = ours.peak_mib()
    print(json.dumps({"geometric_mean": round(statistics.geometric_mean(ratios.values()), 2), "worst": max(ratios.values()), "peak_mib": peak, "differing": differing}))
    return bool(differing)


if __name__ == "__main__":
    sys.exit(main())
