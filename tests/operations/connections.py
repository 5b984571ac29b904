#!/usr/bin/env python3
"""Idle connections to one of three nodes, half of gRPC and half of Bolt, beside clients that write, each a process with
connections of its own. The nodes start at a soft limit of 1,024 open files; the hard limit must be at least 8,192. Fails on an
error, a closed connection or a lost leader. Linux only."""

import json
import resource
import selectors
import socket
import sys
import time
import urllib.request
from pathlib import Path

from nodes import Nodes, arguments

SETTINGS, PING, ACK = 4, 6, 1


def frame(kind, flags=0, payload=b""):
    return len(payload).to_bytes(3, "big") + bytes([kind, flags, 0, 0, 0, 0]) + payload


class Idle:
    """Connections that do what a client library does while its application does nothing."""

    def __init__(self):
        self.sockets, self.closed = selectors.DefaultSelector(), 0

    def grpc(self, port):
        connection = socket.create_connection(("127.0.0.1", port), 30)
        connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS))
        self.sockets.register(connection, selectors.EVENT_READ, bytearray())

    def bolt(self, port):
        connection = socket.create_connection(("127.0.0.1", port), 30)
        hello = b"\xb1\x01\xa1\x86scheme\x84none"
        connection.sendall(bytes.fromhex("6060b017 00000005") + bytes(12) + bytes([0, len(hello)]) + hello + bytes(2))
        told = b""
        while b"connection_id" not in told:
            more = connection.recv(4096)
            assert more, f"a driver was refused: {told}"
            told += more
        self.sockets.register(connection, selectors.EVENT_READ)

    def answer(self):
        for (connection, _, _, unread), _ in self.sockets.select(0):
            try:
                if not (more := connection.recv(4096)):
                    raise ConnectionResetError
                if unread is not None:
                    unread += more
                while unread and len(unread) >= (end := 9 + int.from_bytes(unread[:3], "big")):
                    if unread[3] in (SETTINGS, PING) and not unread[4] & ACK:
                        connection.sendall(frame(unread[3], ACK, unread[9:end] if unread[3] == PING else b""))
                    del unread[:end]
            except ConnectionError:
                self.sockets.unregister(connection)
                self.closed += 1


def metric(address, name):
    lines = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/metrics").read().decode().splitlines()
    values = [int(line.split()[-1]) for line in lines if line.startswith(name)]
    assert values, f"no {name}"
    return sum(values)


def elections(nodes):
    """Terms of all groups, but for those begun to spread leaderships evenly."""
    return metric(nodes.addresses[1], "kotoba_raft_term") - len(nodes.logged("outcome=SteppedDown"))


parser = arguments(__doc__)
parser.add_argument("seconds", type=int)
parser.add_argument("--idle", type=int, default=5000)
parser.add_argument("--busy", type=int, default=200)
options = parser.parse_args()
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

with Nodes(options) as nodes:
    first = Path(f"/proc/{nodes.start()[0].pid}")
    before, idle, clients = elections(nodes), Idle(), []
    for _ in range(options.idle // 2):
        idle.grpc(options.port)
        idle.bolt(options.port + 5)
        idle.answer()
    for _ in range(options.busy):
        clients.append(nodes.bench(1, options.seconds))
        idle.answer()
    begun, told = time.monotonic(), 0
    while any(client.poll() is None for client in clients):
        idle.answer()
        if time.monotonic() - begun >= told + 10:
            told += 10
            print(f"{told} s: {max(0, elections(nodes) - before)} lost leaders", file=sys.stderr)
        time.sleep(0.05)
    files = len(list((first / "fd").iterdir()))
    memory = int((first / "statm").read_text().split()[1]) * resource.getpagesize() >> 20
    results = [json.load(client.stdout) for client in clients if client.returncode == 0]
    faults = {
        "failed clients": len(clients) - len(results),
        "failed writes": sum(result["errors"] for result in results),
        "closed idle connections": idle.closed,
        "refused connections": sum(metric(address, "kotoba_connections_refused_total") for address in nodes.addresses),
        "lost leaders": max(0, elections(nodes) - before),
        "errors in logs": len(nodes.logged("ERROR") + nodes.logged("panicked")),
    }
    print(*nodes.logged("ERROR")[:10], sep="\n", file=sys.stderr)
    print(f"{sum(result['ops_per_s'] for result in results):.0f} writes/s, p99 of the slowest client "
          f"{max((result['p99_ms'] for result in results), default=0):.0f} ms; n0 has {files} files open and takes {memory} MiB")
    print(", ".join(f"{count} {what}" for what, count in faults.items()))
    sys.exit(any(faults.values()))
