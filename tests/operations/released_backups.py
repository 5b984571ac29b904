#!/usr/bin/env python3
"""Backups between this program and the releases before the previous one, on one node and on three."""

import contextlib
import os
import subprocess

from nodes import Nodes, arguments, until

parser = arguments(__doc__)
parser.add_argument("release_0_1", type=os.path.abspath)
parser.add_argument("release_0_2", type=os.path.abspath)
parser.add_argument("release_4e3137c6", type=os.path.abspath)
options = parser.parse_args()
TODAY, FIRST, SECOND = options.program, options.release_0_1, options.release_0_2
THIRD = options.release_4e3137c6


def run(program, address, *words, code=0):
    done = subprocess.run([program, *words, f"--endpoints={address}"], capture_output=True, text=True, check=False)
    assert done.returncode == code, done
    return done.stderr if code else done.stdout


def export(program, address, *flags):
    """`program` is the one that the cluster runs, because today's client does not support these releases' nodes."""
    return sorted(run(program, address, "export", *flags).splitlines())


@contextlib.contextmanager
def cluster(program, count, offset=0, backup=None):
    with Nodes(options) as nodes:
        nodes.addresses = [f"127.0.0.1:{options.port + offset + node}" for node in range(count)]
        for node, address in enumerate(nodes.addresses):
            flags = [f"--node-id=n{node}", f"--address={address}", f"--data-dir={nodes.directory}/n{node}"]
            if backup:
                subprocess.run([program, "restore", backup, *flags], check=True, capture_output=True)
            flags += ["--peers=" + ",".join(nodes.addresses)] if count > 1 else []
            flags += [] if program == FIRST else ["--bolt-address=off"]
            nodes.spawn([program, "--partitions=4", *flags], f"n{node}", stdout=subprocess.DEVNULL)
        until("the cluster serves", lambda: nodes.status().get("serving"))
        yield nodes.addresses[0], nodes.directory


def fill(client, address, directory):
    (directory / "graph.jsonl").write_bytes(subprocess.check_output([client, "generate", "--nodes=50", "--edges=50"]))
    run(client, address, "import", directory / "graph.jsonl")


def round_trip(client, address, backup):
    run(client, address, "backup", backup)
    for program in client, TODAY:
        with cluster(program, 1, offset=4, backup=backup) as (restored, _):
            assert export(program, restored) == export(client, address) != [], (client, program)
            run(program, restored, "node", "create", "after=restore")
            run(program, restored, "verify")


for count in 1, 3:
    with cluster(TODAY, count) as (address, directory):
        fill(TODAY, address, directory)
        for client in FIRST, SECOND, THIRD:
            refusal = run(client, address, "backup", directory / "refused", code=1)
            assert "KDB-0030" in refusal and "a client that reads feature level" in refusal, refusal
            assert not (directory / "refused").exists(), client
    for server in FIRST, SECOND, THIRD:
        with cluster(server, count) as (address, directory):
            fill(server, address, directory)
            round_trip(server, address, directory / "own")
            with cluster(TODAY, 1, offset=4) as (running, _):
                run(TODAY, running, "load", directory / "own", "loaded", "--partitions=3")
                assert export(TODAY, running, "--database=loaded") == export(server, address), server
    print(f"{count} nodes: passed")
