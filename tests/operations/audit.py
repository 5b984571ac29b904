"""The first admin, the audit log, the slow-statement log and SHOW STATEMENTS, on three nodes. Uses twelve ports."""

import json
import subprocess

from databases import PASSWORD, alone, column, refused
from neo4j import GraphDatabase
from nodes import arguments, until
from production import Production

ODD_NAME = 'a"\n{"event":"logon"}\x1b[2J<b>'


def lines(cluster, log="audit-0"):
    path = cluster.directory / log
    return [json.loads(line) for line in path.read_bytes().split(b"\n")[:-1]] if path.exists() else []


def line(cluster, log="audit-0", **fields):
    return until(f"{log} has {fields}", lambda: [found for found in lines(cluster, log) if fields.items() <= found.items()])[0]


def nobody_is_admitted_before_the_first_admin(cluster):
    cluster.flags = [f"--{log}-log={cluster.directory}/{log}-{{node}}" for log in ("audit", "slow")] + ["--partitions=2", "--slow-threshold=1h"]
    for node in range(3):
        cluster.launch_one(node)

    def is_refused():
        done = subprocess.run([cluster.program, "query", "CREATE ()", f"--endpoints={cluster.addresses[0]}"], env={}, capture_output=True, text=True)
        assert done.returncode
        return "KDB-0048" in done.stderr

    until("an anonymous client is refused", is_refused)
    cluster.until_up()
    (cluster.directory / "short").write_text("short")
    assert "at least" in cluster.run(f"--admin-password-file={cluster.directory}/short", f"--data-dir={cluster.directory}/none", fails=True)


def lines_say_who_from_where_in_which_database_with_what_outcome(cluster):
    driver, at_first = cluster.driver(0, "bolt"), f"--endpoints={cluster.addresses[0]}"
    alone(driver, "system", "CREATE DATABASE acme")
    alone(driver, "system", f"CREATE USER ann SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
    column(driver, "acme", "CREATE (:A {x: 'private', y: $y}) // private", y="private")
    created = line(cluster, statement="CREATE (:A {x: ?, y: $y})", user="neo4j", database="acme", outcome="ok", protocol="bolt", node="n0")
    assert created["address"].startswith("127.0.0.1:")
    for event in "logon", "begin", "commit":
        line(cluster, event=event, connection=created["connection"], outcome="ok", user="neo4j")

    refused("ArithmeticError", alone, driver, "neo4j", "USE acme MATCH (n) SET n.x = 1 / (size(n.y) - 7)")
    line(cluster, database="acme", outcome="Neo.ClientError.Statement.ArithmeticError")
    refused("Forbidden", alone, cluster.driver(0, "bolt", "ann"), "neo4j", "MATCH (n) DELETE n")
    line(cluster, user="ann", outcome="Neo.ClientError.Security.Forbidden")
    for name in "private", "ann":
        with GraphDatabase.driver(f"bolt://127.0.0.1:{cluster.port + 6}", auth=(name, "private")) as stranger:
            refused("Unauthorized", stranger.verify_connectivity)
    line(cluster, event="logon", user="ann", outcome="KDB-0048")

    alone(driver, "neo4j", f"/* {'padding ' * 999} */ RETURN 1 AS `{ODD_NAME}`")
    line(cluster, statement=f"RETURN ? AS `{ODD_NAME}`")
    cluster.page("neo4j", "acme", "query", statement="RETURN $p AS page", parameters="{p: 'private'}")
    line(cluster, protocol="http", database="acme", statement="RETURN $p AS page", outcome="ok")

    cluster.run("backup", cluster.directory / "denied", "--user=ann", at_first, fails=True)
    cluster.run("node", "create", "name=private", "--database=acme", at_first)
    cluster.run("user", "remove", "neo4j", "--user=ann", at_first, fails=True)
    cluster.run("user", "remove", "ann", at_first)
    cluster.run("query", "RETURN 'private' AS shell", at_first)
    for wanted in (
        {"method": "BeginBackup", "user": "ann", "outcome": "KDB-0050"},
        {"method": "ExecuteOperation", "user": "neo4j", "database": "acme", "outcome": "ok"},
        {"method": "ChangeUser", "subject": "remove neo4j", "user": "ann", "outcome": "KDB-0050"},
        {"method": "ChangeUser", "subject": "remove ann", "outcome": "ok"},
        {"protocol": "grpc", "statement": "RETURN ? AS shell"},
    ):
        until(wanted, lambda wanted=wanted: any(wanted.items() <= found.items() for node in range(3) for found in lines(cluster, f"audit-{node}")))
    everything = str([lines(cluster, f"audit-{node}") for node in range(3)])
    assert not [word for word in ("private", PASSWORD, "'Look'", "'Confirm'") if word in everything]
    assert lines(cluster, "slow-0") == []


def statements_are_listed_by_their_total_time_on_all_nodes(cluster):
    for node in range(3):
        alone(cluster.driver(node, "bolt"), "acme", f"RETURN {node} AS counted")
    listed = cluster.driver().execute_query("SHOW STATEMENTS").records
    assert [(row["database"], row["calls"], row["failures"]) for row in listed if row["statement"] == "RETURN ? AS counted"] == [("acme", 3, 0)]
    assert (times := [row["totalMillis"] for row in listed]) == sorted(times, reverse=True)
    for statement in f"CREATE USER bob SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED", "GRANT ROLE editor TO bob":
        alone(cluster.driver(), "system", statement)
    refused("Forbidden", alone, cluster.driver(user="bob"), "neo4j", "SHOW STATEMENTS")


def a_log_that_is_rotated_or_unwritable_loses_nothing(cluster):
    path = cluster.directory / "audit-0"
    path.rename(path.with_name("rotated"))
    path.symlink_to("nowhere/audit")
    alone(cluster.driver(0, "bolt"), "neo4j", "RETURN 1 AS waiting")
    until("the node complains", lambda: cluster.logged("its lines wait in memory"))
    path.unlink()
    alone(cluster.driver(0, "bolt"), "neo4j", "RETURN 1 AS last")
    cluster.processes[0].terminate()
    cluster.processes[0].wait()
    assert [found["statement"] for found in lines(cluster) if "statement" in found][-2:] == ["RETURN ? AS waiting", "RETURN ? AS last"]


def values_appear_on_request_but_no_password(cluster):
    cluster.flags[-1:] = ["--slow-threshold=0s", "--log-values"]
    cluster.launch_one(0)
    cluster.until_up()
    driver = cluster.driver(0, "bolt")
    column(driver, "system", "ALTER USER bob SET PASSWORD $p CHANGE NOT REQUIRED", p="not for the log")
    column(driver, "neo4j", "RETURN 'shown', $q", q=[1], p="not for the log")
    for log in "audit-0", "slow-0":
        line(cluster, log, statement="RETURN 'shown', $q", parameters={"q": [1]})
        assert "not for the log" not in str(lines(cluster, log))


with Production(arguments(__doc__).parse_args(), 3) as nodes:
    nodes.play(
        nobody_is_admitted_before_the_first_admin,
        lines_say_who_from_where_in_which_database_with_what_outcome,
        statements_are_listed_by_their_total_time_on_all_nodes,
        a_log_that_is_rotated_or_unwritable_loses_nothing,
        values_appear_on_request_but_no_password,
    )
