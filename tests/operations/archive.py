"""Continuous backup under load, failover, erasure, an outage of the store and the loss of all disks. Uses twenty ports."""

import contextlib
import datetime
import json
import shutil
import subprocess
import time

from copies import TRANSFER, fill, has_schema, transfers
from databases import PASSWORD, alone, column, refused
from nodes import arguments, until
from production import Production
from seaweed import Seaweed

NODES = "MATCH (n) RETURN [elementId(n), id(n), labels(n), properties(n)] ORDER BY elementId(n)"
EDGES = "MATCH (a)-[r]->(b) RETURN [elementId(r), id(r), elementId(a), elementId(b), type(r), properties(r)] ORDER BY elementId(r)"
HISTORY = "MATCH (a:Account {i: 1}) CALL db.history(a) YIELD timestamp, commit, user, properties RETURN [timestamp, commit, user, properties]"
PEOPLE = "MATCH (p:Person) RETURN [p.name, p.mail, COUNT { (p)--() }] ORDER BY p.name"


class Directory:
    def __init__(self, nodes):
        self.url = nodes.directory / "the archive"
        self.url.mkdir()

    def stop(self):
        self.url.rename(self.url.with_name("unmounted"))

    def start(self):
        self.url.with_name("unmounted").rename(self.url)


class Archived(Production):
    def __init__(self, options):
        super().__init__(options, options.nodes)
        self.options, self.keys, self.store = options, [], None

    def prepare(self):
        self.store = Seaweed(self, self.port + 12) if self.options.s3 else Directory(self)
        self.flags = [f"--archive={self.store.url}", "--archive-interval=200ms", "--partitions=4"]
        if self.options.s3:
            subprocess.run("age-keygen -o secret && age-keygen -y secret > public", shell=True, cwd=self.directory, check=True, capture_output=True)
            self.flags.append(f"--archive-recipients-file={self.directory}/public")
            self.keys = [f"--identity-file={self.directory}/secret"]
        self.launch_all()

    def archive(self, command, *words, fails=False):
        said = self.run("archive", command, self.store.url, *self.keys, *words, "--output=json", fails=fails)
        return said if fails else json.JSONDecoder().raw_decode(said)[0]

    def failures(self):
        return sum(self.metric(node, "archive_failures_total") for node in self.processes)

    def until_archived(self, database="neo4j"):
        [now] = column(self.driver(), database, "CALL db.timestamp()")
        until("the archive has the database", lambda: self.succeeds("archive", "list", self.store.url, "--database", database))
        until("it has the present", lambda: any(period["to"]["timestamp"] >= now for period in self.archive("list", "--database", database)[0]["periods"]))
        return now

    @contextlib.contextmanager
    def restored(self, *words):
        """Yields a driver of a new cluster, and the timestamp of each of its databases."""
        own = ["--node-id=new", f"--address={self.addresses[5]}", f"--data-dir={self.directory}/new"]
        summary = self.archive("restore", *own, *words)
        with self.spawn([self.program, *own, f"--bolt-address=127.0.0.1:{self.port + 11}"], "new") as node:
            try:
                until("it serves", lambda: self.succeeds("query", "MATCH (n) RETURN count(n)", f"--endpoints={self.addresses[5]}"))
                self.run("verify", f"--endpoints={self.addresses[5]}")
                yield self.driver(5), {database["database"]: database["timestamp"] for database in summary["databases"]}
            finally:
                node.kill()
        shutil.rmtree(self.directory / "new")


def contents(driver, database, timestamp=None):
    return [column(driver, database, f"AS OF {timestamp} {statement}" if timestamp else statement) for statement in (NODES, EDGES, HISTORY)]


def all_databases_come_back_after_a_failover_and_the_loss_of_all_disks(cluster):
    driver = cluster.driver()
    for statement in "CREATE DATABASE acme OPTIONS {quotaMiB: 900}", f"CREATE USER ann SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED", "GRANT ROLE reader ON DATABASE acme TO ann":
        alone(driver, "system", statement)
    for database in "neo4j", "acme":
        fill(driver, database, cluster.options.relationships)
    with transfers(driver, "neo4j", may_fail=True), transfers(driver, "acme", may_fail=True):
        cluster.until_archived()
        [leader] = until("a node leads", lambda: [node for node in cluster.processes if cluster.metric(node, 'raft_leader{group="meta"}')])
        cluster.kill(leader)
        time.sleep(1)
        cluster.launch_one(leader)
        cluster.until_up()
        alone(cluster.driver(), "system", "ALTER DATABASE acme SET OPTION partitions 3")
        promised = {database: cluster.until_archived(database) for database in ("neo4j", "acme")}
    load = cluster.bench(2, 60)
    time.sleep(2)
    cluster.kill(*range(cluster.count))
    load.kill()
    with cluster.restored() as (new, timestamps):
        # The old cluster is started again only to compare.
        cluster.launch_all()
        for database, timestamp in promised.items():
            assert contents(new, database) == contents(cluster.driver(), database, timestamps[database])
            assert len(column(new, database, HISTORY)) >= len(column(cluster.driver(), database, f"AS OF {timestamp} {HISTORY}")) > 1
            has_schema(new, database)
        assert column(new, "system", "SHOW DATABASE acme YIELD partitions, quotaMiB RETURN [partitions, quotaMiB]") == [[3, 900]]
        ann = cluster.driver(5, user="ann")
        assert contents(ann, "acme") == contents(new, "acme")
        refused("Forbidden", alone, ann, "acme", "CREATE ()")
        refused("Forbidden", alone, ann, "neo4j", NODES)


def an_earlier_time_has_its_schema_and_users_but_nothing_that_was_erased_later(cluster):
    driver = cluster.driver()
    column(driver, "neo4j", "CREATE (:Person {name: 'a', mail: 'a@old'})<-[:KNOWS]-(:Person {name: 'b', mail: 'b@old'})-[:KNOWS]->(:Person {name: 'c'})")
    cluster.until_archived()
    time.sleep(0.5)
    then = datetime.datetime.now(datetime.UTC).isoformat()
    time.sleep(0.5)
    column(driver, "neo4j", "MATCH (p:Person) SET p.mail = 'new'")
    column(driver, "neo4j", "DROP INDEX texts")
    cluster.until_archived("acme")
    for statement in "DROP USER ann", "DROP DATABASE acme":
        alone(driver, "system", statement)
    cluster.until_archived()
    for name, history_only in ("a", "false"), ("b", "true"):
        alone(driver, "neo4j", f"MATCH (p:Person {{name: '{name}'}}) CALL db.erase(p, {{historyOnly: {history_only}}}) YIELD nodes RETURN nodes")
    now = cluster.until_archived()
    with cluster.restored("--as-of", then) as (new, _):
        assert column(new, "neo4j", PEOPLE) == [["b", "new", 1], ["c", None, 1]]
        has_schema(new, "neo4j")
        assert column(cluster.driver(5, user="ann"), "acme", NODES)
    cluster.archive("fetch", cluster.directory / "fetched", "--as-of", now)
    saved = b"".join(file.read_bytes() for file in (cluster.directory / "fetched").iterdir())
    assert b"KNOWS" in saved and b"@old" not in saved
    cluster.run("load", cluster.directory / "fetched", "again")
    assert contents(driver, "again") == contents(driver, "neo4j")
    cluster.until_archived("again")


def a_missing_or_damaged_object_is_named(cluster):
    if cluster.options.s3:
        assert "--identity-file" in cluster.run("archive", "verify", cluster.store.url, fails=True)
        return
    column(cluster.driver(), "neo4j", TRANSFER, i=1)
    cluster.until_archived()
    cluster.kill(*range(cluster.count))
    objects = {kind: sorted(cluster.store.url.glob(f"*/0/*.{kind}")) for kind in ("full", "changes", "erasures", "json")}
    # After a change of leader, segments overlap and a full backup may be repeated. A restore can then do without either one.
    for superseded in objects["full"][:-1]:
        superseded.unlink()
    ranges = {path: [int(bound) for bound in path.name.split("-")[:2]] for path in objects["changes"] + objects["erasures"]}
    needed = [path for path, (end, start) in ranges.items() if sum(start < its_end and its_start < end for its_end, its_start in ranges.values()) == 1]
    changes, erasures = ([path for path in objects[kind] if path in needed] for kind in ("changes", "erasures"))
    for path in objects["full"][-1], changes[-3], erasures[0], max(needed), objects["json"][0]:
        whole = path.read_bytes()
        for spoil in path.unlink, lambda path=path, whole=whole: path.write_bytes(whole[:-9] + bytes([whole[-9] ^ 1]) + whole[-8:]):
            spoil()
            assert path.name in cluster.archive("verify", fails=True), path
            assert path.name in cluster.archive("fetch", cluster.directory / "partial", fails=True), path
            assert not (cluster.directory / "partial").exists()
        path.write_bytes(whole)
    cluster.launch_all()


def an_outage_beyond_the_retention_leaves_a_gap_and_stops_nothing(cluster):
    driver = cluster.driver()
    cluster.run("retention", "2s")
    column(driver, "neo4j", "CREATE (:Person {name: 'd'})")
    cluster.until_archived()
    # No segment reaches this time: only the checkpoint says that nothing has changed.
    before = cluster.until_archived()
    cluster.store.stop()
    column(driver, "neo4j", TRANSFER, i=1)
    [within] = column(driver, "neo4j", "CALL db.timestamp()")
    column(driver, "neo4j", TRANSFER, i=1)
    alone(driver, "neo4j", "MATCH (p:Person {name: 'd'}) CALL db.erase(p) YIELD nodes RETURN nodes")
    until("history is collected", lambda: len(column(driver, "neo4j", HISTORY)) == 1)
    assert max(cluster.metric(node, "archive_lag_seconds") for node in cluster.processes) >= 4
    until("status tells", lambda: "the archive is falling behind" in cluster.run("status"))
    retries = cluster.failures() + cluster.count + 1
    until("the archivers have retried", lambda: cluster.failures() >= retries)
    cluster.store.start()
    cluster.until_archived()
    assert 1 <= len(warnings := cluster.logged("has a gap")) <= cluster.count, warnings
    assert len(cluster.archive("list", "--database=neo4j")[0]["periods"]) == 2
    assert "is not archived" in cluster.archive("fetch", cluster.directory / "gap", "--as-of", within, fails=True)
    with cluster.restored("--database=neo4j", "--as-of", before) as (new, _):
        assert [name for name, *_ in column(new, "neo4j", PEOPLE)] == ["b", "c"]


def expiry_keeps_the_newest_full_backup(cluster):
    assert cluster.archive("expire", "--keep=1h")["objects"] == 0
    assert cluster.archive("expire", "--keep=0s", "--dry-run")["objects"] == cluster.archive("expire", "--keep=0s")["objects"] > 0
    assert len(cluster.archive("list", "--database=neo4j")[0]["full_backups"]) == 1
    assert cluster.archive("verify")["problems"] == []
    with cluster.restored("--without=again", "--partitions=7") as (new, timestamps):
        assert list(timestamps) == ["neo4j"]
        assert contents(new, "neo4j") == contents(cluster.driver(), "neo4j")


parser = arguments(__doc__)
parser.add_argument("--s3", action="store_true", help="encrypted, in SeaweedFS; needs `weed` and `age-keygen`")
parser.add_argument("--nodes", type=int, default=3, choices=(3, 5))
parser.add_argument("--relationships", type=int, default=1000)
with Archived(parser.parse_args()) as nodes:
    nodes.play(
        Archived.prepare,
        all_databases_come_back_after_a_failover_and_the_loss_of_all_disks,
        an_earlier_time_has_its_schema_and_users_but_nothing_that_was_erased_later,
        a_missing_or_damaged_object_is_named,
        an_outage_beyond_the_retention_leaves_a_gap_and_stops_nothing,
        expiry_keeps_the_newest_full_backup,
    )
