"""How long readers and writers wait when the node dies that coordinates transactions on their rows."""

import argparse
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import servers

ACCOUNTS = 16
WRITE = "MATCH (n:Account) SET n.changes = n.changes + 1"
READ = "MATCH (n:Account) RETURN n.changes, count(*)"


def keep_writing(server):
    with contextlib.suppress(servers.neo4j.exceptions.DriverError):
        while True:
            server.run(WRITE)


def finished(server, text):
    rows = server.run(text)
    if rows and rows[0][1] != ACCOUNTS:
        raise SystemExit(f"half a transaction was read: {rows}")
    return time.monotonic()


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("program", help="kotoba-cluster")
parser.add_argument("--kills", type=int, default=10)
parser.add_argument("--port", type=int, default=22300)
options = parser.parse_args()
for _ in range(options.kills):
    with servers.kotoba(options.program, 3, options.port) as victim, ThreadPoolExecutor() as threads:
        victim.run("UNWIND range(1, $count) AS id CREATE (:Account {id: id, changes: 0})", count=ACCOUNTS)
        others = [servers.Server("other", victim.processes, options.port + 2 * node) for node in (1, 2)]
        threading.Thread(target=keep_writing, args=[victim]).start()
        time.sleep(0.5)
        victim.processes[0].kill()
        killed = time.monotonic()
        reader, writer = threads.map(finished, others, [READ, WRITE])
        print(f"a reader waited {reader - killed:.2f} s, a writer {writer - killed:.2f} s", flush=True)
        for other in others:
            other.driver.close()
