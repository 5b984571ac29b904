"""Three nodes of a released program are killed under load, while one of them lags. This program then migrates their directories, and is
killed again and again meanwhile."""

import itertools
import json
import random
import subprocess
import tarfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from nodes import Nodes, arguments, until

ACCOUNTS = 8
WRITERS = 6
TRANSFER = """MATCH (a:Account {{i: {0}}}), (b:Account {{i: {1}}}) SET a.balance = a.balance - 1, b.balance = b.balance + 1
    CREATE (:Transfer {{name: '{name}', from: {0}, to: {1}}})"""
TORN = "MATCH (a:Account) WHERE a.balance <> COUNT { (t:Transfer {to: a.i}) } - COUNT { (t:Transfer {from: a.i}) } RETURN a"


class Cluster(Nodes):
    def __init__(self, options):
        super().__init__(options)
        self.processes = {}

    def launch(self, node, program):
        line = [program, f"--node-id=n{node + 1}", f"--address={self.addresses[node]}", f"--data-dir={self.directory}/n{node + 1}"]
        line += ["--partitions=4", "--peers=" + ",".join(self.addresses)]
        self.processes[node] = self.spawn(line, f"n{node + 1}", stdout=subprocess.DEVNULL)

    def kill(self, *nodes):
        for node in nodes:
            self.processes[node].kill()
        for node in nodes:
            self.processes[node].wait()

    def run(self, program, *words):
        line = [program, *words, "--output=json", "--endpoints=" + ",".join(self.addresses[:2])]
        return subprocess.run(line, capture_output=True, text=True, check=False, timeout=60)


def leave_directories(cluster, released):
    """Returns the names of the acknowledged writes."""
    for node in range(3):
        cluster.launch(node, released)
    until("the cluster serves", lambda: cluster.status().get("serving"))
    has_cypher = cluster.run(released, "query", "--help").returncode == 0
    if has_cypher:
        accounts = f"UNWIND range(0, {ACCOUNTS - 1}) AS i CREATE (:Account {{i: i, balance: 0}})"
        until("there are accounts", lambda: cluster.run(released, "query", accounts).returncode == 0)
    acknowledged, stop = [], threading.Event()

    def write(client):
        for name in (f"{client}-{number}" for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count())):
            transfer = ["query", TRANSFER.format(*random.sample(range(ACCOUNTS), 2), name=name)]
            if cluster.run(released, *(transfer if has_cypher else ["node", "create", f"name={name}"])).returncode == 0:
                acknowledged.append(name)

    with ThreadPoolExecutor(WRITERS) as pool:
        for client in range(WRITERS):
            pool.submit(write, client)
        until("writes are stored", lambda: len(acknowledged) >= 20)
        # The stores become durable now and then, and the logs are compacted up to there.
        time.sleep(2)
        cluster.kill(2)
        behind = len(acknowledged)
        until("the third node lags", lambda: len(acknowledged) >= behind + 20)
        stop.set()
        cluster.kill(0, 1)
    return acknowledged


def migrate(cluster, acknowledged):
    for node in range(3):
        cluster.launch(node, cluster.program)
    for _ in range(10):
        time.sleep(random.uniform(0, 0.5))
        victim = random.randrange(3)
        cluster.kill(victim)
        cluster.launch(victim, cluster.program)
    until("the cluster serves", lambda: cluster.status().get("serving"))
    names = cluster.run(cluster.program, "query", "MATCH (n) RETURN n.name").stdout
    assert not (lost := [name for name in acknowledged if json.dumps(name) not in names]), lost
    torn = cluster.run(cluster.program, "query", TORN)
    assert torn.returncode == 0 and "balance" not in torn.stdout, torn
    until("the replicas agree", lambda: cluster.run(cluster.program, "verify").returncode == 0)
    assert not cluster.logged("panicked"), cluster.logged("panicked")


def record(cluster, acknowledged, path):
    (cluster.directory / "acknowledged.json").write_text(json.dumps(acknowledged))
    with tarfile.open(path, "w:gz") as archive:
        for name in ["acknowledged.json", "n1", "n2", "n3"]:
            archive.add(cluster.directory / name, name, filter=lambda file: None if file.name.endswith(".spare") else file)


def main():
    parser = arguments(__doc__)
    parser.add_argument("released", metavar="RELEASED_PROGRAM")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--record", metavar="FILE", help="save the directories for tests/processes/released.rs, and migrate nothing")
    options = parser.parse_args()
    for _ in range(1 if options.record else options.rounds):
        with Cluster(options) as cluster:
            acknowledged = leave_directories(cluster, options.released)
            if options.record:
                record(cluster, acknowledged, options.record)
            else:
                migrate(cluster, acknowledged)
                print(f"{len(acknowledged)} writes, none lost or torn; all replicas agree")


if __name__ == "__main__":
    main()
