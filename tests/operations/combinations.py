#!/usr/bin/env python3
"""Five nodes run reverts, erasures, searches, schema changes, backups and single writes together, with a retention, kills and
rebuilds. Each client knows what its part of the graph must be. Memory and disk must level off. Uses twelve ports."""

import collections
import itertools
import random
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import mean

from neo4j import GraphDatabase
from neo4j.exceptions import ClientError, DriverError, Neo4jError
from nodes import Nodes, arguments, until

SETTINGS = """rebuild_after = "10s"
[log]
segment_bytes = 4194304
disk_budget_bytes = 16777216
[store]
write_buffer_bytes = 8388608
"""
OWN = "MATCH (n:Item {owner: $owner})"
NODES_MAX = 30
# Disk use swings by a factor of two within a minute, with log segments, compactions and snapshots. Only means of many samples show a trend.
QUARTER_SAMPLES = 150

parser = arguments(__doc__)
parser.add_argument("--minutes", type=float, default=20)
options = parser.parse_args()
done, stop = collections.Counter(), threading.Event()


class Cluster(Nodes):
    def __init__(self):
        super().__init__(options)
        self.addresses, self.processes = [f"127.0.0.1:{self.port + node}" for node in range(5)], {}
        (self.directory / "settings.toml").write_text(SETTINGS)
        for node in range(5):
            self.launch(node)
        until("the level has risen", lambda: self.status().get("feature_level", 0) >= 10)
        self.driver = self.enter_context(GraphDatabase.driver(f"neo4j://127.0.0.1:{self.port + 6}"))

    def identity(self, node):
        return [f"--node-id=n{node}", f"--address=127.0.0.1:{self.port + node}", f"--data-dir={self.directory}/n{node}"]

    def launch(self, node):
        line = [self.program, *self.identity(node), f"--bolt-address=127.0.0.1:{self.port + 6 + node}", "--partitions=8"]
        line += [f"--config={self.directory}/settings.toml", "--peers=" + ",".join(self.addresses)]
        self.processes[node] = self.spawn(line, f"n{node}", stdout=subprocess.DEVNULL)

    def query(self, statement, **parameters):
        """Retries until it succeeds, so each statement must be idempotent."""
        deadline = time.monotonic() + 120
        while True:
            try:
                with self.driver.session() as session:
                    return session.run(statement, parameters).values()
            except (Neo4jError, DriverError) as error:
                if isinstance(error, ClientError) and not error.is_retryable() or time.monotonic() > deadline:
                    raise
                done["retries"] += 1
                time.sleep(0.2)

    def run(self, *words, ends=(0,)):
        """The same for a command."""
        def attempt():
            result = subprocess.run([self.program, *words, "--endpoints=" + ",".join(self.addresses)], capture_output=True, text=True)
            return result if result.returncode in ends else print(words, result.stderr.strip(), flush=True)

        return until(f"{words} succeeds", attempt).stdout.strip()

    def usage(self):
        """The largest memory and the largest directory, in MiB."""
        running = [process.pid for process in self.processes.values() if process.poll() is None]
        memory = max(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in running) >> 8
        sizes = subprocess.run(["du", "-sm", *(self.directory / f"n{node}" for node in range(5))], capture_output=True, text=True)
        return memory, max(int(line.split()[0]) for line in sizes.stdout.splitlines())


def undo_accident(cluster, owner, witness):
    cluster.query("CALL db.retention.hold($owner, duration('PT20S'))", owner=owner)
    [[element]] = cluster.query(f"{OWN} WHERE n.id = $id RETURN elementId(n)", owner=owner, id=witness)
    cluster.query(f"{OWN} {random.choice(['DETACH DELETE n', 'WHERE n.value >= 0 SET n.value = -1'])}", owner=owner)
    commit = cluster.query("CALL db.history($element) YIELD commit", element=element)[-1][0]
    cluster.query("CALL db.revert($commit)", commit=commit)


def use_statements(cluster, owner):
    values, links = {}, set()
    for turn in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
        some = random.choice(list(values) or [None])
        step = random.choices(["create", "update", "delete", "revert", "erase"], [40, 40, 20, 8, 0.3])[0] if values else "create"
        step = "delete" if step == "create" and len(values) == NODES_MAX else step
        if step == "create":
            cluster.query(f"MERGE (new:Item {{owner: $owner, id: $id}}) SET new.value = 0, new.text = $text WITH new "
                          f"{OWN} WHERE n.id = $other MERGE (new)-[:LINK]->(n)",
                          owner=owner, id=turn, other=some, text=f"{owner} {random.randbytes(1000).hex()}")
            values[turn] = 0
            links |= {(turn, some)} if some is not None else set()
        elif step == "update":
            cluster.query(f"{OWN} WHERE n.id = $id SET n.value = $value", owner=owner, id=some, value=turn)
            values[some] = turn
        elif step == "revert":
            undo_accident(cluster, owner, some)
        else:
            removal = "DETACH DELETE n" if step == "delete" else "CALL db.erase(n, {wait: duration('PT5S')}) YIELD nodes RETURN nodes"
            cluster.query(f"{OWN} WHERE n.id = $id {removal}", owner=owner, id=some)
            del values[some]
            links = {link for link in links if some not in link}
        found = cluster.query(f"{OWN} RETURN n.id, n.value, COLLECT {{ MATCH (n)-->(m) RETURN m.id }}", owner=owner)
        expected = [[id, value, [end for start, end in links if start == id]] for id, value in values.items()]
        assert sorted(found) == sorted(expected), (owner, step, some, sorted(found), sorted(expected))
        hits = cluster.query("CALL db.index.fulltext.queryNodes('texts', $owner) YIELD node RETURN node.id", owner=owner)
        assert sorted(hits) == sorted([id] for id in values), (owner, step, hits)
        done[step] += 1


def use_single_writes(cluster):
    """A key returns before or after its tombstone is purged, and never with its old relationships."""
    hub = cluster.run("node", "create", "--key=hub")
    count = "MATCH (hub)-[r]-() WHERE elementId(hub) = $hub RETURN count(r)"
    while not stop.is_set():
        node = cluster.run("node", "create", f"--key=guest {int(random.expovariate(1 / 60))}")
        assert cluster.query(count, hub=hub) == [[0]]
        cluster.run("edge", "create", hub, "invites", node)
        cluster.run("edge", "create", node, "visits", hub)
        assert cluster.query(count, hub=hub) == [[2]]
        cluster.run("node", "delete", node)
        done["single writes"] += 4
        stop.wait(0.3)


def administer(cluster):
    while not stop.wait(15):
        cluster.query(random.choice(["CREATE CONSTRAINT ids IF NOT EXISTS FOR (n:Item) REQUIRE (n.owner, n.id) IS UNIQUE",
                                     "DROP CONSTRAINT ids IF EXISTS"]))
        cluster.run("backup", cluster.directory / "backup")
        shutil.rmtree(cluster.directory / "backup")
        done["backups and schema changes"] += 1


def kill_nodes(cluster):
    # The longer pause starts a rebuild.
    pauses = itertools.cycle([25, 1, 1])
    while not stop.wait(25):
        node, begun = random.randrange(5), len(cluster.logged("a new replica begins"))
        cluster.processes[node].kill()
        stop.wait(next(pauses))
        done["replicas rebuilt"] += len(cluster.logged("a new replica begins")) - begun
        cluster.launch(node)
        done["kills"] += 1


def check_restore(cluster):
    graph, backup = sorted(cluster.run("export").splitlines()), cluster.directory / "backup"
    cluster.run("backup", backup)
    subprocess.run([cluster.program, "restore", backup, *cluster.identity(5)], check=True, capture_output=True)
    cluster.spawn([cluster.program, *cluster.identity(5), "--bolt-address=off"], "n5", stdout=subprocess.DEVNULL)
    cluster.addresses = [f"127.0.0.1:{cluster.port + 5}"]
    assert sorted(cluster.run("export").splitlines()) == graph


with Cluster() as cluster, ThreadPoolExecutor(6) as pool:
    cluster.query("CALL db.retention.set(duration('PT20S'))")
    cluster.query("CREATE FULLTEXT INDEX texts IF NOT EXISTS FOR (n:Item) ON EACH [n.text]")
    tasks = [pool.submit(use_statements, cluster, owner) for owner in ("ash", "birch", "cedar")]
    tasks += [pool.submit(task, cluster) for task in (use_single_writes, administer, kill_nodes)]
    for task in tasks:
        task.add_done_callback(lambda _: stop.set())
    samples = []
    try:
        while len(samples) < 4 * QUARTER_SAMPLES and not stop.wait(15 * options.minutes / QUARTER_SAMPLES):
            samples.append(cluster.usage())
            if len(samples) % (QUARTER_SAMPLES // 5) == 0:
                print(f"{25 * len(samples) // QUARTER_SAMPLES} %: memory and disk {samples[-1]} MiB, {dict(done)}", flush=True)
    finally:
        stop.set()
    for task in tasks:
        task.result()
    cluster.run("verify")
    check_restore(cluster)
    assert cluster.logged("panicked") == [] and done["replicas rebuilt"] > 0
    for name, series in zip(("memory", "disk"), zip(*samples, strict=True), strict=True):
        quarters = [round(mean(series[start:start + QUARTER_SAMPLES]), 1) for start in range(0, len(series), QUARTER_SAMPLES)]
        print(f"mean {name} by quarter: {quarters} MiB")
        assert quarters[3] <= 1.25 * quarters[1], f"{name} keeps growing"
    print("passed")
