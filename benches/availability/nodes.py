"""A cluster with default settings on loopback. Each node has its own user id, by which its packets are recognised."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

GRPC_PORT, BOLT_PORT, USER_ID = 25800, 25900, 61000
HERE = Path(__file__).parent


def run(*line: str | Path) -> str:
    return subprocess.check_output(line, text=True)


class Cluster:
    def __init__(self, home: Path, size: int) -> None:
        self.home, self.nodes = home, range(size)
        self.peers = ",".join(f"127.0.0.1:{GRPC_PORT + node}" for node in self.nodes)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def install(self, program: Path) -> None:
        """Nodes that start from now on run this program."""
        (self.home / "program").unlink(missing_ok=True)
        Path(shutil.copy(program, self.home / "program")).chmod(0o755)

    def start(self, node: int) -> None:
        line = ["./program", f"--node-id={node}", f"--address=127.0.0.1:{GRPC_PORT + node}", f"--peers={self.peers}",
                f"--bolt-address=127.0.0.1:{BOLT_PORT + node}", f"--data-dir={node}/data"]
        env = {"LD_PRELOAD": "./disk.so", "SLOW_FLAG": f"{node}.slow", "HUNG_FLAG": f"{node}.hung"}
        with open(self.home / f"{node}.log", "a") as log:
            self.processes[node] = subprocess.Popen(line, cwd=self.home, env=env, user=USER_ID + node, stdout=log, stderr=log)

    def restart(self, node: int) -> None:
        self.processes[node].terminate()
        if status := self.processes[node].wait(60):
            raise RuntimeError(f"node {node} stopped with status {status}: see its log, with --logs")
        self.start(node)
        self.await_ready(node)

    def kill(self, node: int) -> None:
        self.processes[node].kill()
        self.processes[node].wait()

    def get(self, node: int, path: str) -> tuple[int, str]:
        connection = HTTPConnection("127.0.0.1", GRPC_PORT + node, timeout=30)
        connection.request("GET", path, headers={"Connection": "close"})
        with connection.getresponse() as response:
            return response.status, response.read().decode()

    def await_ready(self, node: int) -> None:
        deadline = time.monotonic() + 120
        while time.monotonic() < deadline and self.processes[node].poll() is None:
            with suppress(OSError):
                if self.get(node, "/readyz")[0] == 200:
                    return
            time.sleep(0.1)
        raise RuntimeError(f"node {node} does not become ready: see its log, with --logs")

    def command(self, *arguments: str | Path) -> str:
        return run(self.home / "program", *arguments, f"--endpoints={self.peers}")

    def status(self) -> dict[str, Any]:
        return dict(json.loads(self.command("status", "--output=json")))

    def replicas(self) -> set[tuple[str, int]]:
        return {(node["id"], row["partition"]) for node in self.status()["nodes"] for row in node["partitions"]}

    def counter(self, node: int, name: str) -> float:
        metrics = self.get(node, "/metrics")[1]
        if name.removesuffix("_total") not in metrics:
            raise RuntimeError(f"node {node} has no metric {name}: use a newer program")
        return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", metrics, re.MULTILINE)))

    def cpu_seconds(self) -> float:
        stats = [Path(f"/proc/{process.pid}/stat").read_text().split() for process in self.processes.values()]
        return sum(int(stat[13]) + int(stat[14]) for stat in stats) / os.sysconf("SC_CLK_TCK")


@contextmanager
def running(program: Path, size: int, logs: Path | None, *, on_tmpfs: bool = False) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(prefix="kotoba-availability-") as directory, ExitStack() as cleanup:
        cluster = Cluster(Path(directory), size)
        cluster.home.chmod(0o755)
        cluster.install(program)
        run("cc", "-shared", "-fPIC", HERE / "disk.c", "-o", cluster.home / "disk.so")
        for node in cluster.nodes:
            disk = cluster.home / str(node)
            disk.mkdir()
            if on_tmpfs:
                run("mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", disk)
                cleanup.callback(run, "umount", disk)
            os.chown(disk, USER_ID + node, -1)
            cluster.start(node)
            if logs:
                logs.mkdir(parents=True, exist_ok=True)
                cleanup.callback(shutil.copy, cluster.home / f"{node}.log", logs)
            cleanup.callback(cluster.kill, node)
        for node in cluster.nodes:
            cluster.await_ready(node)
        # The feature level rises, and leaderships spread.
        time.sleep(3)
        yield cluster
