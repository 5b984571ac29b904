"""queue_kills.py PROGRAM KILLS [RELEASED]: kills and pauses members of examples/queue.rs while clients ask any member.

Every item that was pushed must come out once, and in its client's order. With the program of the last release, the cluster begins on
that and is upgraded member by member.
"""

import itertools
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

MEMBERS = (1, 2, 3)
PATIENCE = 120
# Enough for compactions with the default settings.
PADDING = "x" * 20_000
# Every second one is a push: 36 MB, more than `compact_after_bytes` and `retain_bytes` together.
ANSWERS_TO_OUTRUN_LOG = 3600


def free_base():
    while True:
        base = random.randrange(20_000, 30_000)
        with ExitStack() as sockets:
            try:
                for member, offset in itertools.product(MEMBERS, (0, 20)):
                    sockets.enter_context(socket.create_server(("127.0.0.1", base + offset + member)))
            except OSError:
                continue
            return base


class Cluster:
    def __init__(self, program, released, home):
        self.program, self.home, self.base, self.processes = program, home, free_base(), {}
        self.programs = dict.fromkeys(MEMBERS, released)
        self.answers = self.retries = 0

    def start(self, member, mode):
        with (self.home / "log").open("a") as log:
            command = [self.programs[member], str(member), str(self.base), self.home / str(member), mode]
            self.processes[member] = subprocess.Popen(command, stderr=log)

    def kill(self, member):
        process = self.processes.pop(member)
        process.kill()
        assert process.wait() == -signal.SIGKILL, (self.home / "log").read_text()[-2000:]

    def ask(self, line, members=MEMBERS):
        deadline, reply = time.monotonic() + PATIENCE, ""
        while time.monotonic() < deadline:
            try:
                with socket.create_connection(("127.0.0.1", self.base + 20 + random.choice(members)), 2) as link:
                    link.sendall(line.encode() + b"\n")
                    reply = link.makefile().readline()
            except OSError as error:
                reply = str(error)
            if reply.startswith("ok ") and reply.endswith("\n"):
                self.answers += 1
                return reply[3:].replace(PADDING, "").split()
            self.retries += 1
            time.sleep(0.01)
        raise TimeoutError(f"{line[:30]}: {reply}")

    def await_answers(self):
        goal, deadline = self.answers + random.randrange(10, 100), time.monotonic() + PATIENCE
        while self.answers < goal:
            assert time.monotonic() < deadline, "the clients make no progress"
            time.sleep(0.01)


def work(cluster, client, stop):
    pushed, popped = [], []
    for sequence in itertools.count(1):
        if stop.is_set():
            break
        if sequence % 2 or sequence < 20:
            cluster.ask(f"push {client} {sequence} {client}{sequence:09}{PADDING}")
            pushed.append(f"{client}{sequence:09}")
        else:
            popped += cluster.ask(f"pop {client} {sequence}")
    return pushed, popped


def disturb(cluster, kills):
    while kills > 0:
        cluster.await_answers()
        victims = random.sample(MEMBERS, min(kills, random.choice([1, 1, 1, 1, 2, 3])))
        if len(victims) == 1 and random.random() < 0.15:
            cluster.processes[victims[0]].send_signal(signal.SIGSTOP)
            cluster.await_answers()
            cluster.processes[victims[0]].send_signal(signal.SIGCONT)
            continue
        for victim in victims:
            cluster.kill(victim)
        if len(victims) == 1:
            cluster.await_answers()
        for victim in victims:
            cluster.start(victim, "resume")
        kills -= len(victims)


def restart(cluster, member, loses_disk=False):
    cluster.kill(member)
    if loses_disk:
        shutil.rmtree(cluster.home / str(member))
    cluster.programs[member] = cluster.program
    cluster.start(member, "bootstrap")
    cluster.ask("list", [member])


def fall_behind(cluster, member, program):
    """Keeps a member down until it needs a snapshot."""
    installs = (cluster.home / "log").read_text().count("installed a snapshot")
    cluster.kill(member)
    cluster.programs[member] = program
    goal = cluster.answers + ANSWERS_TO_OUTRUN_LOG
    while cluster.answers < goal:
        cluster.await_answers()
    cluster.start(member, "resume")
    cluster.ask("list", [member])
    assert (cluster.home / "log").read_text().count("installed a snapshot") > installs


def check(cluster, kills):
    for member in MEMBERS:
        cluster.start(member, "bootstrap")
    for member in MEMBERS:
        assert cluster.ask("list", [member]) == []
    stop = threading.Event()
    with ThreadPoolExecutor(6) as pool:
        clients = [pool.submit(work, cluster, client, stop) for client in "abcdef"]
        try:
            fall_behind(cluster, 1, cluster.program)
            if cluster.programs[3] != cluster.program:
                restart(cluster, 2)
                fall_behind(cluster, 3, cluster.programs[3])
                restart(cluster, 3)
            restart(cluster, 2, loses_disk=True)
            disturb(cluster, kills)
        finally:
            stop.set()
    pushed, popped = zip(*(client.result() for client in clients), strict=True)
    left, *others = (cluster.ask("list", [member]) for member in MEMBERS)
    assert others == [left, left]
    assert sorted(itertools.chain(*pushed)) == sorted(itertools.chain(*popped, left))
    for seen, client in itertools.product(popped, "abcdef"):
        own = [item for item in seen + left if item[0] == client]
        assert own == sorted(own)
    log = (cluster.home / "log").read_text()
    assert "differ" not in log
    print(f"{kills} kills, {cluster.answers} answers, {cluster.retries} retries, {log.count('compacted')} compactions: exactly once")


def main():
    with tempfile.TemporaryDirectory() as home:
        cluster = Cluster(sys.argv[1], (sys.argv[3:] or sys.argv[1:])[0], Path(home))
        try:
            check(cluster, int(sys.argv[2]))
        finally:
            for process in cluster.processes.values():
                process.kill()
                process.wait()


main()
