"""Clusters that are started from the files of deploy/."""

import contextlib
import json
import logging
import re
import secrets
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import dashboard
from chart import EVERYTHING, WITHOUT_TLS, Kubernetes, render
from compose import Compose
from containers import DEPLOY, EARLIER_PROGRAM, PROGRAM, Container, Host, run, until
from neo4j import GraphDatabase, TrustCustomCAs
from neo4j.exceptions import AuthError

PASSWORD, SECRET = secrets.token_hex(16), secrets.token_hex(32)
logging.getLogger("neo4j").setLevel(logging.CRITICAL)


def command(container, *words, user="ann"):
    return container.execute("env", f"KOTOBA_PASSWORD={PASSWORD}", "kotoba-cluster", *words, f"--user={user}")


class Clusters(unittest.TestCase):
    def setUp(self):
        self.host = self.enterContext(Host(self.id().split(".")[-1]))
        self.certificates = self.host.directory / "kotoba-certs"

    def tearDown(self):
        self.assertEqual([line for line in self.host.lines("*") if re.search(f"panicked|{PASSWORD}|{SECRET}", line)], [])

    def kubernetes(self, release="kotoba", namespace="default"):
        """Has the secrets that the manual says to make."""
        names = f"*.{release}-nodes.{namespace}.svc", f"{release}.{namespace}.svc", "127.0.0.1"
        for words in ["authority"], ["node", "pods", *names], ["client", "prometheus"]:
            run(PROGRAM, "cert", *words, cwd=self.host.directory)
        files = {"ca.crt": "ca.pem", "tls.crt": "node-pods.pem", "tls.key": "node-pods.key"}
        tls = {key: (self.certificates / file).read_text() for key, file in files.items()}
        made = {f"{release}-tls": tls, "cluster": {"secret": f"{SECRET}\n"}, "admin": {"password": f"{PASSWORD}\n"}}
        return Kubernetes(self.host, namespace, made)

    def driver(self, address, user="ann", tls=True):
        settings = {"encrypted": True, "trusted_certificates": TrustCustomCAs(str(self.certificates / "ca.pem"))} if tls else {}
        with self.assertRaises(AuthError), GraphDatabase.driver(f"neo4j://{address}", auth=(user, "mistyped"), **settings) as refused:
            refused.verify_connectivity()
        return self.enterContext(GraphDatabase.driver(f"neo4j://{address}", auth=(user, PASSWORD), **settings))

    @contextlib.contextmanager
    def writing(self, driver):
        """Yields a function that waits for more writes. An error that the driver does not retry by itself fails the test."""
        acknowledged, servers, stop = [], set(), threading.Event()

        def write(client):
            while not stop.wait(0.02):
                name = f"{client}-{len(acknowledged)}"
                servers.add(driver.execute_query("CREATE (:Write {name: $name})", name=name).summary.server.address)
                acknowledged.append(name)

        def await_writes():
            wanted = len(acknowledged) + 50
            until("writes go on", lambda: any(client.result() for client in clients if client.done()) or len(acknowledged) >= wanted)

        with ThreadPoolExecutor(3) as pool:
            clients = [pool.submit(write, client) for client in range(3)]
            try:
                await_writes()
                yield await_writes
                await_writes()
            finally:
                stop.set()
        for client in clients:
            client.result()
        self.assertCountEqual([record[0] for record in driver.execute_query("MATCH (w:Write) RETURN w.name").records], acknowledged)
        self.assertGreater(len(servers), 1, "the driver was not routed")
        print(f"{len(acknowledged)} writes, none lost or repeated", end=" ... ", flush=True)

    def check_archive_and_audit_log(self, user):
        until("the archive has files", lambda: any(path.is_file() for path in self.host.volume("archive").rglob("*")))
        until("the audit log names the user", lambda: any(f'"{user}"' in line for line in self.host.lines("*.out")))

    def check_peers_are_protected(self, container, user):
        self.assertNotIn("--cluster-secret-file", command(container, "status", user=user))

    def test_manifest_is_upgraded_and_then_gets_an_archive(self):
        cluster = self.kubernetes()
        cluster.install((DEPLOY / "kubernetes.yml").read_text(), EARLIER_PROGRAM)
        cluster.pods[0].execute("kotoba-cluster", "user", "add", "ann", input=f"{PASSWORD}\n")
        with self.writing(self.driver("kotoba.default.svc")) as await_writes:
            cluster.upgrade(render({}), PROGRAM, await_writes)
            cluster.upgrade(render(EVERYTHING | {"clusterSecret": {"secretName": "cluster", "mode": "permissive"}}), PROGRAM, await_writes)
        command(cluster.pods[0], "verify")
        self.check_archive_and_audit_log("ann")
        self.assertEqual([line for line in self.host.lines("*.log") if "level" not in json.loads(line)], [])

    def test_chart_with_everything_is_restarted(self):
        cluster, manifest = self.kubernetes("graph", "shop"), render(EVERYTHING, "graph")
        cluster.install(manifest, PROGRAM)
        with self.writing(self.driver("graph.shop.svc")) as await_writes:
            cluster.upgrade(manifest, PROGRAM, await_writes)
        command(cluster.pods[0], "verify")
        self.assertIn("\n8 partitions", command(cluster.pods[0], "status"))
        self.check_archive_and_audit_log("ann")
        until("a slow statement is logged", lambda: any(file.read_text() for file in self.host.directory.glob("data-*/slow.jsonl")))

    def test_chart_without_tls_grows_and_shrinks(self):
        cluster = self.kubernetes()
        cluster.install(render(WITHOUT_TLS | {"config": EVERYTHING["config"]}), PROGRAM)
        self.check_peers_are_protected(cluster.pods[0], "ann")
        with self.writing(self.driver("kotoba.default.svc", tls=False)):
            added = cluster.start(3)
            command(cluster.pods[0], "member", "add", "kotoba-3", "kotoba-3.kotoba-nodes.default.svc:8080")
            cluster.await_ready(added)
            command(cluster.pods[0], "member", "remove", "kotoba-3")
            until("the removed node waits", lambda: any("waiting to be stopped" in line for line in self.host.lines("kotoba-3.log")))
            until("it lives", lambda: added.passes("liveness"))
            self.assertFalse(added.passes("readiness"))
            cluster.delete(3)

    def test_compose_services_are_replaced(self):
        project = Compose(self.host, {"cluster-secret": f"{SECRET}\n", "admin-password": f"{PASSWORD}\n"})
        project.up()
        self.check_peers_are_protected(project.containers["node1"], "neo4j")
        with self.writing(self.driver("127.0.0.1", "neo4j", tls=False)) as await_writes:
            for name in project.services:
                project.stop(name)
                await_writes()
                project.start(name)
                project.await_healthy(name)
        command(project.containers["node1"], "verify", user="neo4j")
        self.check_archive_and_audit_log("neo4j")

    def test_docker_command_of_the_manual_starts_a_protected_node(self):
        manual = (DEPLOY.parent / "docs/operate/deploy.md").read_text().replace("\\\n", "")
        options, arguments = re.search(r"^docker run (.*) kotoba-cluster:\S+ (.*)", manual, re.M).groups()
        files = self.host.volume("secrets", {"cluster-secret": f"{SECRET}\n", "admin-password": f"{PASSWORD}\n"})
        mounts = [(files / name, target, True) for name, target in re.findall(r'-v "\$KOTOBA_SECRETS/(\S+):(\S+):ro"', options)]
        mounts += [(self.host.volume("kotoba"), "/var/lib/kotoba", False), (self.host.volume("tmp"), "/tmp", False)]
        node = Container(self.host, "kotoba", PROGRAM, arguments.split(), {}, mounts)
        until("it is ready", lambda: node.probe(["curl", "-fsS", "http://127.0.0.1:8080/readyz"], 5))
        self.check_peers_are_protected(node, "neo4j")
        with GraphDatabase.driver(f"bolt://{node.address}", auth=("neo4j", PASSWORD)) as driver:
            driver.execute_query("CREATE ()")
        with self.assertRaises(AuthError), GraphDatabase.driver(f"bolt://{node.address}") as anonymous:
            anonymous.execute_query("CREATE ()")

    def test_dashboard_queries_have_results(self):
        self.kubernetes().install(render(EVERYTHING), PROGRAM)
        targets = [f"kotoba-{number}.kotoba-nodes.default.svc:8080" for number in range(3)]
        ca, cert, key = (str(self.certificates / file) for file in ("ca.pem", "client-prometheus.pem", "client-prometheus.key"))
        with self.writing(self.driver("kotoba.default.svc")):
            dashboard.start_prometheus(self.host, targets, {"ca_file": ca, "cert_file": cert, "key_file": key})
        metrics = run("curl", "-fsS", "--cacert", ca, "--cert", cert, "--key", key, *(f"https://{target}/metrics" for target in targets))
        names = set(re.findall(r"^\w+", metrics, re.M))
        for query, labels in dashboard.queries():
            with self.subTest(query):
                self.assertEqual(set(re.findall(r"kotoba_\w+", query)) - names, set(), "no node has these metrics")
                for series in dashboard.await_series(query):
                    self.assertLessEqual(labels, set(series["metric"]))
