"""mcp-neo4j-memory: each of its tools, through an MCP client."""

import json
import os
import unittest

from fastmcp import Client
from mcp_neo4j_memory.neo4j_memory import Neo4jMemory
from mcp_neo4j_memory.server import create_mcp_server
from neo4j import AsyncGraphDatabase

ANN = {"name": "Ann", "type": "person", "observations": ["plays the cello"]}
BREDE = {"name": "Brede", "type": "town", "observations": ["has a harbour"]}
EVE = {"name": "Eve", "type": "person", "observations": []}
LIVES_IN = {"source": "Ann", "target": "Brede", "relationType": "LIVES_IN"}


class Memory(unittest.IsolatedAsyncioTestCase):
    async def test_tools(self):
        auth = os.environ["NEO4J_USERNAME"], os.environ["NEO4J_PASSWORD"]
        async with AsyncGraphDatabase.driver(os.environ["NEO4J_URI"], auth=auth) as driver:
            memory = Neo4jMemory(driver)
            await memory.create_fulltext_index()
            async with Client(create_mcp_server(memory)) as client:
                async def recall(tool, **arguments):
                    graph = json.loads((await client.call_tool(tool, arguments)).content[0].text)
                    return sorted(graph["entities"], key=lambda entity: entity["name"]), graph["relations"]

                await client.call_tool("create_entities", {"entities": [ANN, BREDE, EVE, ANN]})
                await client.call_tool("create_relations", {"relations": [LIVES_IN]})
                self.assertEqual(await recall("read_graph"), ([ANN, BREDE, EVE], [LIVES_IN]))
                self.assertEqual(await recall("search_memories", query="Cello"), ([ANN], [LIVES_IN]))
                self.assertEqual(await recall("find_memories_by_name", names=["Eve"]), ([EVE], []))

                sails = [{"entityName": "Eve", "observations": ["sails"]}]
                await client.call_tool("add_observations", {"observations": sails})
                self.assertEqual(await recall("search_memories", query="sails"), ([EVE | {"observations": ["sails"]}], []))
                await client.call_tool("delete_observations", {"deletions": sails})
                self.assertEqual(await recall("search_memories", query="sails"), ([], []))

                await client.call_tool("delete_relations", {"relations": [LIVES_IN]})
                await client.call_tool("delete_entities", {"entityNames": ["Eve"]})
                self.assertEqual(await recall("read_graph"), ([ANN, BREDE], []))


unittest.main(warnings="ignore")
