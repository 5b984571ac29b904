"""Large and contended transactions on three nodes, through Neo4j's driver. Prints what they cost."""

import re
import statistics
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from neo4j import GraphDatabase
from neo4j.exceptions import DriverError, Neo4jError
from nodes import Nodes, arguments

CREATE = "UNWIND range(1, $entities / 4) AS i CREATE (a:Item {i: i})-[:NEAR]->(b:Item), (b)-[:NEAR]->(a)"
COUNT = "MATCH (n:Item) OPTIONAL MATCH (n)-[r]->() RETURN count(n) + count(r)"
INCREMENT = "MATCH (c:Counter {k: 1}) SET c.n = c.n + 1 RETURN c.n"
WRITE_BUFFER_BYTES = 64 << 20  # the default


def connect(nodes, node=0):
    return GraphDatabase.driver(f"bolt://127.0.0.1:{nodes.port + 5 + node}", telemetry_disabled=True)


def run(nodes, statement, node=0, **parameters):
    with connect(nodes, node) as driver, driver.session(disable_auto_commit_retries=True) as session:
        return session.run(statement, parameters).value()


def cpu_seconds(processes):
    return sum(time.clock_gettime(~process.pid << 3 | 2) for process in processes)  # Linux's clock of a process


def settled_cpu_seconds(processes):
    """Waits for the work that follows a commit: intents are resolved, followers catch up, and tables are written."""
    while True:
        before = cpu_seconds(processes)
        time.sleep(2)
        if (now := cpu_seconds(processes)) - before < 0.2:
            return now


def log_bytes(nodes):
    pages = (urllib.request.urlopen(f"http://{address}/metrics").read().decode() for address in nodes.addresses)
    return sum(float(re.search(r"^kotoba_wal_written_bytes_total (\S+)", page, re.MULTILINE)[1]) for page in pages)


def create_and_delete(options, partitions, entities):
    """The CPU seconds of both transactions with their cleanup, without the counts that check them, and the log bytes."""
    with Nodes(options) as nodes:
        # With the whole write buffer, a small run would end before its first compaction, and only a large one would pay for any.
        settings = nodes.directory / "settings.toml"
        settings.write_text(f"[store]\nwrite_buffer_bytes = {WRITE_BUFFER_BYTES * entities // options.entities}\n")
        processes = nodes.start(f"--partitions={partitions}", f"--config={settings}")
        run(nodes, "RETURN 1")
        cpu = 0
        for statement, node, expected in [(CREATE, 0, entities), ("MATCH (n) DETACH DELETE n", 2, 0)]:
            before, began = settled_cpu_seconds(processes), time.monotonic()
            run(nodes, statement, node, entities=entities)
            seconds, spent = time.monotonic() - began, settled_cpu_seconds(processes) - before
            print(f"{partitions} partitions, {entities} entities, {expected} left: {seconds:.1f} s, {spent:.1f} CPU s", flush=True)
            cpu += spent
            assert run(nodes, COUNT, 1) == [expected]
        logged = log_bytes(nodes)
        return cpu, logged


def killed_midway(options, partitions, victim):
    """Kills a node, which leads partitions or coordinates, while the commit stages its chunks."""
    with Nodes(options) as nodes:
        processes = nodes.start(f"--partitions={partitions}")
        run(nodes, "RETURN 1")
        outcome = []

        def create():
            try:
                run(nodes, CREATE, entities=options.entities)
                outcome.append("committed")
            except (DriverError, Neo4jError) as error:
                outcome.append(type(error).__name__)

        writer = threading.Thread(target=create)
        writer.start()
        while writer.is_alive() and "Closing" not in run(nodes, "SHOW TRANSACTIONS YIELD status"):
            time.sleep(0.01)
        time.sleep(options.entities / 250_000)
        assert writer.is_alive(), "the commit ended before the kill"
        processes[victim].kill()
        writer.join()
        [found] = run(nodes, COUNT, 2)
        print(f"{partitions} partitions, n{victim} killed: {outcome[0]}, {found} entities", flush=True)
        assert found in ([options.entities] if outcome == ["committed"] else [0, options.entities])


def hot_counter(options):
    """The rate of sixteen clients on one counter, against that of one client."""
    with Nodes(options) as nodes:
        nodes.start()
        run(nodes, "CREATE (:Counter {k: 1, n: 0})")
        rates, results = {}, []
        for clients in (1, 16):
            began, done, waits = time.monotonic(), len(results), []

            def count(node, end=began + 15, waits=waits):
                with connect(nodes, node) as driver:
                    while (asked := time.monotonic()) < end:
                        results.append(driver.execute_query(INCREMENT).records[0][0])
                        waits.append(time.monotonic() - asked)

            with ThreadPoolExecutor(clients) as pool:
                list(pool.map(count, [client % 3 for client in range(clients)]))
            rates[clients] = (len(results) - done) / (time.monotonic() - began)
            print(f"{clients} clients: {rates[clients]:.0f} commits a second, longest call {max(waits):.2f} s", flush=True)
        assert sorted(results) == list(range(1, len(results) + 1))
        print(f"16 clients against one: {rates[16] / rates[1]:.2f}")
        return rates[16] / rates[1]


def main():
    parser = arguments(__doc__)
    parser.add_argument("--entities", type=int, default=500_000)
    parser.add_argument("--only", choices=["counter", "size", "kill"])
    options = parser.parse_args()
    if options.only in (None, "counter"):
        # Even on an idle machine, the ratio of a single run varies by a tenth either way.
        assert statistics.median(hot_counter(options) for _ in range(3)) >= 0.8
    for partitions in (1, 64):
        if options.only in (None, "size"):
            # A short run catches one moment of a machine whose speed drifts, so several surround the long one.
            runs = [create_and_delete(options, partitions, options.entities // part) for part in (10, 10, 1, 10, 10)]
            large = runs.pop(2)
            cpu, logged = (more / statistics.mean(less) for more, *less in zip(large, *runs, strict=True))
            print(f"ten times the size costs {cpu:.1f} times the CPU and {logged:.1f} times the log bytes", flush=True)
            assert max(cpu, logged) <= 13
        if options.only in (None, "kill"):
            for victim in (0, 1):
                killed_midway(options, partitions, victim)


if __name__ == "__main__":
    main()
