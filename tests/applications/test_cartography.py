"""cartography: its indexes, two syncs of its own models with their clean-up, and its analysis jobs."""

import os
import unittest
from importlib.resources import files

from cartography.client.core.tx import load
from cartography.graph.job import GraphJob
from cartography.intel import create_indexes
from cartography.models.aws.ec2.securitygroup_instance import EC2SecurityGroupInstanceSchema
from neo4j import GraphDatabase


class Cartography(unittest.TestCase):
    def setUp(self):
        driver = GraphDatabase.driver(os.environ["NEO4J_URI"], auth=(os.environ["NEO4J_USERNAME"], os.environ["NEO4J_PASSWORD"]))
        self.session = self.enterContext(self.enterContext(driver).session())

    def test_indexes(self):
        for _ in range(2):
            create_indexes.run(self.session, None)
        statements = [statement for statement in create_indexes.get_index_statements() if statement]
        self.assertGreaterEqual(len(self.session.run("SHOW RANGE INDEXES").values()), len(set(statements)))

    def test_a_sync_removes_what_is_gone(self):
        self.session.run("CREATE (:AWSAccount {id: 'account'}), (:AWSEC2Instance {id: 'web'}), (:AWSEC2Instance {id: 'db'})").consume()
        schema = EC2SecurityGroupInstanceSchema()
        for tag, members in (1, [("open", "web"), ("open", "db"), ("old", "db")]), (2, [("open", "web"), ("new", "db")]):
            rows = [{"GroupId": group, "InstanceId": instance} for group, instance in members]
            load(self.session, schema, rows, lastupdated=tag, Region="north", AWS_ID="account")
            GraphJob.from_node_schema(schema, {"UPDATE_TAG": tag, "AWS_ID": "account"}, iterationsize=1).run(self.session)
            found = self.session.run("MATCH (:AWSAccount)-[:RESOURCE]->(g:AWSEC2SecurityGroup) OPTIONAL MATCH (g)<--(i:AWSEC2Instance) RETURN g.id, i.id")
            self.assertCountEqual(map(tuple, found), members)

    def test_analysis_jobs_are_accepted(self):
        jobs = [path for path in files("cartography.data.jobs.analysis").iterdir() if path.name.endswith(".json")]
        self.assertTrue(jobs)
        for path in jobs:
            for statement in GraphJob.from_json_file(path).statements:
                with self.subTest(path.name):
                    self.assertIn("w", self.session.run(f"EXPLAIN {statement.query}").consume().query_type)


unittest.main(warnings="ignore")
