"""Three processes on loopback, with a user."""

import json
import os
import re
import subprocess
import tempfile
import time
from pathlib import Path

from neo4j import GraphDatabase

AUTH = ("ann", "open sesame")
PORT = int(os.environ.get("FIRST_PORT", 21000))
NODES = range(3)


def eventually(what, holds, seconds=60):
    until = time.monotonic() + seconds
    while not holds():
        assert time.monotonic() < until, f"not within {seconds} s: {what}"
        time.sleep(0.2)


def memory(pid):
    """MiB that a process has allocated and uses."""
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) / 1024


class Cluster:
    def __init__(self, program):
        self.program, self.processes = program, {}
        self.directory = Path(tempfile.mkdtemp(prefix="kotoba-drivers-"))
        self.peers = ",".join(f"127.0.0.1:{PORT + node}" for node in NODES)
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("KOTOBA_")}
        self.env.update(KOTOBA_ENDPOINTS=self.peers, KOTOBA_USER=AUTH[0], KOTOBA_PASSWORD=AUTH[1])

    def start(self, node, *flags):
        line = [self.program, f"--node-id={node}", f"--address=127.0.0.1:{PORT + node}", f"--peers={self.peers}",
                "--partitions=8", f"--bolt-address=127.0.0.1:{self.port(node)}", *flags]
        with open(self.directory / f"{node}.log", "a") as log:
            self.processes[node] = subprocess.Popen(line, cwd=self.directory, env=self.env, stderr=log)

    def kill(self, node):
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def stop(self):
        for node in list(self.processes):
            self.kill(node)

    def restart(self, *flags):
        self.stop()
        for node in NODES:
            self.start(node, *flags)
        self.until_whole()

    def until_whole(self):
        eventually("all nodes serve", lambda: [node["state"] for node in self.nodes()] == ["up"] * len(NODES))

    def nodes(self):
        status = self.command("status", "--output=json")
        return json.loads(status.stdout)["nodes"] if status.returncode == 0 else []

    def command(self, *arguments, **options):
        return subprocess.run([self.program, *arguments], env=self.env, capture_output=True, text=True, **options)

    def port(self, node):
        return PORT + 10 + node

    def driver(self, scheme="neo4j", auth=AUTH, **options):
        return GraphDatabase.driver(f"{scheme}://127.0.0.1:{self.port(0)}", auth=auth, **options)

    def memory(self):
        return [memory(process.pid) for process in self.processes.values()]

    def is_computing(self):
        """Whether a thread of a node wants a processor all the time. That does not depend on how busy the machine is."""
        def running():
            time.sleep(0.02)
            line = ["ps", "-L", "-o", "stat=", "-p", ",".join(str(process.pid) for process in self.processes.values())]
            return "R" in subprocess.check_output(line, text=True)
        return all(running() for _ in range(30))
