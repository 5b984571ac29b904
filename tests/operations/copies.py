"""Branches, loads, repartitioning, quotas and state repair on five nodes, through a routing driver. Uses twelve ports."""

import contextlib
import os
import shutil
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from databases import COUNT, NODES, NOT_FOUND, Tenants, alone, column, holders, refused
from neo4j.exceptions import DriverError, IncompleteCommit, Neo4jError
from nodes import arguments, until

FILL = """UNWIND range($first, $first + 99) AS i CREATE (a:Account {i: i, n: 0, text: 'word' + i}) WITH collect(a) AS accounts
    UNWIND range(0, 999) AS k WITH accounts[k % 100] AS a, accounts[k / 10] AS b, k CREATE (a)-[:PAYS {k: k}]->(b)"""
TRANSFER = "MATCH (a:Account {i: $i}), (b:Account {i: $i + 50}) SET a.n = a.n - 1, b.n = b.n + 1"
SUMMARY = "MATCH (a:Account)-[r]->(b) RETURN count(r), sum(r.k), sum(a.n * b.i), min(elementId(r))"
SEARCH = "CALL db.index.fulltext.queryNodes('texts', 'word7') YIELD node RETURN node.i"


def fill(driver, name, relationships):
    column(driver, name, "CREATE CONSTRAINT FOR (a:Account) REQUIRE a.i IS UNIQUE")
    column(driver, name, "CREATE FULLTEXT INDEX texts FOR (a:Account) ON EACH [a.text]")
    for first in range(0, relationships // 10, 100):
        column(driver, name, FILL, first=first)


def has_schema(driver, name):
    refused("ConstraintValidationFailed", column, driver, name, "CREATE (:Account {i: 1})")
    column(driver, name, "CALL db.awaitIndexes()")
    assert column(driver, name, SEARCH) == [7]


def shown(driver, name, fields):
    return driver.execute_query(f"SHOW DATABASE {name} YIELD {fields}", database_="system").records[0].values()


@contextlib.contextmanager
def transfers(driver, name, may_fail=False):
    """Client 0 uses managed transactions. The others use auto-commit statements, which a driver does not retry."""
    stop, read = threading.Event(), "MATCH (a:Account {i: $i}), (b:Account {i: $i + 50}) RETURN [-a.n, b.n]"

    def work(client):
        expected, failures, pause = column(driver, name, read, i=client)[0][0], 0, 0
        while not stop.wait(0.01):
            began = time.monotonic()
            try:
                with driver.session(database=name) as session:
                    if client == 0 and not may_fail:
                        session.execute_write(lambda transaction: transaction.run(TRANSFER, i=client).consume())
                    else:
                        session.run(TRANSFER, i=client).consume()
                expected += 1
            except (Neo4jError, DriverError):
                if not may_fail:
                    raise
                failures += 1
            try:
                paid, received = column(driver, name, read, i=client)[0]
            except IncompleteCommit:
                # A driver does not retry a read whose node dies during its COMMIT.
                assert may_fail
                continue
            assert expected <= paid == received <= expected + failures
            pause = max(pause, time.monotonic() - began)
        return expected, failures, round(pause, 2)

    with ThreadPoolExecutor(3) as pool:
        clients = [pool.submit(work, client) for client in range(3)]
        try:
            yield
        finally:
            stop.set()
        print("  each client's transfers, failures and longest pause:", *(client.result() for client in clients), flush=True)


def repartitioning_keeps_history(cluster, driver):
    column(driver, "system", "CREATE DATABASE acme")
    for name, relationships, counts in [("acme", cluster.relationships, [16, 1]), ("neo4j", 2000, [1, 3])]:
        fill(driver, name, relationships)
        then, before = column(driver, name, "CALL db.timestamp()")[0], alone(driver, name, SUMMARY)
        with transfers(driver, name):
            for count in counts:
                began = time.monotonic()
                alone(driver, "system", f"ALTER DATABASE {name} SET OPTION partitions {count}")
                print(f"  {name} has {count} partitions after {time.monotonic() - began:.1f} s", flush=True)
                assert shown(driver, name, "partitions, currentStatus, statusMessage") == [count, "online", ""]
                time.sleep(1)
        assert alone(driver, name, f"AS OF {then} {SUMMARY}") == before != alone(driver, name, SUMMARY)
        changes = column(driver, name, f"CALL db.changes({then}) YIELD kind RETURN count(*)")
        assert changes == column(driver, name, "MATCH (a:Account) RETURN sum(abs(a.n))")
        has_schema(driver, name)
        cluster.run("verify", "--database", name)
    cluster.repartitioned = time.monotonic()
    assert urllib.request.urlopen(f"http://{cluster.addresses[0]}/readyz?consistency=eventual&max_staleness_ms=1000").status == 200


def a_copy_outlives_its_coordinator(cluster, driver):
    leader = int(cluster.run("status").partition("led by n")[2][0])
    with transfers(driver, "acme", may_fail=True):
        alone(driver, "system", "ALTER DATABASE acme SET OPTION partitions 5 NOWAIT")
        time.sleep(cluster.relationships / 200_000)
        assert "copying" in shown(driver, "acme", "statusMessage")[0]
        cluster.kill(leader)
        column(driver, "system", "ALTER DATABASE acme SET OPTION partitions 5")
    cluster.launch(leader, cluster.program)
    cluster.until_up()
    assert shown(driver, "acme", "partitions") + alone(driver, "acme", SUMMARY)[0][:1] == [5, cluster.relationships]
    alone(driver, "system", "ALTER DATABASE acme SET OPTION partitions 7 NOWAIT")
    alone(driver, "system", "ALTER DATABASE acme SET OPTION partitions 5")
    assert "cancelled" in shown(driver, "acme", "statusMessage")[0]


def an_interrupted_load_is_run_again(cluster, driver):
    load, before = ["load", cluster.directory / "acme", "acme"], alone(driver, "acme", SUMMARY)
    cluster.run("backup", cluster.directory / "acme", "--database=acme")
    alone(driver, "system", "DROP DATABASE acme DESTROY DATA")
    loading = cluster.spawn([cluster.program, *load], "load")
    until("the load has begun", lambda: "acme" in column(driver, "system", "SHOW DATABASES"))
    time.sleep(cluster.relationships / 200_000)
    loading.kill()
    assert shown(driver, "acme", "currentStatus") == ["store copying"]
    refused(NOT_FOUND, alone, driver, "acme", COUNT)
    cluster.run(*load)
    assert alone(driver, "acme", SUMMARY) == before
    alone(driver, "system", "DROP DATABASE acme DESTROY DATA")


def a_branch_is_independent(cluster, driver):
    then, before = column(driver, None, "CALL db.timestamp()")[0], alone(driver, None, SUMMARY)
    column(driver, None, "CREATE INDEX later FOR (a:Account) ON (a.n)")
    with transfers(driver, "neo4j"):
        column(driver, "system", "CREATE DATABASE past FROM neo4j AS OF $then OPTIONS {partitions: 1}", then=then)
        column(driver, "system", "CREATE DATABASE present FROM neo4j")
    assert alone(driver, "past", SUMMARY) == alone(driver, "present", f"AS OF {then} {SUMMARY}") == before
    assert column(driver, "present", "MATCH (a:Account) RETURN sum(a.n)") + shown(driver, "present", "branchOf") == [0, "neo4j"]
    assert ["later" in column(driver, name, "SHOW INDEXES YIELD name") for name in ["past", "present"]] == [False, True]
    has_schema(driver, "past")
    column(driver, "present", "MATCH (a:Account) DETACH DELETE a")
    erase = "MATCH (a:Account {i: 199}) CALL db.erase(a, {wait: duration('PT0S')}) YIELD nodes RETURN nodes"
    assert "past, present" in cluster.run("query", erase)
    assert [column(driver, name, COUNT) for name in ["neo4j", "past", "present"]] == [[199], [199], [0]]
    for code, statement in [
        (NOT_FOUND, "CREATE DATABASE other FROM nothing"),
        ("ArgumentError", "CREATE DATABASE other FROM past AS OF 'yesterday'"),
        ("UnsupportedAdministrationCommand", "CREATE OR REPLACE DATABASE past FROM past"),
        ("ArgumentError", "ALTER DATABASE past SET OPTION partitions 0"),
        ("UnsupportedAdministrationCommand", "ALTER DATABASE past SET ACCESS READ ONLY"),
    ]:
        refused(code, alone, driver, "system", statement)


def a_backup_becomes_a_database(cluster, driver):
    then, before = column(driver, None, "CALL db.timestamp()")[0], alone(driver, None, SUMMARY)
    column(driver, None, "MATCH ()-[r {k: 1}]->() DELETE r")
    cluster.run("backup", cluster.directory / "saved", "--database=neo4j")
    cluster.run("load", cluster.directory / "saved", "earlier", f"--as-of={then}")
    assert alone(driver, "earlier", SUMMARY) == before != alone(driver, None, SUMMARY)
    cluster.run("load", cluster.directory / "saved", "loaded", "--partitions=2")
    assert "exists" in cluster.run("load", cluster.directory / "saved", "past", fails=True)
    assert alone(driver, "loaded", SUMMARY) == alone(driver, None, SUMMARY)
    has_schema(driver, "loaded")
    (cluster.directory / "people.csv").write_text("id:ID,:LABEL\n1,Person\n2,Person\n")
    cluster.run("import", cluster.directory / "people.csv", "--to-backup", cluster.directory / "bulk")
    cluster.run("load", cluster.directory / "bulk", "bulk", "--partitions=1")
    assert column(driver, "bulk", "CREATE (:Person) WITH 1 AS one MATCH (p:Person) RETURN count(p)") == [3]


def a_quota_stops_all_but_deletes(cluster, driver):
    column(driver, "system", "CREATE DATABASE small TOPOLOGY 3 PRIMARIES 1 SECONDARY OPTIONS {quotaMiB: 1}")
    column(driver, "small", "UNWIND range(1, 30) AS i CREATE ({i: i, text: $text})", text=os.urandom(30_000).hex())
    until("the quota is exceeded", lambda: "quota" in shown(driver, "small", "statusMessage")[0])
    assert "KDB-0054" in cluster.run("query", "CREATE ()", "--database=small", fails=True)
    assert "KDB-0054" in cluster.run("node", "create", "--database=small", fails=True)
    refused("QuotaExceeded", column, driver, "small", "CREATE ()")
    column(driver, "small", "MATCH (n {i: 1}) DELETE n")
    column(driver, "small", "ALTER DATABASE small REMOVE OPTION quotaMiB")
    column(driver, "small", "CREATE ()")
    until("it has a read replica", lambda: len(holders(driver, "small")) == 4)


def a_node_joins_without_the_first_layout(cluster, driver):
    # The directory deletes a retired layout after a minute.
    time.sleep(max(0, cluster.repartitioned + 65 - time.monotonic()))
    cluster.launch(NODES, cluster.program)
    cluster.until_up()
    direct = cluster.driver(NODES, "bolt")
    assert alone(direct, None, SUMMARY) == alone(driver, None, SUMMARY)
    has_schema(direct, None)
    cluster.run("node", "create", "queued=1", "--consistency=eventual", "--endpoints", cluster.addresses[NODES])
    until("the queued write is delivered", lambda: column(direct, None, "MATCH (n) WHERE n.queued IS NOT NULL RETURN 1"))
    cluster.run("member", "remove", f"n{NODES}")
    assert cluster.processes.pop(NODES).wait(60) == 0


def two_replicas_lose_their_tables(cluster, driver):
    before, (*damaged, intact) = alone(driver, "past", SUMMARY), holders(driver, "past")
    cluster.kill(*range(NODES))
    for node in range(NODES):
        if node in damaged:
            shutil.rmtree(cluster.directory / f"n{node}/tables")
        cluster.launch(node, cluster.program)
    cluster.until_up()
    for name in ["past", "neo4j"]:
        until(f"{name} has healed", lambda name=name: cluster.succeeds("verify", "--database", name))
    cluster.kill(intact)
    assert list(cluster.driver(damaged[0]).execute_query(SUMMARY, database_="past").records[0]) == before[0]
    cluster.launch(intact, cluster.program)
    cluster.until_up()


def a_repartitioned_database_is_recovered(cluster, driver):
    folder, before = cluster.directory, alone(driver, None, SUMMARY)
    cluster.kill(*range(NODES))
    (folder / "plan").write_text(cluster.run("recover", "plan", "--database=neo4j", *(folder / f"n{node}" for node in range(NODES))).splitlines()[0])
    cluster.run("recover", "apply", "--plan", folder / "plan", "--confirm=nothing is missing", folder / "recovered")
    for backup in ["saved", "recovered"]:
        cluster.restore(backup)
        assert alone(cluster.driver(), None, SUMMARY) == before
        has_schema(cluster.driver(), None)
        cluster.kill(0)


def main():
    parser = arguments(__doc__)
    parser.add_argument("--relationships", type=int, default=20_000)
    with Tenants(parser.parse_args(), NODES) as cluster:
        cluster.relationships = parser.parse_args().relationships
        cluster.play(
            repartitioning_keeps_history,
            a_copy_outlives_its_coordinator,
            an_interrupted_load_is_run_again,
            a_branch_is_independent,
            a_backup_becomes_a_database,
            a_quota_stops_all_but_deletes,
            a_node_joins_without_the_first_layout,
            two_replicas_lose_their_tables,
            a_repartitioned_database_is_recovered,
        )


if __name__ == "__main__":
    main()
