#!/usr/bin/env python3
"""500 tenants with a full-text index each live in 1 GiB, through writes and a restart. Needs `pip install neo4j`.

The node runs in a cgroup of that size if systemd gives this user one. Either way its peak resident memory must stay below the limit."""

import re
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from neo4j import GraphDatabase
from nodes import Nodes, arguments, until

LIMIT_MIB = 1024
THREADS_MAX = 150
SCOPE = ["systemd-run", "--user", "--scope", "--quiet", f"--property=MemoryMax={LIMIT_MIB}M", "--property=MemorySwapMax=0"]
WRITE = """UNWIND range(1, $count) AS i
    CREATE (:Doc {text: reduce(text = 'otter', word IN range(1, 30) | text + ' w' + toInteger(rand() * 100000))})"""
SEARCH = "CALL db.index.fulltext.queryNodes('words', 'otter') YIELD node RETURN count(*)"


class Node(Nodes):
    def __init__(self, options):
        super().__init__(options)
        self.addresses, self.bolt = self.addresses[:1], f"127.0.0.1:{self.port + 5}"
        self.tenants, self.documents = [f"tenant{number}" for number in range(options.tenants)], 0
        self.has_cgroup = shutil.which(SCOPE[0]) and subprocess.run([*SCOPE, "true"], capture_output=True).returncode == 0
        print("the node runs in a cgroup" if self.has_cgroup else "no cgroup is available: only resident memory is checked")

    def launch(self):
        line = [self.program, "--node-id=n0", f"--address={self.addresses[0]}", f"--bolt-address={self.bolt}"]
        line += [f"--data-dir={self.directory}/n0", "--partitions=1"]
        line = [*SCOPE, *line] if self.has_cgroup else [*line, f"--memory={LIMIT_MIB}MiB"]
        self.process = self.spawn(line, "n0", stdout=subprocess.DEVNULL)
        until("the node serves", lambda: self.status().get("serving"))
        self.driver = self.enter_context(GraphDatabase.driver(f"bolt://{self.bolt}"))

    def in_each(self, what, work):
        def checked(tenant):
            work(lambda statement, **parameters: self.driver.execute_query(statement, parameters, database_=tenant).records, tenant)
            return self.measure("Threads")

        began = time.monotonic()
        with ThreadPoolExecutor(8) as pool:
            threads = max(pool.map(checked, self.tenants))
        peak = self.measure("VmHWM") // 1024
        print(f"{what}: {time.monotonic() - began:.0f} s, at most {threads} threads and {peak} MiB", flush=True)
        assert peak < LIMIT_MIB and threads <= THREADS_MAX

    def measure(self, name):
        return int(re.search(rf"^{name}:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text(), re.M)[1])

    def create(self, run, tenant):
        self.driver.execute_query(f"CREATE DATABASE {tenant}")
        run("CREATE FULLTEXT INDEX words FOR (d:Doc) ON EACH [d.text]")

    def write(self, count):
        def write_and_search(run, _):
            run(WRITE, count=count)
            assert run(SEARCH)[0][0] == self.documents

        self.documents += count
        self.in_each(f"{count} more documents each", write_and_search)


parser = arguments(__doc__)
parser.add_argument("--tenants", type=int, default=500)
with Node(parser.parse_args()) as node:
    node.launch()
    node.in_each("creation", node.create)
    for count in 200, 1, 1, 1:
        node.write(count)
    node.process.kill()
    node.process.wait()
    node.launch()
    for count in 1, 200, 1:
        node.write(count)
    assert not node.logged("searches scan"), node.logged("searches scan")[0]
print("tenants: passed")
