"""The chart in a real control plane: the secrets that it generates, and the order in which it replaces pods."""

import base64
import re
import shlex
import shutil
import unittest

from chart import Kubernetes, render
from containers import DEPLOY, PROGRAM, Host, run, until
from control_plane import ControlPlane
from neo4j import GraphDatabase, TrustCustomCAs

CHART = DEPLOY / "chart"


class Releases(unittest.TestCase):
    def setUp(self):
        self.host = self.enterContext(Host(self.id().split(".")[-1]))
        self.plane = ControlPlane(self.host)

    def secrets(self):
        return {
            name: {key: base64.b64decode(value).decode() for key, value in secret["data"].items()}
            for name, secret in self.plane.get("secrets").items()
            if secret["type"] == "Opaque"
        }

    def await_images(self, *images):
        until(f"the pods have {images}", lambda: self.plane.images() == list(images))

    def test_upgrade_takes_no_second_pod(self):
        plane = self.plane
        plane.helm("install", "kotoba", CHART, "--set=image.tag=old")
        self.await_images("old", "old", "old")
        for pod, ready in ("kotoba-0", False), ("kotoba-1", True), ("kotoba-2", True):
            plane.report(pod, ready)
        plane.helm("upgrade", "kotoba", CHART, "--set=image.tag=new")
        with plane.updater() as await_line:
            # The pod that is down goes first, and the others wait for it.
            self.await_images("new", "old", "old")
            await_line("waiting for 1 pods")
            self.assertEqual(plane.images(), ["new", "old", "old"])
            plane.report("kotoba-0", True)
            self.await_images("new", "old", "new")

            # A pod fails in the middle of the upgrade.
            plane.report("kotoba-0", False)
            await_line("waiting for 2 pods")
            plane.report("kotoba-2", True)
            await_line("waiting for 1 pods")
            self.assertEqual(plane.images(), ["new", "old", "new"])
            plane.report("kotoba-0", True)
            self.await_images("new", "new", "new")

            # Pods that do not run are mended by the next upgrade, however many they are.
            for pod in "kotoba-0", "kotoba-1":
                plane.report(pod, False, "waiting")
            plane.helm("upgrade", "kotoba", CHART, "--set=image.tag=mended")
            self.await_images("mended", "mended", "new")

    def test_generated_secrets_are_kept_and_start_a_cluster(self):
        plane = self.plane
        plane.helm("install", "kotoba", CHART, "--set=config=partitions = 2")
        secrets, manifest = self.secrets(), plane.helm("get", "manifest", "kotoba")
        self.assertEqual(set(secrets), {"kotoba-tls", "kotoba-tls-authority", "kotoba-admin"})
        plane.helm("upgrade", "kotoba", CHART, "--reuse-values")
        self.assertEqual(plane.helm("get", "manifest", "kotoba"), manifest)
        plane.helm("uninstall", "kotoba")
        plane.helm("install", "kotoba", CHART)
        self.assertEqual(self.secrets(), secrets)

        Kubernetes(self.host, "default", secrets).install(manifest, PROGRAM)
        password, certificates = secrets["kotoba-admin"]["password"], self.host.volume("certificates", secrets["kotoba-tls-authority"])
        trust = TrustCustomCAs(str(certificates / "ca.crt"))
        with GraphDatabase.driver("neo4j://kotoba.default.svc", auth=("neo4j", password), encrypted=True, trusted_certificates=trust) as driver:
            driver.execute_query("CREATE ()")
        manual = (DEPLOY.parent / "docs/operate/deploy.md").read_text().replace("\\\n", "")
        run(*shlex.split(re.search(r"^openssl req .*", manual, re.M)[0]), cwd=certificates)
        files = ["--cacert", "ca.crt", "--cert", "prometheus.crt", "--key", "prometheus.key"]
        self.assertIn("kotoba_", run("curl", "-fsS", *files, "https://kotoba.default.svc:8080/metrics", cwd=certificates))

    def test_rolling_update_of_an_earlier_release_is_turned_off(self):
        def rolling(text):
            return re.sub(r".*updateStrategy.*\n", "", text)

        earlier = shutil.copytree(CHART, self.host.directory / "earlier")
        template = earlier / "templates/stateful-set.yaml"
        template.write_text(rolling(template.read_text()))
        self.plane.helm("install", "kotoba", earlier)
        self.plane.kubectl("apply", "--filename=-", input=rolling(render({}, "plain")))
        self.plane.kubectl(*shlex.split(re.search(r"kubectl (patch statefulset .*)", (DEPLOY.parent / "docs/operate/deploy.md").read_text())[1]))
        self.plane.helm("upgrade", "kotoba", CHART)
        self.plane.kubectl("apply", "--filename=-", input=render({}, "plain"))
        self.assertEqual([found["spec"]["updateStrategy"] for found in self.plane.get("statefulsets").values()], [{"type": "OnDelete"}] * 2)

    def test_release_without_tls_gets_a_cluster_secret_and_an_admin(self):
        self.plane.helm("install", "kotoba", CHART, "--set=tls.enabled=false")
        self.assertEqual(set(self.secrets()), {"kotoba-cluster-secret", "kotoba-admin"})
        self.plane.helm("upgrade", "kotoba", CHART, "--reuse-values")
        volumes = self.plane.get("statefulsets")["kotoba"]["spec"]["template"]["spec"]["volumes"]
        self.assertEqual({volume["secret"]["secretName"] for volume in volumes if "secret" in volume}, set(self.secrets()))
