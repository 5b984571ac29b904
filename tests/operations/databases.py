"""Several databases on five nodes, through a driver, the command line and the console's requests. Uses twelve ports."""

import base64
import json
import os
import subprocess
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from growth import Cluster
from neo4j import GraphDatabase
from neo4j.exceptions import Neo4jError
from nodes import arguments, until

NODES = 5
COUNT = "MATCH (n) RETURN count(n)"
NOT_FOUND = "Database.DatabaseNotFound"
PASSWORD = "a long password"


class Tenants(Cluster):
    user = None

    def driver(self, node=0, scheme="neo4j", user=None):
        auth = (user or self.user) and (user or self.user, PASSWORD)
        address = f"{scheme}://127.0.0.1:{self.port + 6 + node}"
        return self.enter_context(GraphDatabase.driver(address, auth=auth, notifications_min_severity="OFF", telemetry_disabled=True))

    def run(self, *words, fails=False):
        done = subprocess.run([self.program, *map(str, words)], capture_output=True, text=True)
        assert bool(done.returncode) == fails, (words, done.stdout, done.stderr)
        return done.stdout + done.stderr

    def page(self, user, database, what, **body):
        headers = {"content-type": "application/json", "authorization": "Basic " + base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()}
        headers |= {"kotoba-database": database} if database else {}
        try:
            return json.load(urllib.request.urlopen(urllib.request.Request(f"http://{self.addresses[0]}/page/{what}", json.dumps(body).encode(), headers)))
        except urllib.error.HTTPError as error:
            return error.code

    def kill(self, *nodes):
        for node in nodes:
            self.processes[node].kill()
            self.processes.pop(node).wait()

    def succeeds(self, *words):
        return subprocess.run([self.program, *words], capture_output=True).returncode == 0

    def restore(self, backup):
        own = ["--node-id=new", f"--address={self.addresses[0]}", f"--data-dir={self.directory}/from-{backup}"]
        self.run("restore", self.directory / backup, *own)
        self.processes[0] = self.spawn([self.program, *own, f"--bolt-address=127.0.0.1:{self.port + 6}"], backup, stdout=subprocess.DEVNULL)
        self.until_up()

    def play(self, *parts):
        os.environ["KOTOBA_ENDPOINTS"] = ",".join(self.founders)
        for node in range(NODES):
            self.launch(node, self.program)
        self.until_up()
        for part in parts:
            began = time.monotonic()
            try:
                part(self, self.driver())
            except BaseException:
                print(*self.logged("WARN")[-20:], *self.logged("ERROR")[-20:], sep="\n")
                raise
            print(f"{part.__name__}: {time.monotonic() - began:.1f} s", flush=True)
        assert not self.logged("panicked")

    def files_with(self, text):
        return subprocess.run(["grep", "-rls", text, *(self.directory / f"n{node}" for node in range(NODES))], capture_output=True).stdout


def column(driver, database, statement, **parameters):
    return [record[0] for record in driver.execute_query(statement, parameters, database_=database).records]


def alone(driver, database, statement):
    with driver.session(database=database) as session:
        return session.run(statement).values()


def refused(code, action, *arguments):
    try:
        outcome = action(*arguments)
    except Neo4jError as error:
        outcome = f"{error.code}: {error.message}"
    assert code + ":" in str(outcome), (arguments, outcome)


def holders(driver, name):
    return [int(node[1:]) for node in column(driver, "system", "SHOW DATABASE $name YIELD nodes", name=name)[0]]


def commands(cluster, driver):
    refused(NOT_FOUND, column, driver, "acme", COUNT)
    column(driver, "system", "CREATE DATABASE Acme TOPOLOGY 3 PRIMARIES 0 SECONDARIES WAIT 60 SECONDS")
    column(driver, None, "CREATE DATABASE $name IF NOT EXISTS OPTIONS {partitions: 4}", name="big-one.eu")
    column(driver, "acme", "CREATE DATABASE acme IF NOT EXISTS")
    assert column(driver, "system", "SHOW DATABASES WHERE currentStatus = 'online'") == ["neo4j", "acme", "big-one.eu", "system"]
    assert column(driver, "ACME", "SHOW DEFAULT DATABASE") + column(driver, "ACME", "CALL db.info()") == ["neo4j", "acme"]
    for code, statement in [
        ("ExistingDatabaseFound", "CREATE DATABASE ACME"),
        ("ArgumentError", "CREATE DATABASE `../up`"),
        ("ArgumentError", "CREATE DATABASE wide OPTIONS {partitions: 257}"),
        ("SyntaxError", "CREATE DATABASE with-dash"),
        ("UnsupportedAdministrationCommand", "CREATE DATABASE seeded OPTIONS {seedURI: 's3://b'}"),
        ("UnsupportedAdministrationCommand", "CREATE DATABASE lone TOPOLOGY 1 PRIMARY"),
        ("UnsupportedAdministrationCommand", "CREATE ALIAS other FOR DATABASE acme"),
        ("UnsupportedAdministrationCommand", "CREATE OR REPLACE DATABASE neo4j"),
        ("UnsupportedAdministrationCommand", "DROP DATABASE acme DUMP DATA"),
        (NOT_FOUND, "DROP DATABASE nothing"),
        (NOT_FOUND, "PURGE DATABASE acme"),
        (NOT_FOUND, "USE nothing RETURN 1"),
        ("SyntaxError", "USE acme MATCH (n) CALL { USE neo4j MATCH (m) RETURN m } RETURN m"),
        ("AccessMode", "USE system CREATE ()"),
    ]:
        refused(code, column, driver, "acme", statement)
        refused(code, alone, driver, "acme", statement)
    for run in [column, alone]:
        refused("AccessMode", run, driver, "neo4j", "USE system CREATE ()")
        refused("AccessMode", run, driver, "system", "CREATE ()")
    column(driver, "acme", "CALL db.settings.set('edition', 'enterprise')")
    assert column(driver, "system", "CALL dbms.components() YIELD edition")[0] == "enterprise"


def every_node_serves_every_database(cluster, driver):
    for name in ["acme", "big-one.eu"]:
        column(driver, name, "CREATE CONSTRAINT FOR (a:Account) REQUIRE a.i IS UNIQUE")
        column(driver, name, "CREATE FULLTEXT INDEX texts FOR (a:Account) ON EACH [a.text]")
        column(driver, None, f"USE `{name}` UNWIND range(0, 9) AS i CREATE (:Account {{i: i, n: 0, text: 'of ' + $name}})-[:IN]->()", name=name)

    def work(node):
        direct = cluster.driver(node, "bolt")
        for name in ["acme", "big-one.eu"]:
            for turn in range(10):
                column(direct, name, "MATCH (a:Account {i: $i}), (b:Account {i: 9}) SET a.n = a.n - 1, b.n = b.n + 1", i=turn % 3)
            refused("ConstraintValidationFailed", column, direct, name, "CREATE (:Account {i: 1})")
            assert set(column(direct, name, "CALL db.index.fulltext.queryNodes('texts', 'of') YIELD node RETURN node.text")) == {"of " + name}
            assert alone(direct, name, "AS OF datetime() " + COUNT) == [[20]]

    with ThreadPoolExecutor(NODES) as pool:
        list(pool.map(work, range(NODES)))
    for name in ["acme", "big-one.eu"]:
        assert alone(driver, None, f"USE `{name}` MATCH (a:Account) RETURN sum(a.n), max(a.n)") == [[0, 10 * NODES]]
    assert column(driver, None, COUNT) + column(driver, None, "SHOW CONSTRAINTS") == [0]
    writers = {cluster.driver(node).execute_query("RETURN 1", database_="acme").summary.server.address.port for node in range(NODES)}
    assert writers <= {cluster.port + 6 + node for node in holders(driver, "acme")}
    with driver.session(database="acme") as session:
        with session.begin_transaction() as transaction:
            transaction.run("RETURN 1").consume()
            assert "acme" in column(driver, None, "SHOW TRANSACTIONS YIELD database")
            refused("SemanticError", transaction.run, "USE neo4j CREATE ()")
            transaction.close()
        session.run("RETURN 1").consume()
        refused("ArgumentError", alone, driver, None, f"AS OF '{min(session.last_bookmarks().raw_values)}' " + COUNT)


def a_drop_can_be_undone(cluster, driver):
    with driver.session(database="acme") as session, session.begin_transaction() as transaction:
        transaction.run("CREATE (:Late)").consume()
        column(driver, "acme", "DROP DATABASE acme")
        refused("DatabaseUnavailable", transaction.commit)
    refused(NOT_FOUND, column, driver, "acme", COUNT)
    column(driver, "system", "CREATE DATABASE acme")
    assert column(driver, "acme", COUNT) + column(driver, "system", "SHOW DROPPED DATABASES") == [0, "acme"]
    column(driver, "acme", "CREATE FULLTEXT INDEX texts FOR (a:Account) ON EACH [a.text]")
    column(driver, "acme", "CALL db.awaitIndexes()")
    folders = f"n?/databases/{column(driver, 'system', 'SHOW DATABASE acme YIELD id')[0]}"
    assert list(cluster.directory.glob(folders))
    refused("ExistingDatabaseFound", column, driver, "system", "UNDROP DATABASE acme")
    column(driver, "system", "DROP DATABASE acme DESTROY DATA")
    column(driver, "system", "UNDROP DATABASE acme")
    assert column(driver, "acme", COUNT) + column(driver, "system", "SHOW DROPPED DATABASES") == [20]
    until("the purged database's files are gone", lambda: not list(cluster.directory.glob(folders)))


def the_command_line(cluster, driver):
    (cluster.directory / "use.cypher").write_text(f"CREATE DATABASE copy;\n:use acme\n{COUNT};\n")
    assert "20" in cluster.run("query", "--file", cluster.directory / "use.cypher")
    (cluster.directory / "acme.jsonl").write_bytes(subprocess.check_output([cluster.program, "export", "--database=acme"]))
    cluster.run("import", cluster.directory / "acme.jsonl", "--database=copy")
    assert column(driver, "copy", "MATCH ()-[r]->() RETURN count(r)") + column(driver, None, COUNT) == [10, 0]
    assert "of acme" in cluster.run("changes", "--from=0", "--database=copy")
    (cluster.directory / "both.cypher").write_text("RETURN 1;\nUSE copy CREATE (:Script);\n:use copy\nCREATE (:Script);\n")
    cluster.run("import", cluster.directory / "both.cypher")
    assert column(driver, "copy", "MATCH (s:Script) RETURN count(s)") + column(driver, None, COUNT) == [2, 0]
    assert "KDB-0053" in cluster.run("status", "--database=nothing", fails=True)
    assert "queued" in cluster.run("node", "create", "--consistency=eventual", "--database=copy", fails=True)
    cluster.run("backup", cluster.directory / "all")
    assert len(list((cluster.directory / "all/databases").iterdir())) == 3


def erasures_in_two_databases_at_once(cluster, driver):
    secrets = {"acme": "Zq8xK2vB7wLp", "big-one.eu": "Hj5tR9mC4nYd"}
    for name, secret in secrets.items():
        column(driver, name, "CREATE (:Account {i: 99, text: $secret})", secret=secret)
        assert cluster.files_with(secret)
    erase = "MATCH (a:Account {i: 99}) CALL db.erase(a) YIELD nodes, pending RETURN nodes, pending"
    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(lambda name: alone(driver, name, erase), secrets)) == [[[1, []]]] * 2
    assert not any(map(cluster.files_with, secrets.values()))
    for name in secrets:
        cluster.run("verify", "--database", name)


def a_node_misses_a_drop_and_a_creation(cluster, driver):
    away = max(holders(driver, "copy"))
    cluster.kill(away)
    column(driver, "system", "DROP DATABASE copy DESTROY DATA")
    column(driver, "system", "CREATE DATABASE copy")
    column(driver, "copy", "CREATE ()")
    cluster.launch(away, cluster.program)
    cluster.until_up()
    assert column(cluster.driver(away, "bolt"), "copy", COUNT) == [1]


def tenants_see_nothing_of_each_other(cluster, driver):
    column(driver, "system", "CREATE USER root SET PASSWORD $password", password=PASSWORD)
    cluster.user = os.environ["KOTOBA_USER"] = "root"
    os.environ["KOTOBA_PASSWORD"] = PASSWORD
    root = cluster.driver()
    for name in ["ann", "bob"]:
        column(root, "system", "CREATE USER $name SET PASSWORD $password", name=name, password=PASSWORD)
    column(root, "system", "GRANT ROLE editor ON DATABASE acme TO ann")
    cluster.run("user", "grant", "bob", "reader", "--database=big-one.eu")
    refused("InvalidArguments", column, root, "system", "GRANT ROLE admin ON DATABASE acme TO ann")
    ann, bob = (cluster.driver(user=name) for name in ["ann", "bob"])
    assert column(ann, "acme", "SHOW USER PRIVILEGES YIELD action, graph WHERE action = 'write' RETURN DISTINCT graph") == ["acme"]
    assert column(bob, "system", "SHOW DATABASES") == ["neo4j", "big-one.eu", "system"]
    cid = column(ann, "acme", "MATCH (a:Account {i: 0}) SET a.seen = true RETURN elementId(a)")[0]
    for run in [column, alone]:
        refused(NOT_FOUND, run, bob, "acme", COUNT)
        refused(NOT_FOUND, run, bob, "big-one.eu", "USE acme " + COUNT)
        for statement in ["CREATE ()", "USE neo4j " + COUNT, "DROP DATABASE `big-one.eu`", "SHOW USER ann PRIVILEGES"]:
            refused("Forbidden", run, bob, "big-one.eu", statement)
    assert "of acme" in cluster.run("node", "get", cid, "--user=ann", "--database=acme")
    for words in [["node", "get", cid], ["block", "get", cid], ["changes"], ["status"], ["query", COUNT]]:
        assert "KDB-0053" in cluster.run(*words, "--user=bob", "--database=acme", fails=True)
    cluster.run("block", "get", cid, "--user=bob", "--database=big-one.eu", fails=True)
    assert "KDB-0050" in cluster.run("load", cluster.directory / "all/databases/copy", "mine", "--user=ann", fails=True)
    assert cluster.page("bob", "acme", "query", statement=COUNT) == cluster.page("bob", "#1", "overview") == 404
    assert cluster.page("bob", None, "overview")["databases"] == ["big-one.eu"]
    with ann.session(database="acme") as session, session.begin_transaction() as transaction:
        transaction.run("CREATE (:Late)").consume()
        assert set(column(bob, "big-one.eu", "SHOW TRANSACTIONS YIELD database")) == {"big-one.eu"}
        column(root, "system", "REVOKE ROLE editor ON DATABASE acme FROM ann")
        refused("AuthorizationExpired", transaction.commit)


def replicas_leave_with_their_node(cluster, driver):
    leaver = max(holders(driver, "acme"))
    cluster.run("member", "remove", f"n{leaver}")
    until("the replicas have moved", lambda: len(set(holders(driver, "acme")) - {leaver}) == 3)
    cluster.kill(leaver)
    nodes = list(cluster.processes)
    cluster.kill(*nodes)
    for node in nodes:
        cluster.launch(node, cluster.program)
    cluster.until_up()
    assert [column(cluster.driver(), name, COUNT) for name in ["acme", "big-one.eu", "copy"]] == [[20], [20], [1]]


def a_backup_and_a_recovery_have_one_database(cluster, driver):
    folder, left = cluster.directory, list(cluster.processes)
    for statement in ["DROP", "UNDROP"]:
        column(driver, "system", statement + " DATABASE `big-one.eu`")
    cluster.run("backup", folder / "saved", "--database=big-one.eu")
    cluster.kill(*left)
    told = cluster.run("recover", "plan", *(folder / f"n{node}" for node in left[1:]), "--database=big-one.eu")
    assert "acme, copy, neo4j" in told
    (folder / "plan").write_text(told.splitlines()[0])
    cluster.run("recover", "apply", "--plan", folder / "plan", "--confirm=nothing is missing", folder / "recovered")
    for backup in ["saved", "recovered"]:
        cluster.restore(backup)
        assert column(cluster.driver(user="bob"), None, COUNT) + column(cluster.driver(), None, "SHOW USERS") == [20, "bob", "root"]
        refused("ConstraintValidationFailed", column, cluster.driver(), None, "CREATE (:Account {i: 1})")
        cluster.kill(0)


def main():
    with Tenants(arguments(__doc__).parse_args(), NODES) as cluster:
        cluster.play(
            commands,
            every_node_serves_every_database,
            a_drop_can_be_undone,
            the_command_line,
            erasures_in_two_databases_at_once,
            a_node_misses_a_drop_and_a_creation,
            tenants_see_nothing_of_each_other,
            replicas_leave_with_their_node,
            a_backup_and_a_recovery_have_one_database,
        )


if __name__ == "__main__":
    main()
