#!/usr/bin/env python3
"""Checks the systemd unit, and runs its command line as a local process. Needs systemd-analyze and `pip install neo4j`.
tests/deploy/run checks the other files of deploy/."""

import re
import secrets
import subprocess
from pathlib import Path

from neo4j import GraphDatabase
from nodes import Nodes, arguments, until

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"


def drive(address):
    with GraphDatabase.driver(f"neo4j://{address}") as driver:
        assert driver.execute_query("CREATE (n {x: 1}) RETURN n.x").records[0][0] == 1


def systemd(nodes):
    unit = nodes.directory / "kotoba-cluster.service"
    text = (DEPLOY / unit.name).read_text().replace("/usr/local/bin/kotoba-cluster", nodes.program)
    unit.write_text(re.sub("/etc/kotoba|/var/lib", str(nodes.directory), text))
    subprocess.run(["systemd-analyze", "verify", "--recursive-errors=no", unit], check=True)
    said = dict(re.findall(r"^(\w+)=(.*)", unit.read_text(), re.M))
    line = said["ExecStart"].split()
    assert nodes.spawn(line, "unit").wait() == int(said["RestartPreventExitStatus"]), "without settings"
    settings = (DEPLOY / "node.toml").read_text().replace(":8080", f":{nodes.port}").replace(":7687", f":{nodes.port + 5}")
    (nodes.directory / "node.toml").write_text(settings)
    node = nodes.spawn(line, "unit")
    until("it serves", lambda: nodes.status().get("serving"))
    drive(f"127.0.0.1:{nodes.port + 5}")
    node.terminate()
    assert node.wait() == 0
    assert said["ProtectSystem"] != "strict" and said["LogsDirectory"] == "kotoba", "logs and archives need writable directories"

    # The lines for a cluster, here with one member.
    for secret in "cluster-secret", "admin-password":
        (nodes.directory / secret).write_text(secrets.token_hex(32))
    settings = re.sub(r"^# (\w+ = )", r"\1", settings, flags=re.M).replace("/etc/kotoba", str(nodes.directory))
    (nodes.directory / "node.toml").write_text(re.sub(r"peers = .*", f'peers = ["{nodes.addresses[0]}"]', settings))
    nodes.spawn(line, "unit")
    status = nodes.command("status", "--user=neo4j", f"--password-file={nodes.directory}/admin-password")
    until("the admin is served", lambda: subprocess.run(status, capture_output=True).returncode == 0)
    assert not nodes.status().get("serving"), "a client without a password is served"


with Nodes(arguments(__doc__).parse_args()) as nodes:
    systemd(nodes)
print("systemd: passed")
