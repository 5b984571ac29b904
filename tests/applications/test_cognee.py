"""cognee's graph storage in its default mode, with a database for each dataset. Nothing is embedded."""

import asyncio
import os
import tempfile
from importlib import import_module
from unittest.mock import patch

from neo4j import GraphDatabase

URI, USER, PASSWORD = (os.environ[f"NEO4J_{name}"] for name in ["URI", "USERNAME", "PASSWORD"])


async def main(driver):
    # cognee reads its configuration on import.
    from cognee.context_global_variables import set_database_global_context_variables
    from cognee.infrastructure.databases.graph import get_graph_engine
    from cognee.low_level import DataPoint, setup
    from cognee.modules.data.methods import create_authorized_dataset, delete_dataset
    from cognee.modules.users.methods import get_default_user

    class Person(DataPoint):
        name: str

    def databases():
        return len(driver.execute_query("SHOW DATABASES WHERE name STARTS WITH 'cognee'").records)

    await setup()
    user = await get_default_user()
    datasets = [await create_authorized_dataset(name, user) for name in ["acme", "globex"]]
    for dataset in datasets:
        async with set_database_global_context_variables(dataset.id, user.id):
            graph, people = await get_graph_engine(), [Person(name=dataset.name) for _ in range(2)]
            await graph.add_nodes(people)
            await graph.add_edges([(people[0].id, people[1].id, "knows", {})])
    assert databases() == 2
    for dataset in datasets:
        async with set_database_global_context_variables(dataset.id, user.id):
            nodes, edges = await (await get_graph_engine()).get_graph_data()
            assert ([properties["name"] for _, properties in nodes], len(edges)) == ([dataset.name] * 2, 1)
        await delete_dataset(dataset)
    assert databases() == 0
    print("two datasets stay apart")


with tempfile.TemporaryDirectory() as folder, GraphDatabase.driver(URI, auth=(USER, PASSWORD)) as admin:
    admin.execute_query("CALL db.settings.set('edition', 'enterprise')")
    os.environ.update(GRAPH_DATABASE_PROVIDER="neo4j", GRAPH_DATASET_DATABASE_HANDLER="neo4j")
    os.environ.update(GRAPH_DATABASE_URL=URI, GRAPH_DATABASE_USERNAME=USER, GRAPH_DATABASE_PASSWORD=PASSWORD)
    os.environ.update(DATA_ROOT_DIRECTORY=f"{folder}/data", SYSTEM_ROOT_DIRECTORY=f"{folder}/system", COGNEE_LOGS_DIR=f"{folder}/logs")
    os.environ.update(TELEMETRY_DISABLED="1", LITELLM_LOCAL_MODEL_COST_MAP="True")
    with patch.object(import_module("cognee.infrastructure.databases.vector.embeddings.get_embedding_engine"), "create_embedding_engine"):
        asyncio.run(main(admin))
