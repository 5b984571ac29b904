"""What can be checked without a node."""

import json
import shutil
import tempfile
import tomllib
import unittest
from pathlib import Path

import dashboard
from chart import EVERYTHING, WITHOUT_TLS, objects, render
from containers import DEPLOY, run

PLACEMENT = {
    "imagePullSecrets": [{"name": "pull"}],
    "nodeSelector": {"disk": "fast"},
    "tolerations": [{"key": "databases", "operator": "Exists"}],
    "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]}},
}
ONLY_RENDERED = PLACEMENT | {
    "image": {"repository": "mine", "tag": "7"},
    "archive": {"url": "s3://bucket/prefix", "credentialsSecretName": "store"},
    "tls": {"secretName": "certificates"},
    "extraEnv": [{"name": "KOTOBA_LOG", "value": "warn"}],
    "resources": {"requests": {"cpu": "2", "memory": "8Gi"}, "limits": {"memory": "8Gi"}},
    "storage": {"size": "1Ti", "className": "fast"},
    "serviceAccountName": "archiver",
    "podAnnotations": {"team": "graphs"},
    "podDisruptionBudget": {"enabled": False},
}


def check_text(text, *line):
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        print(text, file=file, flush=True)
        run(*line, file.name)


def stateful_set(values):
    return objects(render(values), "StatefulSet")["kotoba"]["spec"]


class Files(unittest.TestCase):
    def test_dockerfile_passes_hadolint(self):
        run("hadolint", DEPLOY / "Dockerfile")

    def test_manifest_is_the_rendered_chart(self):
        self.assertEqual((DEPLOY / "kubernetes.yml").read_text(), run(DEPLOY / "render"), "next: deploy/render >deploy/kubernetes.yml")

    def test_images_have_the_version_of_the_source(self):
        version = tomllib.loads((DEPLOY.parent / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        for file in "kubernetes.yml", "compose.yml":
            self.assertIn(f"kotoba-cluster:{version}", (DEPLOY / file).read_text())

    def test_chart_passes_lint_and_the_schemas_of_kubernetes(self):
        for values in {}, EVERYTHING, WITHOUT_TLS, ONLY_RENDERED:
            with self.subTest(values):
                check_text(json.dumps(values), "helm", "lint", "--strict", DEPLOY / "chart", "--values")
                check_text(render(values), "kubernetes-validate", "--strict")

    def test_chart_refuses_mistakes(self):
        for values, message in [
            ({"replicas": 2}, "replicas"),
            ({"auditlog": "-"}, "auditlog"),
            ({"auditLog": "/var/log/audit"}, "auditLog"),
            ({"archive": {"url": "/backups"}}, "archive.url"),
            ({"archive": {"claimName": "a", "keep": "a month"}}, "archive.keep"),
            ({"archive": {"claimName": "a", "recipients": ["AGE-SECRET-KEY-1"]}}, "archive.recipients"),
            ({"archive": {"claimName": "a", "url": "s3://bucket"}}, "not both"),
            ({"archive": {"keep": "30d"}}, "nothing would be archived"),
            (WITHOUT_TLS | {"admin": {}}, "without TLS"),
            (WITHOUT_TLS | {"clusterSecret": {}}, "without TLS"),
        ]:
            with self.subTest(values), self.assertRaisesRegex(AssertionError, f"(?s)Error: .*{message}"):
                render(values)
        with self.assertRaisesRegex(AssertionError, "names a Service"):
            render({}, release="my.graph")

    def test_values_that_no_node_runs_with_are_rendered(self):
        spec = stateful_set(ONLY_RENDERED)
        pod, claim = spec["template"]["spec"], spec["volumeClaimTemplates"][0]["spec"]
        (container,) = pod["containers"]
        self.assertEqual({key: pod[key] for key in PLACEMENT}, PLACEMENT)
        self.assertEqual(spec["template"]["metadata"]["annotations"], ONLY_RENDERED["podAnnotations"])
        self.assertEqual(pod["serviceAccountName"], "archiver")
        self.assertEqual(pod["volumes"][0]["secret"]["secretName"], "certificates")
        self.assertEqual((container["image"], container["resources"]), ("mine:7", ONLY_RENDERED["resources"]))
        self.assertIn("--archive=s3://bucket/prefix", container["args"])
        self.assertEqual(container["envFrom"], [{"secretRef": {"name": "store"}}])
        self.assertEqual(container["env"][-1:], ONLY_RENDERED["extraEnv"])
        self.assertEqual((claim["storageClassName"], claim["resources"]["requests"]["storage"]), ("fast", "1Ti"))

    def test_disruption_budget_selects_the_pods(self):
        labels = stateful_set({})["template"]["metadata"]["labels"]
        budget = objects(render({}), "PodDisruptionBudget")["kotoba"]["spec"]
        self.assertEqual(budget, {"maxUnavailable": 1, "selector": {"matchLabels": labels}})
        self.assertFalse(objects(render(ONLY_RENDERED), "PodDisruptionBudget"))

    def test_chart_is_a_dependency_with_a_condition_and_a_name_of_its_own(self):
        parent = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(DEPLOY / "chart", parent / "charts/kotoba-cluster")
        dependency = {"name": "kotoba-cluster", "version": "*", "condition": "kotoba-cluster.enabled"}
        (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}))
        for enabled, services in ("true", {"graph", "graph-nodes"}), ("false", set()):
            manifest = run("helm", "template", "shop", parent, f"--set=kotoba-cluster.enabled={enabled},kotoba-cluster.fullnameOverride=graph")
            self.assertEqual(set(objects(manifest, "Service")), services)

    def test_rendering_without_kubernetes_generates_no_secret(self):
        self.assertFalse(objects(render({}), "Secret"))

    def test_changed_config_replaces_the_pods(self):
        self.assertNotEqual(stateful_set({"config": 'zone = "a"'})["template"], stateful_set({"config": 'zone = "b"'})["template"])

    def test_dashboard_queries_parse(self):
        rules = [{"record": f"query:{number}", "expr": query} for number, (query, _) in enumerate(dashboard.queries())]
        self.assertTrue(rules)
        check_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}), "promtool", "check", "rules")
