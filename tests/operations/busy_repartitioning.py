"""A repartitioning finishes under saturating writers, and backups and a feed's consumer outlast its switch."""

import json
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from neo4j import GraphDatabase
from nodes import Nodes, arguments

COMMIT = 3000
PAGE = "CALL db.changes($cursor) YIELD cursor, elementId, version RETURN * LIMIT 1000"


def back_up(nodes, stop):
    """Returns the partition counts of backups that follow each other without a pause."""
    counts = []
    while not stop.is_set():
        done = subprocess.run(nodes.command("backup", tempfile.mkdtemp(dir=nodes.directory)), capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        counts.append(json.loads(done.stdout)["partitions"])
    return counts


def main():
    parser = arguments(__doc__)
    parser.add_argument("--clients", type=int, default=256)
    options = parser.parse_args()
    with Nodes(options) as nodes, ThreadPoolExecutor(1) as pool:
        nodes.start()
        driver = nodes.enter_context(GraphDatabase.driver(f"neo4j://127.0.0.1:{options.port + 5}", telemetry_disabled=True))
        driver.execute_query("UNWIND range(1, $count) AS i CREATE ()", count=COMMIT)
        changes = driver.execute_query(PAGE, cursor=0).records
        for partitions in (6, 2):
            stop = threading.Event()
            writers = nodes.spawn(nodes.command("bench", f"--clients={options.clients}", "--seconds=3600"), stdout=subprocess.PIPE)
            time.sleep(5)
            backups, began = pool.submit(back_up, nodes, stop), time.monotonic()
            try:
                with driver.session(database="system") as session:
                    session.run(f"ALTER DATABASE neo4j SET OPTION partitions {partitions} WAIT 600 SECONDS").consume()
            finally:
                stop.set()
            assert writers.poll() is None
            writers.kill()
            print(f"{partitions} partitions after {time.monotonic() - began:.0f} s; backups of {backups.result()} partitions", flush=True)
            changes += driver.execute_query(PAGE, cursor=changes[-1]["cursor"]).records
        assert changes == driver.execute_query(PAGE.replace("1000", str(COMMIT)), cursor=0).records
        assert not nodes.logged("is postponed"), nodes.logged("is postponed")


if __name__ == "__main__":
    main()
