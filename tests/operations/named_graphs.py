"""Graph algorithms on five nodes, beside writers, a frozen node, a full disk, a branch and a backup. Run it under `unshare -rm`."""

import re
import shutil
import signal
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from copies import fill, transfers
from databases import NODES, Tenants, alone, column, refused
from neo4j.exceptions import Neo4jError
from nodes import arguments, until

GRAPHS = "CALL gds.graph.list() YIELD graphName"
EMBED = "CALL gds.fastRP.mutate('g', {embeddingDimension: 4, mutateProperty: $name})"
CHECKSUM = "CALL gds.graph.nodeProperty.stream('g', $name) YIELD propertyValue RETURN sum(propertyValue[0])"
ENDLESS = "CALL gds.pageRank.stats('g', {maxIterations: 9999999, dampingFactor: 0.99999, tolerance: 0, concurrency: 8})"
RUNNING = "SHOW TRANSACTIONS YIELD transactionId, currentQuery WHERE currentQuery STARTS WITH 'CALL gds.pageRank' RETURN transactionId"


def elections(cluster):
    pages = "".join(urllib.request.urlopen(f"http://{address}/metrics").read().decode() for address in cluster.addresses[:NODES])
    return sum(map(float, re.findall(r"(?m)^kotoba_raft_elections_total\S* (\S+)", pages)))


def algorithms_on_every_node_cause_no_election(cluster, driver):
    fill(driver, "neo4j", 20_000)
    column(driver, "neo4j", "CALL gds.graph.project('g', 'Account', {PAYS: {orientation: 'UNDIRECTED'}})")
    with transfers(driver, "neo4j"):
        time.sleep(10)
    # A new cluster balances its leaders, and each transfer is an election.
    cluster.until_even()
    before = None
    while before != (before := elections(cluster)):
        time.sleep(20)
    with ThreadPoolExecutor(NODES) as pool:
        jobs = [pool.submit(refused, "Terminated", alone, cluster.driver(node, "bolt"), "neo4j", ENDLESS) for node in range(NODES)]
        try:
            until("all run", lambda: len(column(driver, "neo4j", RUNNING)) == NODES)
            with transfers(driver, "neo4j"):
                time.sleep(10)
        finally:
            column(driver, "neo4j", "TERMINATE TRANSACTIONS $ids", ids=column(driver, "neo4j", RUNNING))
        for job in jobs:
            job.result()
    assert (after := elections(cluster)) == before > 0, (before, after)


def a_frozen_node_learns_of_a_step(cluster, _):
    healthy = cluster.driver(1, "bolt")
    cluster.processes[0].send_signal(signal.SIGSTOP)
    column(healthy, "neo4j", EMBED, name="frozen")
    cluster.processes[0].send_signal(signal.SIGCONT)
    cluster.until_up()
    assert column(cluster.driver(0, "bolt"), "neo4j", CHECKSUM, name="frozen") == column(healthy, "neo4j", CHECKSUM, name="frozen")


def a_node_with_a_full_disk_learns_of_a_step(cluster, _):
    healthy, ballast = cluster.driver(1, "bolt"), cluster.directory / "n2/ballast"
    # Half of the reserve stays. A node whose store has found no byte at all needs a restart.
    subprocess.run(["fallocate", "-l", str(shutil.disk_usage(ballast.parent).free - (128 << 20)), ballast], check=True)
    until("the node notices", lambda: cluster.logged("n2 is sick"))
    column(healthy, "neo4j", EMBED, name="full")
    assert column(healthy, "neo4j", "CALL gds.degree.write('g', {writeProperty: 'degree'}) YIELD nodePropertiesWritten") == [2000]
    ballast.unlink()
    # A sick node is also `up`.
    until("the node has recovered", lambda: not any(node.get("sick") for node in cluster.status()["nodes"]))
    assert column(cluster.driver(2, "bolt"), "neo4j", CHECKSUM, name="full") == column(healthy, "neo4j", CHECKSUM, name="full")


def copies_have_the_results_but_no_named_graph(cluster, driver):
    def check(driver, name):
        assert column(driver, name, GRAPHS) == []
        assert column(driver, name, "MATCH (a:Account) RETURN sum(a.degree)") == [40_000]

    # The others hear of a node's free space a little later than of its recovery.
    def branch():
        try:
            alone(driver, "system", "CREATE DATABASE trial FROM neo4j")
        except Neo4jError as error:
            if "n2 has no room" not in error.message:
                raise
            alone(driver, "system", "DROP DATABASE trial IF EXISTS")
            return False
        return True

    assert column(driver, "neo4j", GRAPHS) == ["g"]
    cluster.run("backup", cluster.directory / "backup")
    until("a copy has room", branch)
    check(driver, "trial")
    cluster.kill(*range(NODES))
    cluster.restore("backup")
    check(cluster.driver(), "neo4j")


with Tenants(arguments(__doc__).parse_args(), NODES) as nodes:
    disk = nodes.directory / "n2"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1g", "tmpfs", disk], check=True)
    nodes.callback(subprocess.run, ["umount", disk])
    nodes.play(
        algorithms_on_every_node_cause_no_election,
        a_frozen_node_learns_of_a_step,
        a_node_with_a_full_disk_learns_of_a_step,
        copies_have_the_results_but_no_named_graph,
    )
