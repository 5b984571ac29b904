"""A real Kubernetes control plane on loopback. It has no kubelet, so the test reports each pod's status."""

import contextlib
import json
import secrets
import subprocess

from containers import attempt, run, until


class ControlPlane:
    def __init__(self, host):
        self.host, self.url = host, "https://127.0.0.1:6443"
        token, self.directory = secrets.token_hex(16), host.volume("control-plane")
        self.authority, self.config = self.directory / "apiserver.crt", self.directory / "config"
        self.config.touch(0o600)
        key, tokens = self.directory / "accounts.key", self.directory / "tokens"
        run("openssl", "genrsa", "-out", key)
        tokens.write_text(f"{token},admin,admin,system:masters\n")
        host.publish([])  # etcd listens on `localhost`.
        host.spawn("etcd", ["etcd", f"--data-dir={self.directory}/etcd", "--unsafe-no-fsync"])
        host.spawn("apiserver", [
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none", f"--cert-dir={self.directory}", f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC", f"--service-account-issuer={self.url}", f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}", "--service-cluster-ip-range=10.0.0.0/24",
        ])
        until("the API server has a certificate", self.authority.exists)
        self.kubectl("config", "set-cluster", "test", f"--server={self.url}", f"--certificate-authority={self.authority}")
        self.kubectl("config", "set-credentials", "admin", f"--token={token}")
        self.kubectl("config", "set-context", "test", "--cluster=test", "--user=admin")
        self.kubectl("config", "use-context", "test")
        until("the API server is ready", lambda: not attempt("kubectl", f"--kubeconfig={self.config}", "get", "--raw=/readyz").returncode)
        host.spawn("controllers", [
            "kube-controller-manager", f"--kubeconfig={self.config}", "--secure-port=0", "--leader-elect=false",
            "--controllers=statefulset,disruption,serviceaccount",
        ])

    def kubectl(self, *words, **more):
        return run("kubectl", f"--kubeconfig={self.config}", *words, **more)

    def helm(self, *words):
        return run("helm", f"--kubeconfig={self.config}", *words)

    def get(self, kind):
        return {item["metadata"]["name"]: item for item in json.loads(self.kubectl("get", kind, "--output=json"))["items"]}

    def images(self):
        return [pod["spec"]["containers"][0]["image"].split(":")[-1] for pod in self.get("pods").values()]

    def report(self, pod, ready, state="running"):
        container = {"name": "node", "ready": ready, "restartCount": 0, "image": "", "imageID": "", "state": {state: {}}}
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(ready)}], "containerStatuses": [container]}
        self.kubectl("patch", "pod", pod, "--subresource=status", "--type=merge", "--patch", json.dumps({"status": status}))

    @contextlib.contextmanager
    def updater(self):
        """Runs the updater's command with its service account. Yields a function that waits until it prints a line."""
        pod = self.get("deployments")["kotoba-updater"]["spec"]["template"]["spec"]
        (container,) = pod["containers"]
        files = {"token": self.kubectl("create", "token", pod["serviceAccountName"]).strip(), "ca.crt": self.authority.read_text()}
        variables = {variable["name"]: variable.get("value", "default") for variable in container["env"]}
        variables |= {"API": self.url, "ACCOUNT": str(self.host.volume("account", files)), "PATH": "/usr/bin:/bin"}
        process, seen = self.host.spawn("updater", container["command"], env=variables, stdin=subprocess.DEVNULL), 0

        def await_line(words):
            nonlocal seen
            until(f"the updater says '{words}'", lambda: any(words in line for line in self.host.lines("updater.out")[seen:]))
            seen = len(self.host.lines("updater.out"))

        yield await_line
        process.terminate()
        assert process.wait() == 0
