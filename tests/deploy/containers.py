"""Stands in for a container engine. A container has its own address, processes and files, so no path, name or port is rewritten."""

import contextlib
import itertools
import json
import os
import re
import signal
import subprocess
import tempfile
import time
from pathlib import Path

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
PROGRAM, EARLIER_PROGRAM = os.environ["PROGRAM"], os.environ["EARLIER_PROGRAM"]
SUBNET = "192.0.2"
HOST_NUMBERS = itertools.count(2)


def attempt(*line, timeout=120, **more):
    return subprocess.run(line, capture_output=True, text=True, timeout=timeout, **more)


def run(*line, **more):
    done = attempt(*line, **more)
    assert done.returncode == 0, f"{line} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def until(what, check):
    deadline = time.monotonic() + 120
    while not (found := check()):
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.3)
    return found


def instructions(name):
    """The arguments of the instructions of that name in the Dockerfile's last stage."""
    stage = (DEPLOY / "Dockerfile").read_text().split("\nFROM ")[-1].replace("\\\n", "")
    return re.findall(rf"^{name} (.*)", stage, re.M)


class Host(contextlib.ExitStack):
    """A bridge, a hosts file that the test shares with its containers, and a directory for their volumes."""

    def __init__(self, name):
        super().__init__()
        assert os.getpid() == 1 and not run("ip", "route"), "this needs namespaces of its own; next: use tests/deploy/run"
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.logs = Path(os.environ["LOGS"], name)
        self.logs.mkdir()
        self.etc = self.volume("etc", {"hosts": "", "nsswitch.conf": "hosts: files\n"})
        for file in self.etc.iterdir():
            run("mount", "--bind", file, f"/etc/{file.name}")
            self.callback(run, "umount", "--lazy", f"/etc/{file.name}")
        run("ip", "link", "set", "lo", "up")
        # Without a fixed address, a bridge takes that of one of its ports, which come and go.
        run("ip", "link", "add", "name", "br0", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        self.callback(run, "ip", "link", "delete", "br0")
        run("ip", "address", "add", f"{SUBNET}.1/24", "dev", "br0")

    def volume(self, name, files=None):
        directory = self.directory / name
        directory.mkdir(parents=True, exist_ok=True)
        for file, text in (files or {}).items():
            (directory / file).write_text(text)
        return directory

    def publish(self, names):
        text = "".join(f"{address} {name}\n" for name, address in [("localhost", "127.0.0.1"), *names])
        # Overwritten in place, so that no look-up finds it empty.
        with open(self.etc / "hosts", "r+") as hosts:
            hosts.write(text.ljust(2048, "\n"))

    def spawn(self, name, line, **more):
        with open(self.logs / f"{name}.out", "a") as stdout, open(self.logs / f"{name}.log", "a") as stderr:
            process = self.enter_context(subprocess.Popen(line, stdout=stdout, stderr=stderr, **more))
        self.callback(process.kill)
        return process

    def lines(self, pattern):
        return [line for file in self.logs.glob(pattern) for line in file.read_text().splitlines()]


class Container:
    """The image is the program, this machine's /usr, and the Dockerfile's settings. A mount is (source, target, read-only)."""

    def __init__(self, host, name, program, arguments, environment, mounts):
        self.host, self.name = host, name
        self.connect()
        user, group = instructions("USER")[-1].split(":")
        self.inside = ["nsenter", f"--net=/run/netns/{self.network}", "bwrap", "--die-with-parent", "--clearenv", "--cap-drop", "ALL"]
        self.inside += ["--unshare-user", "--uid", user, "--gid", group, "--unshare-pid", "--as-pid-1", "--proc", "/proc", "--dev", "/dev"]
        for path in "/usr", "/bin", "/lib", "/lib64":
            self.inside += ["--ro-bind-try", path, path]
        files = [(program, "/opt/bin/kotoba-cluster", True), *((file, f"/etc/{file.name}", True) for file in host.etc.iterdir())]
        for source, target, read_only in files + mounts:
            self.inside += ["--ro-bind" if read_only else "--bind", source, target]
        variables = {"PATH": "/opt/bin:/usr/bin"} | dict(line.split("=", 1) for line in instructions("ENV")) | environment
        for variable in variables.items():
            self.inside += ["--setenv", *variable]
        self.inside += ["--remount-ro", "/", "--chdir", instructions("WORKDIR")[-1]]
        self.process = host.spawn(name, [*self.inside, *json.loads(instructions("ENTRYPOINT")[-1]), *arguments])

    def connect(self):
        number = next(HOST_NUMBERS)
        self.network, self.address = f"net{number}", f"{SUBNET}.{number}"
        run("ip", "netns", "add", self.network)
        run("ip", "link", "add", "name", self.network, "master", "br0", "up", "type", "veth", "peer", "name", "eth0", "netns", self.network)
        run("ip", "-netns", self.network, "-batch", "-", input=f"address add {self.address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n")

    def execute(self, *line, **more):
        return run(*self.inside, *line, **more)

    def probe(self, line, timeout, from_outside=False):
        assert self.process.poll() is None, f"{self.name} has ended: {self.host.lines(f'{self.name}.log')[-5:]}"
        try:
            return attempt(*([] if from_outside else self.inside), *line, timeout=timeout).returncode == 0
        except subprocess.TimeoutExpired:
            return False

    def stop(self, grace):
        # bwrap passes on the exit status of its child, but no signals to it.
        os.kill(int(run("pgrep", "--parent", str(self.process.pid))), signal.SIGTERM)
        assert self.process.wait(grace) == 0, self.host.lines(f"{self.name}.log")[-5:]
        run("ip", "link", "delete", self.network)
