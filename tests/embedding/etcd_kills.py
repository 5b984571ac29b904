"""etcd_kills.py PROGRAM KILLS: kills, pauses and empties members of examples/etcd while etcdctl uses them.

No acknowledged write may be lost or applied twice, no watch may skip or repeat a revision, each lease must end but never early, and a
lock or an election must not have two holders at once.
"""

import base64
import itertools
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

MEMBERS = (1, 2, 3)
PATIENCE = 120
LEASE_SECONDS = 3
# More than `compact_after_bytes` and `retain_bytes` together, so that an emptied member needs a snapshot.
MEGABYTES_TO_OUTRUN_LOG = 50
COMMANDS = ("put", "get", "txn", "watch", "lease", "lock", "elect")

Json = dict[str, Any]


def free_base() -> int:
    while True:
        base = random.randrange(20_000, 30_000)
        with ExitStack() as sockets:
            try:
                for member, offset in itertools.product(MEMBERS, (0, 20)):
                    sockets.enter_context(socket.create_server(("127.0.0.1", base + offset + member)))
            except OSError:
                continue
            return base


def text(kv: Json, field: str) -> str:
    return base64.b64decode(kv.get(field, "")).decode()


class Cluster:
    def __init__(self, program: str, home: Path) -> None:
        self.program, self.home, self.base = program, home, free_base()
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.clients: list[subprocess.Popen[str]] = []
        self.workers: list[Future[None]] = []
        self.done: Counter[str] = Counter()
        self.is_over = False

    def start(self, member: int) -> None:
        peers = ",".join(f"127.0.0.1:{self.base + peer}" for peer in MEMBERS)
        command = [self.program, str(member), str(self.home / str(member)), self.endpoint(member), peers]
        with (self.home / "log").open("a") as log:
            self.processes[member] = subprocess.Popen(command, stderr=log)

    def kill(self, member: int) -> None:
        process = self.processes.pop(member)
        process.kill()
        assert process.wait() == -signal.SIGKILL, f"member {member} had ended by itself"

    def endpoint(self, member: int) -> str:
        return f"127.0.0.1:{self.base + 20 + member}"

    @contextmanager
    def etcdctl(self, *arguments: str, members: Sequence[int] = MEMBERS) -> Iterator[subprocess.Popen[str]]:
        assert not self.is_over
        endpoints = ",".join(map(self.endpoint, random.sample(members, len(members))))
        command = ["etcdctl", f"--endpoints={endpoints}", "--command-timeout=2s", *arguments]
        environment, pipe = {"PATH": os.environ["PATH"]}, subprocess.PIPE
        with subprocess.Popen(command, env=environment, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, text=True) as client:
            self.clients.append(client)
            try:
                yield client
            finally:
                client.kill()
                self.clients.remove(client)

    def attempt(self, *arguments: str, stdin: str = "", members: Sequence[int] = MEMBERS) -> Json | None:
        """The response, or None if the outcome is unknown."""
        with self.etcdctl("--write-out=json", *arguments, members=members) as client:
            try:
                output, _ = client.communicate(stdin, timeout=10)
            except subprocess.TimeoutExpired:
                return None
            return json.loads(output) if client.returncode == 0 and output else None

    def ask(self, *arguments: str, stdin: str = "", members: Sequence[int] = MEMBERS) -> Json:
        deadline = time.monotonic() + PATIENCE
        while (response := self.attempt(*arguments, stdin=stdin, members=members)) is None:
            assert time.monotonic() < deadline, f"no answer to {arguments}"
        return response

    def get(self, key: str) -> str | None:
        found = self.ask("get", key).get("kvs")
        self.done["get"] += 1
        return text(found[0], "value") if found else None

    def wait_until(self, what: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not condition():
            for worker in self.workers:
                if worker.done():
                    worker.result()
            assert time.monotonic() < deadline, f"waited in vain for {what}"
            time.sleep(0.01)

    def await_progress(self, *commands: str) -> None:
        before = self.done.copy()
        self.wait_until(f"progress of {commands}", lambda: all(self.done[it] > before[it] + 1 for it in commands))


class Workload:
    """Each of the first methods is one step of a client."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.serials = cluster, itertools.count()
        # The revision of each acknowledged put.
        self.puts: dict[str, int] = {}
        self.increments: list[int] = []
        self.watched: list[list[Json]] = [[], [], []]
        self.tenures: dict[str, list[tuple[float, float]]] = {"lock": [], "elect": []}

    def put(self) -> None:
        key = f"put/{next(self.serials)}"
        if response := self.cluster.attempt("put", key, key):
            self.puts[key] = response["header"]["revision"]
            assert self.cluster.get(key) == key, f"a read has missed {key}"
            self.cluster.done["put"] += 1

    def ballast(self) -> None:
        """Makes the members flush their state and compact their logs."""
        self.cluster.attempt("put", "ballast", stdin="x" * 500_000)
        time.sleep(0.5)

    def txn(self) -> None:
        count = int(self.cluster.get("counter") or "lost")
        response = self.cluster.attempt("txn", stdin=f'value("counter") = "{count}"\n\nput counter {count + 1}\n\n\n')
        if response and response.get("succeeded"):
            self.increments.append(count + 1)
            self.cluster.done["txn"] += 1

    def watch(self, events: list[Json], members: Sequence[int]) -> None:
        """etcdctl resumes by itself after a kill. It exits only if its member has no leader for long."""
        revision = events[-1]["kv"]["mod_revision"] if events else 1
        with self.cluster.etcdctl("watch", "", "--prefix", f"--rev={revision + 1}", "--write-out=json", members=members) as client:
            for line in client.stdout or ():
                new = json.loads(line)["Events"] or []
                for seen, _ in itertools.groupby(event["kv"]["mod_revision"] for event in new):
                    assert seen == revision + 1, f"a watch got revision {seen} after {revision}"
                    revision = seen
                for event in new:
                    event["kv"]["value"] = event["kv"].get("value", "")[:100]
                events += new
                self.cluster.done["watch"] += 1

    def lease(self) -> None:
        key, renewed = f"lease/{next(self.serials)}", time.monotonic()
        lease = f"{self.cluster.ask('lease', 'grant', str(LEASE_SECONDS))['ID']:x}"
        if not self.cluster.attempt("put", key, key, f"--lease={lease}"):
            return
        if random.random() < 0.5:
            time.sleep(1)
            sent = time.monotonic()
            if self.cluster.attempt("lease", "keep-alive", "--once", lease):
                renewed = sent
        while self.cluster.get(key):
            assert time.monotonic() < renewed + PATIENCE, f"the lease of {key} does not end"
            time.sleep(0.1)
        assert time.monotonic() >= renewed + LEASE_SECONDS, f"the lease of {key} has ended early"
        self.cluster.done["lease"] += 1

    def hold(self, command: str) -> None:
        name = f"holder {next(self.serials)}"
        with self.cluster.etcdctl(command, command, "--ttl=4" if command == "lock" else name) as client:
            if client.stdout and (key := client.stdout.readline().strip()):
                acquired = time.monotonic()
                time.sleep(random.uniform(0.1, 0.4))
                # A holder may lose its lease, so a tenure counts only up to a read that still finds its key.
                confirmed = time.monotonic()
                if self.cluster.get(key) is not None:
                    self.tenures[command].append((acquired, confirmed))
                    self.cluster.done[command] += 1
                # Some holders die, and only the end of their lease frees the lock.
                client.send_signal(signal.SIGKILL if random.random() < 0.05 else signal.SIGINT)
                try:
                    client.wait(5)
                except subprocess.TimeoutExpired:
                    pass
        # The lease of `elect` always has 60 seconds, which is too long to wait for.
        if command == "elect":
            for kv in self.cluster.ask("get", "elect/", "--prefix").get("kvs", []):
                if text(kv, "value") == name:
                    self.cluster.attempt("lease", "revoke", f"{kv['lease']:x}")

    def verify(self) -> int:
        """Compares each member's state with what the clients have seen, and returns its revision."""
        revision: int = self.cluster.ask("put", "end", "end")["header"]["revision"]
        self.cluster.wait_until("the watches", lambda: all(it and it[-1]["kv"]["mod_revision"] >= revision for it in self.watched))
        history, *others = ([it for it in events if it["kv"]["mod_revision"] <= revision] for events in self.watched)
        assert others == [history, history], "the watches differ"
        latest = {text(event["kv"], "key"): event["kv"] for event in history}
        state = {key: kv for key, kv in latest.items() if "version" in kv}
        for member in MEMBERS:
            kvs = self.cluster.ask("get", "", "--prefix", f"--rev={revision}", members=[member])["kvs"]
            found = {text(kv, "key"): kv | {"value": kv.get("value", "")[:100]} for kv in kvs}
            assert found == state, f"the state of member {member} differs from the watched history"
        for key, written in self.puts.items():
            assert state.get(key, {}).get("mod_revision") == written, f"{key} is lost"
        assert all(kv["version"] == 1 for key, kv in state.items() if key.startswith("put/")), "a put was applied twice"
        counts = [int(text(event["kv"], "value")) for event in history if text(event["kv"], "key") == "counter"]
        assert counts == list(range(len(counts))), "the counter has skipped or repeated a value"
        assert len(set(self.increments) & set(counts)) == len(self.increments), "an increment is lost"
        for command, tenures in self.tenures.items():
            for (_, end), (start, _) in itertools.pairwise(sorted(tenures)):
                assert end < start, f"{command} had two holders"
        return revision


def empty(cluster: Cluster, member: int) -> None:
    """Another member may lose its directory only once this one has rejoined."""
    cluster.kill(member)
    shutil.rmtree(cluster.home / str(member))
    cluster.start(member)
    cluster.ask("get", "counter", members=[member])
    cluster.done["emptied"] += 1


def pause(cluster: Cluster, member: int) -> None:
    cluster.processes[member].send_signal(signal.SIGSTOP)
    time.sleep(random.uniform(0.5, 2))
    cluster.await_progress("get")
    cluster.processes[member].send_signal(signal.SIGCONT)
    cluster.done["paused"] += 1


def disturb(cluster: Cluster, kills: int) -> None:
    for step in itertools.count():
        cluster.await_progress(*(COMMANDS if step % 10 == 0 else ("put", "txn")))
        if kills == 0:
            break
        victims, fate = random.sample(MEMBERS, min(kills, random.choice([1, 1, 1, 1, 2, 3]))), random.random()
        if step == 1 or fate < 0.1:
            pause(cluster, victims[0])
        elif step == 0 or fate < 0.2:
            empty(cluster, victims[0])
            kills -= 1
        else:
            for victim in victims:
                cluster.kill(victim)
            if len(victims) == 1:
                cluster.await_progress("put")
            for victim in victims:
                cluster.start(victim)
            kills -= len(victims)
    cluster.await_progress(*COMMANDS)


def check(cluster: Cluster, pool: ThreadPoolExecutor, kills: int) -> None:
    for member in MEMBERS:
        cluster.start(member)
    for member in MEMBERS:
        cluster.ask("get", "counter", members=[member])
    for _ in range(MEGABYTES_TO_OUTRUN_LOG):
        cluster.ask("put", "ballast", stdin="x" * 1_000_000)
    cluster.ask("txn", stdin='version("counter") = "0"\n\nput counter 0\n\n\n')
    work, stop = Workload(cluster), threading.Event()

    def repeat(until: threading.Event, step: Callable[..., None], *arguments: object) -> Future[None]:
        def run() -> None:
            while not until.is_set():
                step(*arguments)

        cluster.workers.append(pool.submit(run))
        return cluster.workers[-1]

    for events, members in zip(work.watched, (MEMBERS, MEMBERS, [1]), strict=True):
        repeat(threading.Event(), work.watch, events, members)
    clients = [repeat(stop, step) for step in (work.put, work.put, work.txn, work.txn, work.lease, work.lease, work.ballast)]
    clients += [repeat(stop, work.hold, command) for command in ("lock", "elect") * 3]
    disturb(cluster, kills)
    stop.set()
    cluster.wait_until("the clients", lambda: all(client.done() and not client.result() for client in clients))
    revision = work.verify()
    log = (cluster.home / "log").read_text()
    snapshots = log.count("installed a snapshot")
    assert snapshots > 0, "no member has needed a snapshot"
    counts = ", ".join(f"{count} {what}" for what, count in sorted(cluster.done.items()))
    print(f"{kills} kills, {snapshots} snapshots, {revision} revisions, {counts}: nothing lost, no gap, one holder")


def main() -> None:
    with tempfile.TemporaryDirectory() as home, ThreadPoolExecutor(16) as pool:
        cluster = Cluster(sys.argv[1], Path(home))
        try:
            check(cluster, pool, int(sys.argv[2]))
        except BaseException:
            print((cluster.home / "log").read_text()[-3000:], file=sys.stderr)
            raise
        finally:
            cluster.is_over = True
            for process in cluster.processes.values():
                process.kill()
                process.wait()
            while not all(worker.done() for worker in cluster.workers):
                for client in cluster.clients.copy():
                    client.kill()
                time.sleep(0.01)


main()
