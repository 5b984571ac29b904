"""An S3 server on loopback: SeaweedFS, which must be on the PATH as `weed`."""

import json
import os
import socket
import subprocess

from nodes import until

KEY, SECRET = "test-key", "test-secret"


class Seaweed:
    url = "s3://archive/some prefix"

    def __init__(self, nodes, port):
        self.nodes, self.port, self.directory = nodes, port, nodes.directory / "seaweed"
        self.directory.mkdir()
        identity = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write", "List"]}
        (self.directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
        for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
            del os.environ[name]
        os.environ.update(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, AWS_ENDPOINT=f"http://127.0.0.1:{port + 3}", AWS_ALLOW_HTTP="true")
        self.start()
        shell = ["weed", "shell", f"-master=127.0.0.1:{port}.{port + 4}"]
        subprocess.run(shell, input=b"s3.bucket.create -name archive\n", capture_output=True, check=True, timeout=60)

    def start(self):
        line = ["weed", "server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=.", "-s3.config=s3.json", "-s3.port.iceberg=0"]
        line += ["-master.telemetry=false", "-master.volumeSizeLimitMB=256", "-volume.max=32"]
        for offset, service in enumerate(["master", "volume", "filer", "s3"]):
            line += [f"-{service}.port={self.port + offset}", f"-{service}.port.grpc={self.port + 4 + offset}"]
        self.process = self.nodes.spawn(line, "seaweed/server", cwd=self.directory, stdout=subprocess.DEVNULL)
        until("the S3 server listens", self.listens)

    def listens(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port + 3)) == 0

    def stop(self):
        self.process.terminate()
        self.process.wait()
