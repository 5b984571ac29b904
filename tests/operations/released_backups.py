#!/usr/bin/env python3
"""Backups between this program and the releases, on one node, three, and four with one absent. Each is restored."""

import contextlib
import json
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


def export(address, *flags):
    # Earlier releases cannot export a snapshot. Nothing is written meanwhile.
    return sorted(run(TODAY, address, "export", "--consistency=eventual", *flags).splitlines())


def is_last_replaced(address):
    last = json.loads(run(TODAY, address, "member", "list", "--output=json"))["members"][-1]
    return last["absent"] and last["voters"] == last["to_give"] == 0


@contextlib.contextmanager
def cluster(program, count, offset=0, backup=None, lose_last=False):
    with Nodes(options) as nodes:
        nodes.addresses = [f"127.0.0.1:{options.port + offset + node}" for node in range(count)]
        for node, address in enumerate(nodes.addresses):
            flags = [f"--node-id=n{node}", f"--address={address}", f"--data-dir={nodes.directory}/n{node}"]
            if backup:
                subprocess.run([program, "restore", backup, *flags], check=True, capture_output=True)
            flags += ["--peers=" + ",".join(nodes.addresses)] if count > 1 else []
            flags += [] if program == FIRST else ["--bolt-address=off"]
            # No older format holds the data of feature level 11.
            flags += ["--max-feature-level=10"] if program == TODAY and not offset else []
            flags += ["--rebuild-after=2s"] if lose_last else []
            last = nodes.spawn([program, "--partitions=4", *flags], f"n{node}", stdout=subprocess.DEVNULL)
        until("the cluster serves", lambda: nodes.status().get("serving"))
        if lose_last:
            until("the level has risen", lambda: nodes.status().get("feature_level", 0) >= 7)
            last.kill()
            until("its replicas are rebuilt", lambda: is_last_replaced(nodes.addresses[0]))
        yield nodes.addresses[0], nodes.directory


def fill(address, directory):
    (directory / "edges.txt").write_text("".join(f"{n} {n * n % 50}\n" for n in range(50)))
    run(TODAY, address, "import", directory / "edges.txt")


def round_trip(client, address, backup, *restorers, flags=()):
    run(client, address, "backup", backup, *flags)
    for program in client, *restorers:
        with cluster(program, 1, offset=4, backup=backup) as (restored, _):
            assert export(restored) == export(address) != [], (client, program)
            run(program, restored, "node", "create", "after=restore")
            run(program, restored, "verify")


for count in 1, 3, 4:
    with cluster(TODAY, count, lose_last=count == 4) as (address, directory):
        fill(address, directory)
        round_trip(FIRST, address, directory / "plain")
        run(TODAY, address, "query", "MATCH (n) SET n.x = 1 WITH n LIMIT 5 DETACH DELETE n CREATE ({y: [1]})")
        round_trip(SECOND, address, directory / "second")
        round_trip(FIRST, address, directory / "changed", SECOND, TODAY)
        run(TODAY, address, "query", "CREATE (:L {on: date()})-[:R]->()")
        refusal = run(FIRST, address, "backup", directory / "refused", code=1)
        assert "KDB-0030" in refusal and "0.2.0 or later" in refusal, refusal
        run(TODAY, address, "query", "CREATE CONSTRAINT FOR (n:L) REQUIRE n.on IS UNIQUE")
        round_trip(SECOND, address, directory / "labelled", TODAY)
        round_trip(THIRD, address, directory / "third", TODAY)
        round_trip(TODAY, address, directory / "level-9", THIRD, flags=["--feature-level=9"])
        run(TODAY, address, "query", "CREATE FULLTEXT INDEX FOR (n:L) ON EACH [n.t] OPTIONS {indexConfig: {`fulltext.analyzer`: 'cjk'}}")
        # That client tries every node and prints its last error, which may be that of the dead one.
        assert count == 4 or "analyzer cjk" in run(THIRD, address, "backup", directory / "cjk", code=2)
    for server in FIRST, SECOND, THIRD:
        with cluster(server, count) as (address, directory):
            fill(address, directory)
            round_trip(TODAY, address, directory / "today", server)
            run(server, address, "backup", directory / "own")
            with cluster(TODAY, 1, offset=4) as (running, _):
                run(TODAY, running, "load", directory / "own", "loaded", "--partitions=3")
                assert export(running, "--database=loaded") == export(address), server
    print(f"{count} nodes: passed")
