"""An import across a kill, and a restart that warms up before it gets routed reads. Needs a release build, and twelve ports."""

import json
import signal
import subprocess
import urllib.error
import urllib.request

from databases import column
from nodes import arguments, until
from production import Production

NODES, EDGES = 100_000, 1_000_000
COUNTS = "RETURN [COUNT { () }, COUNT { ()-->() }]"
RANGE = "MATCH (n) WHERE n.number > 99990 RETURN count(n)"
BATCHES = 'request_duration_seconds_count{call="ImportBatch"}'
INDEX_BYTES = "projection_indexes_bytes"


def an_import_resumes_after_a_kill_and_leaves_a_frozen_node(cluster):
    graph = cluster.directory / "graph.jsonl"
    with graph.open("w") as file:
        subprocess.run([cluster.program, "generate", f"--nodes={NODES}", f"--edges={EDGES}", "--value-bytes=8"], stdout=file, check=True)
    first = cluster.spawn(cluster.command("import", graph), "first")
    until("it sends edges", lambda: cluster.logged("edges: 100000 of"))
    first.kill()
    before = [cluster.metric(node, BATCHES) for node in range(3)]
    second = cluster.spawn(cluster.command("import", graph), "second", stdout=subprocess.PIPE)
    until("it has come further", lambda: cluster.logged("edges: 400000 of"))
    gateway = max(range(3), key=lambda node: cluster.metric(node, BATCHES) - before[node])
    cluster.processes[gateway].send_signal(signal.SIGSTOP)
    report = json.load(second.stdout)
    assert report["created"] + report["unchanged"] == NODES + EDGES and NODES < report["unchanged"] < NODES + 400_000, report
    cluster.kill(gateway)
    cluster.launch_one(gateway)
    cluster.until_up()
    assert column(cluster.driver(), "neo4j", COUNTS) == [[NODES, EDGES]]
    cluster.run("verify")


def readiness(cluster, node):
    try:
        return urllib.request.urlopen(f"http://{cluster.addresses[node]}/readyz").status
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except OSError:
        return None


def served_by(cluster, router):
    """The nodes that a new routing driver reads at."""
    driver = cluster.driver(router)
    return {driver.execute_query("RETURN 1", database_="neo4j", routing_=mode).summary.server.address.port - cluster.port - 6 for mode in "rw" * 20}


def a_node_warms_up_before_it_is_ready(cluster):
    direct = cluster.driver(0, "bolt")
    until("it has an automatic index", lambda: column(direct, "neo4j", RANGE) and cluster.metric(0, INDEX_BYTES))
    until("it has noted that", lambda: b"number" in b"".join(path.read_bytes() for path in cluster.directory.glob("n0/warm-up")))
    cluster.kill(0)
    cluster.launch_one(0)
    until("it warms up", lambda: "warms up" in str(readiness(cluster, 0)))
    during = [served_by(cluster, router) for router in (1, 0)]
    assert cluster.metric(0, "node_warming") and during == [{1, 2}] * 2, during
    until("it is ready", lambda: readiness(cluster, 0) == 200)
    assert cluster.metric(0, INDEX_BYTES)
    until("it gets reads", lambda: 0 in served_by(cluster, 1))


def nodes_that_all_warm_up_serve_meanwhile(cluster):
    for node in range(3):
        direct = cluster.driver(node, "bolt")
        until("it has a projection", lambda node=node, direct=direct: column(direct, "neo4j", RANGE) and (cluster.directory / f"n{node}/warm-up").exists())
    cluster.kill(0, 1, 2)
    cluster.launch_all()
    until("all are ready", lambda: all(readiness(cluster, node) == 200 for node in range(3)))
    assert served_by(cluster, 0) == {0, 1, 2} and all(cluster.metric(node, "node_warming") for node in range(3))


with Production(arguments(__doc__).parse_args(), 3) as nodes:
    nodes.play(Production.launch_all, an_import_resumes_after_a_kill_and_leaves_a_frozen_node, a_node_warms_up_before_it_is_ready, nodes_that_all_warm_up_serve_meanwhile)
