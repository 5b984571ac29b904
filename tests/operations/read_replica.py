"""Transfers run on three voters while a learner is read at the weak levels. Then all voters are killed, and the learner goes on
answering Python's and JavaScript's drivers with the right total, also after its own restart. Needs neo4j-driver in NODE_PATH."""

import json
import logging
import random
import subprocess
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from neo4j import GraphDatabase, Query
from neo4j.exceptions import DriverError, Neo4jError, TransientError
from nodes import Nodes, arguments, until

TRANSFER = """MATCH (a:Account {i: $a}), (b:Account {i: $b})
    SET a.balance = a.balance - 1, b.balance = b.balance + 1, a.moves = a.moves + 1"""
TOTAL = "MATCH (a:Account) RETURN count(a), sum(a.balance), sum(a.moves)"


class Cluster(Nodes):
    def __init__(self, options):
        super().__init__(options)
        self.accounts = options.accounts
        self.learner = f"127.0.0.1:{self.port + 3}"
        self.url = f"neo4j://127.0.0.1:{self.port + 8}?zone=west&consistency="

    def start_learner(self):
        line = [self.program, "--node-id=far", f"--address={self.learner}", f"--bolt-address=127.0.0.1:{self.port + 8}", "--zone=west"]
        process = self.spawn([*line, f"--data-dir={self.directory}/far", f"--peers={self.addresses[0]}"], "far")
        until("the learner serves eventual reads", lambda: self.is_ready("?consistency=eventual"))
        return process

    def is_ready(self, query):
        try:
            with urllib.request.urlopen(f"http://{self.learner}/readyz{query}", timeout=10):
                return True
        except (urllib.error.URLError, ConnectionError):
            return False

    def driver(self, url):
        return self.enter_context(GraphDatabase.driver(url, telemetry_disabled=True, max_transaction_retry_time=3))

    def moves(self, driver, query=TOTAL, **options):
        """The transfers in one snapshot of the learner."""
        records, summary, _ = driver.execute_query(query, routing_="r", **options)
        count, balance, moves = records[0].values()
        assert (count, balance, summary.server.address.port) == (self.accounts, 0, self.port + 8), (records, summary.server.address)
        return moves

    def moves_in_both_drivers(self):
        moves = self.moves(self.driver(f"{self.url}eventual"))
        script = Path(__file__).with_suffix(".js")
        row, [notification] = json.loads(subprocess.check_output(["node", script, f"{self.url}eventual", TOTAL], timeout=60))
        assert row[:2] == [self.accounts, 0] and row[2] >= moves and notification.startswith("consistency=eventual age_ms="), row
        return moves


def transfer(driver, accounts):
    a, b = random.sample(range(accounts), 2)
    driver.execute_query(TRANSFER, a=a, b=b)


def transfer_until_killed(driver, accounts, killed):
    while not killed.wait(0.005):
        try:
            transfer(driver, accounts)
        except (DriverError, Neo4jError):
            assert killed.is_set()


def main():
    parser = arguments(__doc__)
    parser.add_argument("--accounts", type=int, default=2000)
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    with Cluster(parser.parse_args()) as cluster, ThreadPoolExecutor(3) as pool:
        voters = cluster.start("--zone=east")
        adding = cluster.command("member", "add", "far", cluster.learner, "--learner")
        subprocess.run([*adding, "--no-wait"], check=True, capture_output=True)
        learner = cluster.start_learner()
        subprocess.run(adding, check=True, capture_output=True)
        session = cluster.driver(f"{cluster.url}session")
        session.execute_query("UNWIND range(0, $n - 1) AS i CREATE (:Account {i: i, balance: 0, moves: 0})", n=cluster.accounts)
        for done in range(1, 51):
            transfer(session, cluster.accounts)
            assert cluster.moves(session) == done

        killed, eventual, seen = threading.Event(), cluster.driver(f"{cluster.url}eventual"), [0]
        cluster.callback(killed.set)
        near = cluster.driver(f"neo4j://127.0.0.1:{cluster.port + 5}")
        writers = [pool.submit(transfer_until_killed, near, cluster.accounts, killed) for _ in range(3)]
        until("the learner has seen 1,000 transfers", lambda: seen.append(cluster.moves(eventual)) or seen[-1] >= 1000)
        durable = seen[-1]
        until("it has seen 1,000 more", lambda: seen.append(cluster.moves(eventual)) or seen[-1] >= durable + 1000)
        time.sleep(1)
        killed.set()
        for voter in voters:
            voter.kill()
        pause = 0
        for _ in range(100):
            began = time.monotonic()
            seen.append(cluster.moves(eventual))
            pause = max(pause, time.monotonic() - began)
            time.sleep(0.1)
        for writer in writers:
            writer.result()
        assert seen == sorted(seen), "a snapshot went back"
        assert cluster.moves_in_both_drivers() >= seen[-1]
        print(f"without voters: {seen[-1]} transfers; the slowest read took {pause:.2f} s", flush=True)
        assert pause < 3, "a read waited for the voters"

        assert not cluster.is_ready("") and not cluster.is_ready("?consistency=eventual&max_staleness_ms=1000")
        try:
            cluster.moves(eventual, Query(TOTAL, metadata={"kotoba.max_staleness_ms": 1000}))
        except TransientError as error:
            assert "at most 1000 ms old" in error.message, error
        else:
            raise AssertionError("an answer beyond the bound")

        learner.kill()
        learner.wait()
        cluster.start_learner()
        moves = cluster.moves_in_both_drivers()
        assert moves >= durable, (moves, durable)
        print(f"after the learner's crash: {moves} transfers")
        assert not cluster.logged("panicked")


if __name__ == "__main__":
    main()
