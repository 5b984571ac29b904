"""LightRAG's graph storage, with a database for each of two tenants."""

import asyncio
import os

from lightrag.kg.neo4j_impl import Neo4JStorage
from lightrag.kg.shared_storage import initialize_share_data


async def tenant(name):
    os.environ["NEO4J_DATABASE"] = name
    storage = Neo4JStorage("chunk_entity_relation", {"max_graph_nodes": 100}, None)
    await storage.initialize()
    for entity in ["shared", name]:
        await storage.upsert_node(entity, {"entity_id": entity, "entity_type": "Thing", "description": name})
    await storage.upsert_edge("shared", name, {"weight": 1.0})
    return storage


async def main():
    initialize_share_data()
    tenants = {name: await tenant(name) for name in ["acme", "globex-eu"]}
    for name, storage in tenants.items():
        assert await storage.get_all_labels() == [name, "shared"]
        assert (await storage.get_node("shared"))["description"] == name
        assert await storage.search_labels("shared") == ["shared"]
        assert len((await storage.get_knowledge_graph("shared")).edges) == 1
        await storage.drop()
        assert await storage.get_all_labels() == []
        await storage.finalize()
    print("two tenants stay apart")


asyncio.run(main())
