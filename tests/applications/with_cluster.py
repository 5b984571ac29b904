"""Runs a command against three new nodes. NEO4J_URI, NEO4J_USERNAME and NEO4J_PASSWORD tell it how to connect."""

import os
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parent.parent / "operations"))
from nodes import Nodes, arguments, until

# neomodel's tests know these.
USER, PASSWORD = "neo4j", "foobarbaz"

parser = arguments(__doc__)
parser.add_argument("--node-flag", action="append", default=[])
parser.add_argument("command", nargs="+")
options = parser.parse_args()


def is_at_top_level(status):
    return {node["feature_level"] for node in status.get("nodes", [])} == {status.get("feature_level")}


with Nodes(options) as nodes:
    processes = nodes.start("--partitions=8", *options.node_flag)
    until("the feature level has risen", lambda: is_at_top_level(nodes.status()))
    subprocess.run([nodes.program, "user", "add", USER, f"--endpoints={nodes.addresses[0]}"], input=PASSWORD, text=True, check=True, stdout=subprocess.DEVNULL)
    environment = dict(os.environ, NEO4J_URI=f"bolt://127.0.0.1:{options.port + 5}", NEO4J_USERNAME=USER, NEO4J_PASSWORD=PASSWORD)
    status = subprocess.run(options.command, env=environment, timeout=1800).returncode
    assert not nodes.logged("panicked") and all(process.poll() is None for process in processes), nodes.logged("panicked")
sys.exit(status)
