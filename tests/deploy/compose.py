"""Starts the services of the Compose file, as Compose itself reads it."""

import contextlib
import json
import os
import re
import select
import socket
import socketserver
import threading

from containers import DEPLOY, PROGRAM, Container, instructions, run, until


def seconds(duration):
    return sum(int(count) * {"m": 60, "s": 1}[unit] for count, unit in re.findall(r"(\d+)(\D+)", duration))


class PublishedPort(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, service, port):
        super().__init__((port["host_ip"], int(port["published"])), None)
        self.target = service, port["target"]
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, _client_address):
        with contextlib.suppress(OSError), socket.create_connection(self.target, timeout=5) as node:
            other = {request: node, node: request}
            while True:
                for source in select.select(other, [], [])[0]:
                    if not (data := source.recv(65536)):
                        return
                    other[source].sendall(data)


class Compose:
    def __init__(self, host, secrets):
        environment = os.environ | {"KOTOBA_SECRETS": str(host.volume("secrets", secrets))}
        project = json.loads(run("docker-compose", "--file", DEPLOY / "compose.yml", "config", "--format=json", env=environment))
        self.host, self.services, self.secrets, self.containers = host, project["services"], project["secrets"], {}

    def up(self):
        first, *others = self.services
        self.start(first)
        until(f"{first} lives", lambda: self.containers[first].probe(["curl", "-fsS", "http://127.0.0.1:8080/livez"], 5))
        assert not self.healthy(first), "a node is healthy without a cluster"
        for name in others:
            self.start(name)
        for name, service in self.services.items():
            for port in service["ports"]:
                self.host.callback(self.host.enter_context(PublishedPort(name, port)).shutdown)
            self.await_healthy(name)

    def start(self, name):
        service = self.services[name]
        mounts = [(self.host.volume(volume["source"]), volume["target"], volume.get("read_only")) for volume in service["volumes"]]
        # An engine gives a new volume the owner of the image's directory, or else root.
        owned = re.search(r"install -d [^&]*", instructions("RUN")[-1])[0].split()
        assert all(target in owned for _, target, _ in mounts), "the image's user could not write to a volume"
        mounts += [(self.secrets[secret["source"]]["file"], secret["target"], True) for secret in service["secrets"]]
        mounts += [(self.host.volume(f"tmpfs/{name}{path}"), path, False) for path in service["tmpfs"]]
        self.containers[name] = Container(self.host, name, PROGRAM, service["command"], service["environment"], mounts)
        self.publish()

    def stop(self, name):
        self.containers.pop(name).stop(seconds(self.services[name]["stop_grace_period"]))
        self.publish()

    def publish(self):
        self.host.publish((name, container.address) for name, container in self.containers.items())

    def healthy(self, name):
        check = self.services[name]["healthcheck"]
        form, *line = check["test"]
        assert form == "CMD", form
        return self.containers[name].probe(line, seconds(check["timeout"]))

    def await_healthy(self, name):
        until(f"{name} is healthy", lambda: self.healthy(name))
