"""What must hold with Neo4j's drivers. Each check returns what it has seen."""

import datetime
import itertools
import logging
import os
import shutil
import struct
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import neo4j
from neo4j.exceptions import DriverError, IncompleteCommit, Neo4jError

from cluster import NODES, Cluster, eventually, memory
from wire import PULL_ALL, Wire, run, text

MERGE = "MERGE (n:M {id: 1}) ON CREATE SET n.c = 1 ON MATCH SET n.c = n.c + 1"
ENDLESS = "UNWIND range(1, 9999) AS a UNWIND range(1, 9999) AS b UNWIND range(1, 9999) AS c"
# What a process may grow by while rows stream. The million rows are several times as much.
FLAT_MIB = 32


@contextmanager
def refused(words):
    try:
        yield
    except (Neo4jError, DriverError) as error:
        assert words in str(error), error
    else:
        raise AssertionError(f"not refused: {words}")


def rows(driver, statement, **parameters):
    return [record.values() for record in driver.execute_query(statement, parameters).records]


def counted_to_200(cluster):
    with cluster.driver() as driver:
        assert rows(driver, "MATCH (n:M) WITH n, n.c AS c DELETE n RETURN c") == [[200]]
    return "8 clients with 25 MERGEs each leave one node and 200"


def python(cluster):
    with cluster.driver(auth=("ann", "a wrong one")) as driver, refused("Unauthorized"):
        driver.verify_connectivity()
    with cluster.driver() as driver, driver.session() as session:
        values = {"name": "Zoë", "sizes": [1, 2], "born": datetime.date(1984, 10, 11)}
        assert rows(driver, "CREATE (n:Py) SET n = $values RETURN properties(n)", values=values) == [[values]]
        with refused("DatabaseNotFound"):
            driver.execute_query("RETURN 1", database_="other")
        with refused("another user"):
            driver.execute_query("RETURN 1", impersonated_user_="bob")
        with refused("TransactionTimedOut"), session.begin_transaction(timeout=0.3) as transaction:
            transaction.run(f"{ENDLESS} RETURN sum(c)").single()

        def auto_commit(_):
            with driver.session() as own:
                own.run(MERGE).consume()

        for merge in [auto_commit, lambda _: driver.execute_query(MERGE)]:
            with ThreadPoolExecutor(8) as threads:
                list(threads.map(lambda _: list(map(merge, range(25))), range(8)))
            seen = counted_to_200(cluster)
    return seen


def foreign(cluster, *line):
    subprocess.run(line, env={**cluster.env, "URI": f"neo4j://127.0.0.1:{cluster.port(1)}", "MERGE": MERGE}, check=True)
    return counted_to_200(cluster)


def javascript(cluster):
    return foreign(cluster, "node", "javascript.js")


def rust(cluster):
    return foreign(cluster, "cargo", "run", "--quiet", "--manifest-path=rust/Cargo.toml")


def million(cluster):
    def stream(transaction):
        sizes = lambda: [memory(os.getpid()), *cluster.memory()]
        samples, total = [sizes()], 0
        result = transaction.run("MATCH (n:Row) UNWIND range(0, 999) AS j RETURN n.i * 1000 + j, n.text + toString(j)")
        for count, record in enumerate(result):
            total += record[0]
            if count % 20_000 == 0:
                samples.append(sizes())
        assert (count, total) == (999_999, sum(range(1_000_000)))
        client, *nodes = [max(column) - column[0] for column in zip(*samples)]
        assert max(client, *nodes) < FLAT_MIB, (client, nodes)
        return f"client +{client:.0f} MiB, node +{max(nodes):.0f} MiB"

    with cluster.driver() as driver, driver.session() as session:
        rows(driver, "UNWIND range(0, 999) AS i CREATE (:Row {i: i, text: $text})", text="x" * 100)
        return f"alone: {stream(session)}; in a transaction: {session.execute_write(stream)}"


def kills(cluster):
    until = time.monotonic() + 60

    def write(driver, writer):
        done, unknown, longest = set(), set(), 0
        for i in itertools.takewhile(lambda _: time.monotonic() < until, itertools.count()):
            began = time.monotonic()
            try:
                rows(driver, "CREATE (:K {writer: $writer, i: $i})-[:TO]->()", writer=writer, i=i)
                done.add(i)
            except IncompleteCommit:
                # Its own node died between COMMIT and the answer. No driver repeats that.
                unknown.add(i)
            longest = max(longest, time.monotonic() - began)
            time.sleep(0.1)
        found = [i for [i] in rows(driver, "MATCH (k:K {writer: $writer})-->() RETURN k.i", writer=writer)]
        assert done and len(found) == len(set(found)) and done <= set(found) <= done | unknown
        return len(done), len(unknown), longest

    with cluster.driver() as driver, ThreadPoolExecutor() as threads:
        writers, killed = [threads.submit(write, driver, writer) for writer in range(2)], []
        while time.monotonic() < until - 5:
            time.sleep(2)
            leaders = [int(node["id"]) for node in cluster.nodes() if any(row["role"] == "leader" for row in node["partitions"])]
            killed.append(min(leaders, key=killed.count))
            cluster.kill(killed[-1])
            time.sleep(3)
            cluster.start(killed[-1])
            cluster.until_whole()
        done, unknown, longest = zip(*[writer.result() for writer in writers])
    assert set(killed) == set(NODES) and max(unknown) <= len(killed)
    return f"{len(killed)} leaders killed, {sum(done)} writes there once each, {sum(unknown)} unknown, longest {max(longest):.1f} s"


def first_node(cluster):
    with cluster.driver() as driver:
        assert rows(driver, "RETURN 1") == [[1]]
        cluster.kill(0)
        assert rows(driver, "RETURN 2") == [[2]]
    cluster.start(0)
    cluster.until_whole()
    return "a driver that names no database outlives the node that it was given"


def stops(cluster):
    def stop(node):
        cluster.processes[node].terminate()
        assert cluster.processes[node].wait(60) == 0

    def restart_and_stop():
        for node in [2, 1]:
            stop(node)
            cluster.start(node)
            cluster.until_whole()
        # The driver has forgotten the others by now, and this is its first address.
        stop(0)

    with cluster.driver() as driver, cluster.driver("bolt") as direct, direct.session() as session, ThreadPoolExecutor() as threads:
        transaction = session.begin_transaction()
        transaction.run("CREATE (:Stop)").consume()
        operator, written = threads.submit(restart_and_stop), 0
        while not operator.done():
            driver.execute_query("CREATE (:Stop)-[:TO]->()", database_="neo4j")
            written += 1
        operator.result()
        with refused("DatabaseUnavailable"):
            transaction.commit()
        assert driver.execute_query("MATCH (s:Stop) RETURN count(s)", database_="neo4j").records[0][0] == written
    cluster.start(0)
    cluster.until_whole()
    return f"{written} writes through three stops, there once each; a late COMMIT is refused as retryable"


def leaving(cluster):
    statement = f"{ENDLESS} RETURN sum(c)"
    with Wire(cluster.port(0)).log_on().say(run(statement), PULL_ALL), cluster.driver("bolt") as driver:
        eventually("the statement runs", cluster.is_computing)
        assert rows(driver, "RETURN 1") == [[1]]
    eventually("it ends with its connection", lambda: not cluster.is_computing(), 10)
    with subprocess.Popen([cluster.program, "query", statement], env=cluster.env, stderr=subprocess.PIPE, text=True) as query:
        progress, was_computing = [query.stderr.readline() for _ in range(2)], cluster.is_computing()
        query.kill()
    assert was_computing and all("running for" in line for line in progress), progress
    eventually("it ends with its program", lambda: not cluster.is_computing(), 10)
    return "statements end with their clients, over Bolt and gRPC"


def bad_input(cluster):
    port = cluster.port(0)
    for message, words in [
        (run("RETURN $p", b"\x91" * 100_000 + b"\xc0"), "nested too deeply"),
        (run("RETURN " + "(" * 100_000), "SyntaxError"),
        (run("RETURN [" + "1," * 3_000_000 + "1]"), "send its data as parameters"),
        (run("RETURN $p", text("x" * (17 << 20))), "is longer than"),
        (run("RETURN $p", struct.pack(">BI", 0xD6, 15 << 20) + bytes(15 << 20)), "too much memory"),
        (run(f"{ENDLESS} CREATE ({{text: $p + toString(c)}})", text("x" * 20_000)), "OutOfMemory"),
    ]:
        Wire(port).log_on().say(message).expect(words).close()
    before = cluster.memory()
    silent, halting = Wire(port), Wire(port).log_on()
    halting.sendall(b"\x00\x20\xb3\x10")
    deaf = Wire(port).log_on().say(run(f"{ENDLESS} RETURN $p", text("x" * 1000)), PULL_ALL)
    with silent, halting, deaf, cluster.driver("bolt") as driver:
        def is_closed():
            assert rows(driver, "RETURN 1") == [[1]]
            assert all(now - then < FLAT_MIB for now, then in zip(cluster.memory(), before))
            return "has not read its answers" in (cluster.directory / "0.log").read_text()
        eventually("a client that does not read is given up", is_closed, 120)
        silent.expect("has not logged on")
        halting.expect("The rest of a message")
    return "each is refused, and another client served meanwhile"


def tls(cluster):
    cert, key = cluster.directory / "cert.pem", cluster.directory / "key.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=node", "-addext",
                    "subjectAltName=IP:127.0.0.1", "-out", cert, "-keyout", key], check=True, capture_output=True)
    cluster.restart(f"--bolt-tls-cert={cert}", f"--bolt-tls-key={key}")
    with cluster.driver(encrypted=True, trusted_certificates=neo4j.TrustCustomCAs(str(cert))) as driver:
        assert len(rows(driver, "UNWIND range(1, 5000) AS i RETURN $text", text="x" * 1000)) == 5000
    with cluster.driver() as driver, refused("TLS only"):
        driver.verify_connectivity()
    with cluster.driver("neo4j+ssc", auth=None) as driver, refused("Unauthorized"):
        driver.verify_connectivity()
    cluster.restart()
    return "the certificate is verified, plain text refused"


def main(program, *names):
    checks = {check.__name__: check for check in [python, javascript, rust, million, kills, first_node, stops, leaving, bad_input, tls]}
    if not set(names) <= set(checks):
        sys.exit(f"the checks are: {' '.join(checks)}")
    # It tells of every retry.
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    cluster = Cluster(program)
    print(f"data and logs, kept after a failure: {cluster.directory}", flush=True)
    try:
        cluster.restart()
        cluster.command("user", "add", cluster.env["KOTOBA_USER"], input=cluster.env["KOTOBA_PASSWORD"], check=True)
        for name in names or checks:
            began = time.monotonic()
            print(f"{name}: {checks[name](cluster)} ({time.monotonic() - began:.0f} s)", flush=True)
    finally:
        cluster.stop()
    assert not any("panicked" in log.read_text() for log in cluster.directory.glob("*.log"))
    shutil.rmtree(cluster.directory)


if __name__ == "__main__":
    main(*sys.argv[1:])
