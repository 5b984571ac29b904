#!/usr/bin/env python3
"""Fills the disk of a node, idle and under load: it must hand its leaderships over, cost no write, and go on when there is room.
Mounts a tmpfs, so run it as root or under `unshare -rm`."""

import json
import subprocess
import time

from nodes import Nodes, arguments, until


def last_node(nodes):
    """Whether the cluster serves, the node's state, and whether it leads anything."""
    status = nodes.status()
    node = status["nodes"][-1]
    return status["serving"], node["state"], any(row["role"] == "leader" for row in node["partitions"])


options = arguments(__doc__).parse_args()
for clients in (0, 8):
    with Nodes(options) as nodes:
        disk = nodes.directory / "n2"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "tmpfs", disk], check=True)
        nodes.callback(subprocess.run, ["umount", disk])
        nodes.start()
        until("it leads", lambda: last_node(nodes) == (True, "up", True))
        bench = clients and nodes.bench(clients, 10)
        time.sleep(4)
        subprocess.run(["fallocate", "-l", "200M", disk / "filler"], check=True)
        filled = time.monotonic()
        until("others lead", lambda: last_node(nodes) == (True, "disk full", False))
        print(f"{clients} clients: others lead after {time.monotonic() - filled:.1f} s")
        if bench:
            result = json.load(bench.stdout)
            print(f"p99 {result['p99_ms']:.0f} ms, {result['errors']} errors")
            assert result["errors"] == 0
        (disk / "filler").unlink()
        until("it goes on", lambda: last_node(nodes)[1] == "up")
        subprocess.run(nodes.command("verify"), check=True, stdout=subprocess.DEVNULL)
