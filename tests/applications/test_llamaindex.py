"""LlamaIndex: its two graph stores, its vector store, and the indexes on top of them."""

import os
import unittest

from llama_index.core import PropertyGraphIndex, StorageContext, VectorStoreIndex
from llama_index.core.embeddings import BaseEmbedding
from llama_index.core.graph_stores.types import EntityNode, Relation
from llama_index.core.indices.property_graph import ImplicitPathExtractor
from llama_index.core.llms import MockLLM
from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores.types import MetadataFilter, MetadataFilters, VectorStoreQuery
from llama_index.graph_stores.neo4j import Neo4jGraphStore, Neo4jPropertyGraphStore
from llama_index.vector_stores.neo4jvector import Neo4jVectorStore
from neo4j import GraphDatabase

USER, PASSWORD, URI = LOGIN = [os.environ[f"NEO4J_{name}"] for name in ("USERNAME", "PASSWORD", "URI")]
APPLES, PEARS, NAILS = TEXTS = ["apples are fruit", "pears are fruit", "nails are iron"]


def embed(text):
    return [float(word in text) for word in ("apples", "pears", "fruit", "iron")]


class WordEmbedding(BaseEmbedding):
    def _get_text_embedding(self, text):
        return embed(text)

    def _get_query_embedding(self, query):
        return embed(query)

    async def _aget_query_embedding(self, query):
        return embed(query)


def chunks():
    source = {NodeRelationship.SOURCE: RelatedNodeInfo(node_id="catalogue")}
    return [TextNode(id_=text, text=text, metadata={"page": page}, relationships=source) for page, text in enumerate(TEXTS)]


class LlamaIndex(unittest.TestCase):
    def setUp(self):
        with GraphDatabase.driver(URI, auth=(USER, PASSWORD)) as driver:
            driver.execute_query("MATCH (n) DETACH DELETE n")

    def test_property_graph_store(self):
        store = self.enterContext(Neo4jPropertyGraphStore(*LOGIN, enhanced_schema=True))
        ann = EntityNode(name="Ann", label="Person", properties={"age": 31}, embedding=embed(APPLES))
        shop = EntityNode(name="Corner shop", label="Shop", embedding=embed(PEARS))
        town = EntityNode(name="Brede", label="Town", embedding=embed(NAILS))
        for _ in range(2):
            store.upsert_nodes([ann, shop, town])
            store.upsert_relations([Relation(label="OWNS", source_id=ann.id, target_id=shop.id, properties={"since": 2020}),
                                    Relation(label="IN", source_id=shop.id, target_id=town.id)])

        def names(triplets):
            return sorted((start.name, relation.label, end.name) for start, relation, end in triplets)

        self.assertEqual([node.name for node in store.get(properties={"age": 31})], ["Ann"])
        self.assertEqual(names(store.get_triplets(entity_names=["Ann"])), [("Ann", "OWNS", "Corner shop")])
        self.assertEqual(names(store.get_rel_map([ann], depth=2)), [("Ann", "OWNS", "Corner shop"), ("Corner shop", "IN", "Brede")])

        nodes, scores = store.vector_query(VectorStoreQuery(query_embedding=embed(PEARS), similarity_top_k=2))
        self.assertEqual([(node.name, round(score, 2)) for node, score in zip(nodes, scores, strict=True)], [("Corner shop", 1), ("Ann", 0.75)])
        adults = MetadataFilters(filters=[MetadataFilter(key="age", value=18, operator=">")])
        nodes, _ = store.vector_query(VectorStoreQuery(query_embedding=embed(PEARS), similarity_top_k=2, filters=adults))
        self.assertEqual([node.name for node in nodes], ["Ann"])

        schema = store.get_schema_str(refresh=True)
        for part in "(:Person)-[:OWNS]->(:Shop)", "`age`: INTEGER Min: 31, Max: 31", "since":
            self.assertIn(part, schema)
        store.delete(entity_names=["Corner shop"])
        self.assertEqual(store.get_triplets(entity_names=["Ann"]), [])

    def test_property_graph_index(self):
        store = self.enterContext(Neo4jPropertyGraphStore(*LOGIN))
        PropertyGraphIndex(chunks(), property_graph_store=store, kg_extractors=[ImplicitPathExtractor()], llm=MockLLM(),
                           embed_model=WordEmbedding(), use_async=False)
        self.assertEqual([node.text for node in store.get_llama_nodes([PEARS])], [PEARS])
        self.assertEqual(store.structured_query("MATCH (:Chunk)-[r:SOURCE]->() RETURN count(r) AS n"), [{"n": 3}])

    def test_graph_store(self):
        store = self.enterContext(Neo4jGraphStore(*LOGIN))
        store.upsert_triplet("Ann", "owns", "shop")
        store.upsert_triplet("shop", "sells", "pears")
        self.assertEqual(store.get("Ann"), [["OWNS", "shop"]])
        self.assertCountEqual(store.get_rel_map(["Ann"])["Ann"], [["OWNS", "shop"], ["OWNS", "shop", "SELLS", "pears"]])
        self.assertIn("(:Entity)-[:SELLS]->(:Entity)", store.get_schema(refresh=True))
        store.delete("Ann", "OWNS", "shop")
        self.assertEqual(store.get("Ann"), [])

    def test_vector_store(self):
        store = Neo4jVectorStore(*LOGIN, 4)
        self.addCleanup(store.client.close)
        index = VectorStoreIndex(chunks(), storage_context=StorageContext.from_defaults(vector_store=store), embed_model=WordEmbedding())
        self.assertEqual([hit.text for hit in index.as_retriever(similarity_top_k=2).retrieve(PEARS)], [PEARS, APPLES])
        later = MetadataFilters(filters=[MetadataFilter(key="page", value=0, operator=">")])
        self.assertEqual([hit.text for hit in index.as_retriever(filters=later).retrieve(APPLES)], [PEARS, NAILS])

        hybrid = Neo4jVectorStore(*LOGIN, 4, hybrid_search=True)
        self.addCleanup(hybrid.client.close)
        found = hybrid.query(VectorStoreQuery(query_embedding=embed(APPLES), query_str="nails", similarity_top_k=2))
        self.assertCountEqual([node.text for node in found.nodes], [APPLES, NAILS])
        index.delete_ref_doc("catalogue")
        self.assertEqual(index.as_retriever().retrieve(PEARS), [])


unittest.main(warnings="ignore")
