"""Renders the chart, and stands in for Kubernetes: the StatefulSet's controller, the kubelet and the names of Services."""

import json
import re

import yaml
from containers import DEPLOY, Container, run, until

EVERYTHING = {
    "clusterSecret": {"secretName": "cluster"},
    "admin": {"secretName": "admin", "user": "ann"},
    "archive": {
        "claimName": "archive",
        "recipients": ["age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"],
        "keep": "30d",
    },
    "auditLog": "-",
    "slowLog": "/var/lib/kotoba/slow.jsonl",
    "slowThreshold": "1ms",
    "config": "partitions = 8\n",
}
WITHOUT_TLS = {"tls": {"enabled": False}, "clusterSecret": EVERYTHING["clusterSecret"], "admin": EVERYTHING["admin"]}


def render(values, release="kotoba"):
    return run("helm", "template", release, DEPLOY / "chart", "--values=-", input=json.dumps(values))


def objects(manifest, kind):
    return {found["metadata"]["name"]: found for found in yaml.safe_load_all(manifest) if found and found["kind"] == kind}


class Pod(Container):
    def __init__(self, cluster, name):
        self.spec = cluster.spec["template"]["spec"]
        (self.container,) = self.spec["containers"]
        self.ready = False
        fields, environment = {"metadata.name": name, "metadata.namespace": cluster.namespace}, {}

        def expand(text):
            return re.sub(r"\$\((\w+)\)", lambda variable: environment[variable[1]], text)

        for entry in self.container["env"]:
            environment[entry["name"]] = expand(entry["value"]) if "value" in entry else fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
        volumes = dict(cluster.volumes(name))
        mounts = [(volumes[mount["name"]], mount["mountPath"], mount.get("readOnly")) for mount in self.container["volumeMounts"]]
        super().__init__(cluster.host, name, cluster.program, map(expand, self.container["args"]), environment, mounts)

    def passes(self, kind):
        probe = self.container[f"{kind}Probe"]
        if "exec" in probe:
            return self.probe(probe["exec"]["command"], probe["timeoutSeconds"])
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        url = f"http://{self.address}:{ports[probe['httpGet']['port']]}{probe['httpGet']['path']}"
        return self.probe(["curl", "-fsS", url], probe["timeoutSeconds"], from_outside=True)


class Kubernetes:
    def __init__(self, host, namespace, secrets):
        self.host, self.namespace, self.secrets, self.pods = host, namespace, secrets, {}

    def apply(self, manifest, program):
        """Applies to the pods that start from now on."""
        self.program, self.services, self.config_maps = program, objects(manifest, "Service"), objects(manifest, "ConfigMap")
        ((self.name, stateful_set),) = objects(manifest, "StatefulSet").items()
        self.spec = stateful_set["spec"]

    def volumes(self, pod):
        for claim in self.spec["volumeClaimTemplates"]:
            name = claim["metadata"]["name"]
            yield name, self.host.volume(f"{name}-{pod}")
        for volume in self.spec["template"]["spec"]["volumes"]:
            directory, files = f"{pod}/{volume['name']}", {}
            match volume:
                case {"secret": {"secretName": name}}:
                    files = self.secrets[name]
                case {"configMap": {"name": name}}:
                    files = self.config_maps[name]["data"]
                case {"persistentVolumeClaim": {"claimName": name}}:
                    directory = name
                case _:
                    assert "emptyDir" in volume, volume
            yield volume["name"], self.host.volume(directory, files)

    def names(self):
        for name, service in self.services.items():
            domain, spec = f"{name}.{self.namespace}.svc", service["spec"]
            selected = spec["selector"].items() <= self.spec["template"]["metadata"]["labels"].items()
            for pod in self.pods.values():
                if selected and (pod.ready or spec.get("publishNotReadyAddresses")):
                    yield domain, pod.address
                    if name == self.spec["serviceName"] and spec.get("clusterIP") == "None":
                        yield f"{pod.name}.{domain}", pod.address

    def start(self, number):
        pod = self.pods[number] = Pod(self, f"{self.name}-{number}")
        self.host.publish(self.names())
        until(f"{pod.name} lives", lambda: pod.passes("liveness"))
        return pod

    def await_ready(self, pod):
        pod.ready = until(f"{pod.name} is ready", lambda: pod.passes("readiness"))
        self.host.publish(self.names())

    def delete(self, number):
        pod = self.pods[number]
        pod.ready = False
        self.host.publish(self.names())
        pod.stop(pod.spec["terminationGracePeriodSeconds"])
        del self.pods[number]
        self.host.publish(self.names())

    def install(self, manifest, program):
        self.apply(manifest, program)
        assert not self.start(0).passes("readiness"), "a pod is ready without a cluster"
        assert self.spec["podManagementPolicy"] == "Parallel", "the other pods would wait for the first"
        for number in range(1, self.spec["replicas"]):
            self.start(number)
        for pod in self.pods.values():
            self.await_ready(pod)

    def upgrade(self, manifest, program, while_one_is_down):
        """Only the readiness probe keeps the next pod from being stopped. Each comes back at another address."""
        self.apply(manifest, program)
        for number in sorted(self.pods, reverse=True):
            self.delete(number)
            while_one_is_down()
            self.await_ready(self.start(number))
