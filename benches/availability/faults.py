"""Faults of one node or link. Each is a context manager that mends its fault at the end."""

import shutil
import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass

from nodes import BOLT_PORT, GRPC_PORT, USER_ID, Cluster, run

Fault = AbstractContextManager[None]
# Marked packets are dropped on arrival. Dropped on departure, their sender would be told.
DROP = "meta mark set 1"


@dataclass(frozen=True)
class Victim:
    cluster: Cluster
    node: int
    # The other end of a faulty link.
    neighbour: int

    def link(self) -> list[str]:
        return [dialled(self.node, self.neighbour), dialled(self.neighbour, self.node)]

    def all_links(self) -> list[str]:
        others = [node for node in self.cluster.nodes if node != self.node]
        return [match for other in others for match in Victim(self.cluster, self.node, other).link()]


def dialled(source: int, target: int) -> str:
    """Matches what `source` sends on the connections that it opens to `target`."""
    return f"meta skuid {USER_ID + source} tcp dport {GRPC_PORT + target}"


@contextmanager
def filtered(matches: list[str], action: str = DROP) -> Iterator[None]:
    rules = "".join(f"{match} {action}; " for match in matches)
    run("nft", f"""table inet trial {{
        chain departure {{ type filter hook output priority 0; {rules}}}
        chain arrival {{ type filter hook input priority 0; meta mark 1 drop; }}
    }}""")
    try:
        yield
    finally:
        run("nft", "delete table inet trial")


@contextmanager
def throttled(matches: list[str]) -> Iterator[None]:
    """Limits the rate, so that packets queue. Unlike netem, this queueing discipline is in nearly every kernel."""
    run(*"tc qdisc add dev lo root handle 1: htb".split())
    try:
        run(*"tc class add dev lo parent 1: classid 1:1 htb rate 32kbit quantum 1500".split())
        with filtered(matches, 'meta priority set "1:1"'):
            yield
    finally:
        run(*"tc qdisc delete dev lo root".split())


@contextmanager
def intermittent(fault: Callable[[], Fault], *, on: float, off: float) -> Iterator[None]:
    ended = threading.Event()

    def alternate() -> None:
        while not ended.is_set():
            with fault():
                ended.wait(on)
            ended.wait(off)

    with ThreadPoolExecutor() as threads:
        alternating = threads.submit(alternate)
        try:
            yield
        finally:
            ended.set()
            alternating.result()


@contextmanager
def killed(victim: Victim) -> Iterator[None]:
    victim.cluster.kill(victim.node)
    yield
    victim.cluster.start(victim.node)


@contextmanager
def paused(victim: Victim) -> Iterator[None]:
    victim.cluster.processes[victim.node].send_signal(signal.SIGSTOP)
    yield
    victim.cluster.processes[victim.node].send_signal(signal.SIGCONT)


@contextmanager
def unplugged(victim: Victim) -> Iterator[None]:
    ports = f"{{ {GRPC_PORT + victim.node}, {BOLT_PORT + victim.node} }}"
    with filtered([f"meta skuid {USER_ID + victim.node}", f"tcp dport {ports}"]), paused(victim):
        yield


@contextmanager
def flushes(victim: Victim, state: str) -> Iterator[None]:
    flag = victim.cluster.home / f"{victim.node}.{state}"
    flag.touch()
    yield
    flag.unlink()


@contextmanager
def full_disk(victim: Victim) -> Iterator[None]:
    disk = victim.cluster.home / str(victim.node)
    run("mount", "-o", f"remount,size={shutil.disk_usage(disk).used + (16 << 20)}", disk)
    with suppress(OSError):
        (disk / "filler").write_bytes(bytes(32 << 20))
    yield
    run("mount", "-o", "remount,size=2g", disk)


FAULTS: dict[str, Callable[[Victim], Fault]] = {
    "none": lambda _: nullcontext(),
    "killed": killed,
    "paused": paused,
    "unplugged": unplugged,
    "starved": lambda victim: intermittent(lambda: paused(victim), on=0.45, off=0.05),
    "one-link-down": lambda victim: filtered(victim.link()),
    "outbound-cut": lambda victim: filtered([dialled(victim.node, victim.neighbour)]),
    "inbound-cut": lambda victim: filtered([dialled(victim.neighbour, victim.node)]),
    "lossy-link": lambda victim: filtered(victim.link(), f"numgen random mod 100 < 30 {DROP}"),
    "slow-link": lambda victim: throttled(victim.link()),
    "flapping-link": lambda victim: intermittent(lambda: filtered(victim.link()), on=3, off=3),
    "cut-from-peers": lambda victim: filtered(victim.all_links()),
    "slow-disk": lambda victim: flushes(victim, "slow"),
    "hung-disk": lambda victim: flushes(victim, "hung"),
    "full-disk": full_disk,
}
