"""Three nodes, and a new database for each test."""

import itertools
import os
import shutil

import pytest
from cluster import AUTH, Cluster
from neo4j import GraphDatabase

NAMES = (f"test{number}" for number in itertools.count())
# Node 2 has no projection, so it reads the store.
FLAGS = [["--load-csv-dir=."], ["--statement-memory=64MiB"], ["--projection-memory=0"]]


class Database:
    def __init__(self, cluster):
        self.cluster, self.name, self.drivers = cluster, next(NAMES), {}
        self.driver().execute_query(f"CREATE DATABASE {self.name}", database_="system")

    def driver(self, node=0, auth=AUTH):
        if (node, auth) not in self.drivers:
            uri = f"bolt://127.0.0.1:{self.cluster.port(node)}"
            self.drivers[node, auth] = GraphDatabase.driver(uri, auth=auth, notifications_min_severity="OFF")
        return self.drivers[node, auth]

    def __call__(self, statement, node=0, auth=AUTH, **parameters):
        records = self.driver(node, auth).execute_query(statement, parameters, database_=self.name).records
        return [record.values() for record in records]

    def autocommit(self, statement, node=0, **parameters):
        with self.driver(node).session(database=self.name) as session:
            return session.run(statement, parameters).values()

    def start(self, *nodes):
        for node in nodes:
            self.cluster.start(node, *FLAGS[node])
        self.cluster.until_whole()


@pytest.fixture(scope="session")
def cluster():
    nodes = Cluster(os.environ["KOTOBA_CLUSTER"])
    try:
        for node, flags in enumerate(FLAGS):
            nodes.start(node, *flags)
        nodes.until_whole()
        nodes.command("user", "add", AUTH[0], input=AUTH[1], check=True)
        yield nodes
    finally:
        nodes.stop()
    assert not any("panicked" in log.read_text() for log in nodes.directory.glob("*.log")), nodes.directory
    shutil.rmtree(nodes.directory)


@pytest.fixture
def db(cluster):
    database = Database(cluster)
    yield database
    for driver in database.drivers.values():
        driver.close()
