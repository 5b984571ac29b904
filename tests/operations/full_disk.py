#!/usr/bin/env python3
"""Fills the disk of a node, idle and under load: it must hand its leaderships over, be live and not ready, cost no write
and no read, and go on when there is room. Mounts a tmpfs, so run it as root or under `unshare -rm`."""

import json
import subprocess
import time
from http.client import HTTPConnection

from nodes import Nodes, arguments, until


def last_node(nodes):
    """Whether the cluster serves, the node's state, and whether it leads anything."""
    status = nodes.status()
    node = status["nodes"][-1]
    return status["serving"], node["state"], any(row["role"] == "leader" for row in node["partitions"])


def probes(nodes):
    """What the last node answers to /livez and /readyz."""
    def status(path):
        connection = HTTPConnection(nodes.addresses[-1])
        connection.request("GET", path)
        return connection.getresponse().status
    return status("/livez"), status("/readyz")


def reads(nodes):
    """Strong reads through the last node see what it cannot apply. Returns the longest time."""
    def run(node, *words):
        began = time.monotonic()
        line = [nodes.program, *words, f"--endpoints={nodes.addresses[node]}"]
        answer = subprocess.run(line, capture_output=True, text=True)
        assert answer.returncode == 0, answer.stderr
        return answer.stdout.strip(), time.monotonic() - began
    longest = 0
    for number in range(30):
        text = f"late-{number}"
        cid, _ = run(0, "node", "create", f"text={text}")
        for words in ["node", "get", cid], ["find", f"text={text}"], ["query", f"MATCH (n {{text: '{text}'}}) RETURN n"]:
            answer, took = run(-1, *words)
            assert text in answer, words
            longest = max(longest, took)
        time.sleep(0.1)
    return longest


options = arguments(__doc__).parse_args()
for clients in (0, 8):
    with Nodes(options) as nodes:
        disk = nodes.directory / "n2"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "tmpfs", disk], check=True)
        nodes.callback(subprocess.run, ["umount", disk])
        nodes.start()
        until("it leads", lambda: last_node(nodes) == (True, "up", True))
        until("it is ready", lambda: probes(nodes) == (200, 200))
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
        else:
            print(f"reads through it take up to {reads(nodes):.2f} s")
        until("it is not ready", lambda: probes(nodes) == (200, 503))
        (disk / "filler").unlink()
        until("it goes on", lambda: last_node(nodes)[1] == "up" and probes(nodes) == (200, 200))
        subprocess.run(nodes.command("verify"), check=True, stdout=subprocess.DEVNULL)
