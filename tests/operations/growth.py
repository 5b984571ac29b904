"""Under transfers through a routing driver, a default cluster grows from three nodes to nine and loses its founders. Uses 18 ports."""

import collections
import json
import random
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from neo4j import GraphDatabase, RoutingControl
from nodes import Nodes, arguments, until

ACCOUNTS = 200
TRANSFER = """MATCH (a:Account {i: $a}), (b:Account {i: $b}) MERGE (t:Transfer {id: $id})
    ON CREATE SET a.balance = a.balance - 1, b.balance = b.balance + 1"""
# Enough for the size from which a database is repartitioned.
FILL, FILLS = "UNWIND range(1, 1000) AS i CREATE (:Text {text: $texts[i - 1]})-[:OF]->(:Other)", 70
TOTAL = "MATCH (a:Account) RETURN count(a), sum(a.balance)"


class Cluster(Nodes):
    def __init__(self, options, founders, size=6):
        super().__init__(options)
        self.addresses = [f"127.0.0.1:{self.port + node}" for node in range(size)]
        self.founders, self.processes = self.addresses[:founders], {}

    def launch(self, node, program, *flags):
        bolt_port = self.port + len(self.addresses) + node
        line = [program, f"--node-id=n{node}", f"--address={self.addresses[node]}", f"--bolt-address=127.0.0.1:{bolt_port}"]
        line += [f"--data-dir={self.directory}/n{node}", "--peers=" + ",".join(self.founders), *flags]
        self.processes[node] = self.spawn(line, f"n{node}", stdout=subprocess.DEVNULL)

    def ask(self, *words):
        return json.loads(subprocess.run(self.command(*words), capture_output=True, check=True).stdout.splitlines()[-1])

    def until_up(self):
        def is_up():
            status = self.status()
            return status.get("serving") and [node["state"] for node in status["nodes"]] == ["up"] * len(self.processes)

        until("all nodes serve", is_up)

    def until_even(self, partitions=64):
        def even_shares():
            nodes = self.status().get("nodes", [])
            leaders = [sum(replica["role"] == "leader" for replica in node["partitions"]) for node in nodes]
            replicas = [len(node["partitions"]) for node in nodes]
            is_even = all(max(shares, default=1) * len(nodes) <= 1.15 * sum(shares) for shares in (leaders, replicas))
            return is_even and (sum(leaders), sum(replicas)) == (partitions, 3 * partitions) and f"leaders {leaders}, replicas {replicas}"

        print(until("the shares are even", even_shares, 900), flush=True)


def grow(cluster, options):
    for node in range(3, 9):
        cluster.launch(node, options.program)
    cluster.until_up()
    cluster.until_even(27)
    for node in range(3):
        cluster.ask("member", "remove", f"n{node}")
        assert cluster.processes.pop(node).wait(60) == 0
    cluster.until_even(27)


def work(driver, client, stop):
    """Client 0 audits, and the others transfer. Returns the calls made, and the time of each answer."""
    answers = [time.monotonic()]
    while not stop.wait(0.02):
        if client == 0:
            assert driver.execute_query(TOTAL, routing_=RoutingControl.READ).records[0].values() == [ACCOUNTS, 0]
        else:
            a, b = random.sample(range(client, ACCOUNTS, 4), 2)
            driver.execute_query(TRANSFER, a=a, b=b, id=f"{client}-{len(answers)}")
        answers.append(time.monotonic())
    return answers


def main():
    options, founders = arguments(__doc__).parse_args(), 3
    with Cluster(options, founders, 9) as cluster, ThreadPoolExecutor(4) as pool:
        for node in range(founders):
            cluster.launch(node, options.program)
        cluster.until_up()
        driver = cluster.enter_context(GraphDatabase.driver(f"neo4j://127.0.0.1:{cluster.port + 9}", telemetry_disabled=True))
        driver.execute_query("UNWIND range(0, $count - 1) AS i CREATE (:Account {i: i, balance: 0})", count=ACCOUNTS)
        for _ in range(FILLS):
            driver.execute_query(FILL, texts=[random.randbytes(2048).hex() for _ in range(1000)])
        stop = threading.Event()
        clients = [pool.submit(work, driver, client, stop) for client in range(4)]
        try:
            grow(cluster, options)
        finally:
            stop.set()
        answers = [client.result() for client in clients]
        ids = driver.execute_query("MATCH (t:Transfer) RETURN t.id").records
        stored = collections.Counter(record[0].split("-")[0] for record in ids)
        assert stored == {str(client): len(answers[client]) - 1 for client in range(1, 4)}, stored
        pause = max(later - earlier for times in answers for earlier, later in zip(times, times[1:], strict=False))
        print(f"{stored.total()} transfers, none lost; the longest pause of a client was {pause:.2f} s")
        assert pause < 2


if __name__ == "__main__":
    main()
