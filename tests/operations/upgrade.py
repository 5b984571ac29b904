"""A cluster of a released program is upgraded node by node under transactions. In each mix of versions nodes are killed and frozen,
and a unique key is dropped and created. Uses twelve ports."""

import contextlib
import itertools
import logging
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from growth import Cluster
from neo4j import GraphDatabase, RoutingControl
from neo4j.exceptions import DatabaseError, DriverError, TransientError
from nodes import arguments, until

ACCOUNTS = 30
WRITERS = 3
CREATE_KEY = "CREATE CONSTRAINT account IF NOT EXISTS FOR (a:Account) REQUIRE a.i IS UNIQUE"
DROP_KEY = "DROP CONSTRAINT account IF EXISTS"
AUDIT = """MATCH (a:Account) OPTIONAL MATCH (a)-[r:PAID]-()
    WITH a, sum(CASE WHEN r IS NULL THEN 0 WHEN endNode(r) = a THEN 1 ELSE -1 END) AS received
    RETURN count(a), count(CASE WHEN a.balance <> received THEN 1 END)"""


def retried(what, call):
    """Repeats an idempotent call, also after an unknown outcome."""

    def attempt():
        try:
            return [call()]
        except (DatabaseError, DriverError, TransientError) as error:
            print(f"retried until {what}: {str(error)[:160]}", flush=True)
            return None

    return until(what, attempt)[0]


def transfer(tx, name, a, b):
    """The client computes the balances, so a missed conflict loses an update."""
    if tx.run("MATCH (:Account {i: $a})-[r:PAID {name: $name}]->() RETURN r", a=a, name=name).peek():
        return
    for account, change in ((a, -1), (b, 1)):
        balance = tx.run("MATCH (a:Account {i: $i}) RETURN a.balance", i=account).single(strict=True)[0]
        tx.run("MATCH (a:Account {i: $i}) SET a.balance = $balance", i=account, balance=balance + change).consume()
    tx.run("MATCH (a:Account {i: $a}), (b:Account {i: $b}) CREATE (a)-[:PAID {name: $name}]->(b)", a=a, b=b, name=name).consume()


def write(driver, client, stop, acknowledged):
    for number in itertools.takewhile(lambda _: not stop.wait(0.02), itertools.count()):
        values = (f"{client}-{number}", *random.sample(range(ACCOUNTS), 2))

        def commit(values=values):
            with driver.session() as session:
                session.execute_write(transfer, *values)

        retried("a transfer commits", commit)
        acknowledged.append(values[0])


def audit(driver):
    result = retried("an audit ends", lambda: driver.execute_query(AUDIT, routing_=RoutingControl.READ))
    assert result.records[0].values() == [ACCOUNTS, 0], result.records


def audit_repeatedly(driver, stop):
    while not stop.wait(0.2):
        audit(driver)


def toggle_key(driver, stop):
    while not stop.wait(2):
        retried("the key is dropped", lambda: driver.execute_query(DROP_KEY))
        retried("the key is created", lambda: driver.execute_query(CREATE_KEY))


@contextlib.contextmanager
def killed(cluster, node, programs):
    cluster.processes[node].kill()
    cluster.processes[node].wait()
    yield
    cluster.launch(node, programs[node])


@contextlib.contextmanager
def frozen(cluster, node, _programs):
    # Clients of a frozen node wait for it. The pause outlasts an election and a lock.
    cluster.processes[node].send_signal(signal.SIGSTOP)
    time.sleep(4)
    cluster.processes[node].send_signal(signal.SIGCONT)
    yield


def upgrade(cluster, programs, await_progress):
    level = cluster.status()["feature_level"]
    for node in range(len(programs)):
        cluster.processes[node].terminate()
        assert cluster.processes[node].wait(60) == 0
        programs[node] = cluster.program
        cluster.launch(node, cluster.program)
        for fault in (killed, frozen):
            cluster.until_up()
            victim = random.randrange(len(programs))
            print(f"n{node} is upgraded, n{victim} is {fault.__name__}", flush=True)
            with fault(cluster, victim, programs):
                await_progress()
        cluster.until_up()
    until("the feature level rises", lambda: cluster.status().get("feature_level", 0) > level)
    await_progress()
    cluster.until_even()


def main():
    parser = arguments(__doc__)
    parser.add_argument("released", metavar="RELEASED_PROGRAM")
    parser.add_argument("--nodes", type=int, choices=[3, 5], default=5)
    options = parser.parse_args()
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    programs, acknowledged, stop = [options.released] * options.nodes, [], threading.Event()
    with Cluster(options, options.nodes) as cluster, ThreadPoolExecutor(WRITERS + 2) as pool:
        for node, program in enumerate(programs):
            cluster.launch(node, program)
        cluster.until_up()
        # A driver forgets each node that fails, and then has only its seed addresses left.
        seeds = [("127.0.0.1", cluster.port + 6 + node) for node in range(options.nodes)]
        settings = {"resolver": lambda address: seeds if tuple(address) == seeds[0] else [address], "telemetry_disabled": True, "initial_retry_delay": 0.05}
        driver = cluster.enter_context(GraphDatabase.driver(f"neo4j://127.0.0.1:{cluster.port + 6}", **settings))
        driver.execute_query("UNWIND range(0, $count - 1) AS i CREATE (:Account {i: i, balance: 0})", count=ACCOUNTS)
        driver.execute_query(CREATE_KEY)
        clients = [pool.submit(write, driver, client, stop, acknowledged) for client in range(WRITERS)]
        clients += [pool.submit(task, driver, stop) for task in (audit_repeatedly, toggle_key)]

        def await_progress():
            wanted = len(acknowledged) + 30
            until("transfers go on", lambda: any(client.result() for client in clients if client.done()) or len(acknowledged) >= wanted)

        try:
            upgrade(cluster, programs, await_progress)
        finally:
            stop.set()
        for client in clients:
            client.result()
        audit(driver)
        stored = [record[0] for record in driver.execute_query("MATCH ()-[r:PAID]->() RETURN r.name").records]
        assert sorted(stored) == sorted(acknowledged), set(stored) ^ set(acknowledged)
        cluster.ask("verify")
        assert not cluster.logged("panicked"), cluster.logged("panicked")
        print(f"{len(stored)} transfers, none lost or repeated; all replicas agree")


if __name__ == "__main__":
    main()
