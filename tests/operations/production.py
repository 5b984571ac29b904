"""What the tests of the archive, the logs and restarts share: nodes with a first admin and further flags."""

import os
import re
import time
import urllib.request

from databases import PASSWORD, Tenants


class Production(Tenants):
    user = "neo4j"

    def __init__(self, options, count):
        super().__init__(options, count)
        self.count, self.flags = count, []
        (self.directory / "password").write_text(PASSWORD + "\r\n")
        os.environ.update(KOTOBA_ENDPOINTS=",".join(self.founders), KOTOBA_USER=self.user, KOTOBA_PASSWORD=PASSWORD)

    def launch_one(self, node):
        self.launch(node, self.program, f"--admin-password-file={self.directory}/password", *(flag.format(node=node) for flag in self.flags))

    def launch_all(self):
        for node in range(self.count):
            self.launch_one(node)
        self.until_up()

    def metric(self, node, name):
        page = urllib.request.urlopen(f"http://{self.addresses[node]}/metrics").read().decode()
        return float(re.search(rf"(?m)^kotoba_{re.escape(name)}(?:{{}})? (\S+)", page)[1])

    def play(self, *parts):
        for part in parts:
            began = time.monotonic()
            try:
                part(self)
            except BaseException:
                print(*self.logged("WARN")[-20:], *self.logged("ERROR")[-20:], sep="\n")
                raise
            print(f"{part.__name__}: {time.monotonic() - began:.1f} s", flush=True)
        assert not self.logged("panicked")
