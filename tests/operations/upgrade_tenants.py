"""A cluster of the last release, with users, databases and an archive, is upgraded node by node under writes, with no new flag.
Afterwards its members authenticate each other, a branch replaces a database, and the archive restores every write. Uses twelve ports."""

import itertools
import logging
import os
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from growth import Cluster
from neo4j import GraphDatabase
from nodes import arguments, until
from upgrade import retried

PASSWORD = "long enough"
DATABASES = ["neo4j", "shop"]


def write(driver, database, stop, acknowledged):
    for number in itertools.takewhile(lambda _: not stop.wait(0.02), itertools.count()):
        retried("a write commits", lambda number=number: driver.execute_query("MERGE (:Order {id: $id})", id=number, database_=database))
        acknowledged[database] = number + 1


def orders(cluster, database):
    return cluster.ask("query", f"--database={database}", "MATCH (o:Order) RETURN count(o)")["rows"][0][0]


def set_up(cluster):
    for statement in [
        "CREATE DATABASE shop OPTIONS {partitions: 2}",
        *(f"USE {database} CREATE CONSTRAINT FOR (o:Order) REQUIRE o.id IS UNIQUE" for database in DATABASES),
        "CREATE DATABASE dropped FROM shop",
        "DROP DATABASE dropped",
        f"CREATE USER app SET PASSWORD '{PASSWORD}'",
        "GRANT ROLE editor ON DATABASE neo4j, shop TO app",
    ]:
        cluster.ask("query", statement)


def upgrade(cluster, flags, await_progress):
    level = cluster.status()["feature_level"]
    for node in range(3):
        cluster.processes[node].terminate()
        assert cluster.processes[node].wait(60) == 0
        cluster.launch(node, cluster.program, *flags)
        cluster.until_up()
        await_progress()
    until("the feature level rises", lambda: cluster.status().get("feature_level", 0) > level)
    until("members authenticate each other", lambda: not any(node["warnings"] for node in cluster.status()["nodes"]))
    cluster.processes[2].kill()
    cluster.processes[2].wait()
    shutil.rmtree(cluster.directory / "n2")
    cluster.launch(2, cluster.program)
    until("the emptied node is told to wait", lambda: cluster.logged("member add n2"))
    cluster.ask("member", "add", "n2", cluster.addresses[2])
    cluster.until_up()
    await_progress()


def restore(cluster, archive):
    for process in cluster.processes.values():
        process.terminate()
        assert process.wait(60) == 0
    cluster.processes, cluster.founders = {}, cluster.addresses[3:4]
    own = ["--node-id=n3", f"--address={cluster.addresses[3]}", f"--data-dir={cluster.directory}/n3"]
    subprocess.run([cluster.program, "archive", "verify", archive], check=True)
    subprocess.run([cluster.program, "archive", "restore", archive, *own], check=True)
    cluster.launch(3, cluster.program)
    cluster.until_up()


def main():
    parser = arguments(__doc__)
    parser.add_argument("released", metavar="RELEASED_PROGRAM")
    options = parser.parse_args()
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    os.environ |= {"KOTOBA_USER": "neo4j", "KOTOBA_PASSWORD": PASSWORD}
    acknowledged, stop = dict.fromkeys(DATABASES, 0), threading.Event()
    with Cluster(options, 3) as cluster, ThreadPoolExecutor(len(DATABASES)) as pool:
        archive, password = cluster.directory / "archive", cluster.directory / "password"
        archive.mkdir()
        password.write_text(PASSWORD)
        flags = [f"--archive={archive}", f"--admin-password-file={password}", "--partitions=4"]
        for node in range(3):
            cluster.launch(node, options.released, *flags)
        cluster.until_up()
        set_up(cluster)
        seeds = [("127.0.0.1", cluster.port + 6 + node) for node in range(3)]
        settings = {"resolver": lambda address: seeds if tuple(address) == seeds[0] else [address], "telemetry_disabled": True}
        driver = cluster.enter_context(GraphDatabase.driver(f"neo4j://127.0.0.1:{cluster.port + 6}", auth=("app", PASSWORD), **settings))
        writers = [pool.submit(write, driver, database, stop, acknowledged) for database in DATABASES]

        def await_progress():
            wanted = max(acknowledged.values()) + 30
            until("writes go on", lambda: any(writer.result() for writer in writers if writer.done()) or min(acknowledged.values()) >= wanted)

        try:
            await_progress()
            upgrade(cluster, flags, await_progress)
        finally:
            stop.set()
        for writer in writers:
            writer.result()
        for statement in ["UNDROP DATABASE dropped", "CREATE DATABASE trial FROM shop", "CREATE OR REPLACE DATABASE shop FROM trial"]:
            cluster.ask("query", statement)
        driver.execute_query("CREATE (:Order {id: -1})", database_="shop")
        acknowledged["shop"] += 1
        assert {database: orders(cluster, database) for database in DATABASES} == acknowledged
        cluster.ask("verify")
        restore(cluster, archive)
        assert {database: orders(cluster, database) for database in DATABASES} == acknowledged
        assert not cluster.logged("panicked"), cluster.logged("panicked")
        print(f"{acknowledged} writes, none lost; the archive has them all")


if __name__ == "__main__":
    main()
