"""What the scripts share: processes that end with the script, in a directory that goes with it."""

import argparse
import contextlib
import json
import os
import subprocess
import tempfile
import time
from pathlib import Path


def arguments(description):
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("--port", type=int, default=23100, help="the first of ten ports")
    return parser


def until(what, check, seconds=120):
    deadline = time.monotonic() + seconds
    while not (found := check()):
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.1)
    return found


class Nodes(contextlib.ExitStack):
    def __init__(self, options):
        super().__init__()
        self.program, self.port = options.program, options.port
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.addresses = [f"127.0.0.1:{self.port + node}" for node in range(3)]

    def spawn(self, line, log=None, **more):
        stderr = log and self.enter_context(open(self.directory / f"{log}.log", "a"))
        process = self.enter_context(subprocess.Popen(line, stderr=stderr, **more))
        self.callback(process.kill)
        return process

    def start(self, *flags):
        """Three nodes, n0 to n2, at the usual soft limit of open files."""
        processes = [
            self.spawn(["sh", "-c", 'ulimit -Sn 1024 && exec "$0" "$@"', self.program, f"--node-id=n{node}",
                        f"--address={address}", f"--bolt-address=127.0.0.1:{self.port + 5 + node}",
                        f"--data-dir={self.directory}/n{node}", "--peers=" + ",".join(self.addresses), *flags],
                       f"n{node}")
            for node, address in enumerate(self.addresses)
        ]
        until("the cluster serves", lambda: self.status().get("serving"))
        return processes

    def command(self, *words):
        return [self.program, *words, "--output=json", "--endpoints=" + ",".join(self.addresses)]

    def status(self):
        return json.loads(subprocess.run(self.command("status"), capture_output=True).stdout or "{}")

    def bench(self, clients, seconds):
        # Clients would have machines of their own: hundreds of them must not keep the nodes from the processor.
        line = ["nice", *self.command("bench", f"--clients={clients}", f"--seconds={seconds}")]
        return self.spawn(line, stdout=subprocess.PIPE)

    def logged(self, words):
        return [line for log in self.directory.glob("*.log") for line in log.read_text().splitlines() if words in line]
