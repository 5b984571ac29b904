"""The servers that are measured: processes on loopback, with directories that go when they do."""

import contextlib
import os
import secrets
import subprocess
import sys
import tempfile
import time

import neo4j


class Server:
    """What answers Bolt at a port."""

    def __init__(self, name, processes, port, auth=None):
        self.name, self.processes = name, processes
        self.address = (f"bolt://127.0.0.1:{port}", auth)
        deadline = time.monotonic() + 120
        while True:
            try:
                self.driver, self.session = connect(self.address)
                self.run("MATCH (n:Person) RETURN count(n)")
                return
            except (neo4j.exceptions.DriverError, neo4j.exceptions.Neo4jError):
                if time.monotonic() > deadline or any(p.poll() is not None for p in processes):
                    raise
                time.sleep(0.5)

    def run(self, text, **parameters):
        return self.session.run(text, parameters).values()

    def processor_seconds(self):
        """Of all threads of all its processes."""
        # Linux names the clock of a process like this; see clock_getcpuclockid(3).
        return sum(time.clock_gettime((~process.pid << 3) | 2) for process in self.processes)

    def mebibytes(self):
        """Resident memory of its largest process."""
        pages = []
        for process in self.processes:
            with open(f"/proc/{process.pid}/statm") as figures:
                pages.append(int(figures.read().split()[1]))
        return max(pages) * os.sysconf("SC_PAGE_SIZE") >> 20


def connect(address):
    driver = neo4j.GraphDatabase.driver(address[0], auth=address[1])
    return driver, driver.session(database="neo4j")


@contextlib.contextmanager
def running(commands):
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile("a+") as log:
        processes = []
        try:
            for command in commands:
                processes.append(subprocess.Popen(command, cwd=directory, stdout=log, stderr=log))
            yield processes
        except Exception:
            log.seek(0)
            sys.stderr.writelines(log.readlines()[-10:])
            raise
        finally:
            for process in processes:
                process.kill()
                process.wait()


@contextlib.contextmanager
def kotoba(program, nodes, port, flags=()):
    """Nodes with default settings, but for the flags. They take two ports each."""
    addresses = [f"127.0.0.1:{port + 2 * node + 1}" for node in range(nodes)]
    commands = []
    for node, address in enumerate(addresses):
        peers = ",".join(other for other in addresses if other != address)
        command = [os.path.abspath(program), f"--node-id=n{node}", f"--address={address}", *flags]
        command.append(f"--bolt-address=127.0.0.1:{port + 2 * node}")
        commands.append(command + ([f"--peers={peers}"] if peers else []))
    with running(commands) as processes:
        server = Server(f"ours, {nodes}", processes, port)
        with server.driver:
            server.run("CREATE INDEX FOR (n:Person) ON (n.id)")
            yield server


@contextlib.contextmanager
def arcadedb(port):
    """ArcadeDB with flushed commits, and default settings otherwise. It takes two ports."""
    password = secrets.token_hex(8)
    with running([[sys.executable, os.path.abspath(__file__), str(port), password]]) as processes:
        server = Server("ArcadeDB", processes, port, ("root", password))
        with server.driver:
            yield server


def serve_arcadedb(port, password):
    import arcadedb_embedded
    from arcadedb_embedded.jvm import start_jvm

    start_jvm(jvm_args=["-Darcadedb.txWalFlush=2"])
    with arcadedb_embedded.create_database("databases/neo4j") as database:
        database.command("sql", "CREATE VERTEX TYPE Person")
        database.command("sql", "CREATE EDGE TYPE KNOWS")
        database.command("sql", "CREATE PROPERTY Person.id LONG")
        database.command("sql", "CREATE INDEX ON Person (id) UNIQUE")
    config = {
        "host": "127.0.0.1",
        "http_port": port + 1,
        "bolt_port": port,
        "server_plugins": "Bolt:com.arcadedb.bolt.BoltProtocolPlugin",
    }
    with arcadedb_embedded.create_server(".", password, config):
        while True:
            time.sleep(60)


if __name__ == "__main__":
    serve_arcadedb(int(sys.argv[1]), sys.argv[2])
