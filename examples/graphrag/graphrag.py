"""GraphRAG: finds passages by meaning, adds what the graph knows about them, and prints a prompt for a language model.

    pip install -r requirements.txt
    python graphrag.py "Who could help me with a sick animal that swims?"

NEO4J_URI, NEO4J_USERNAME and NEO4J_PASSWORD name the cluster; the default is a local node without users.
The first run downloads all-MiniLM-L6-v2 (90 MB) from Hugging Face.
"""
# mypy: disable-error-code="import-not-found"

import os
import sys

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from neo4j import Driver, GraphDatabase, RoutingControl
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"

# Each passage with the entities that it mentions. A real application has a language model extract those, and the facts.
PASSAGES = {
    "One of the otters has stopped diving and refuses its fish.": ["otters"],
    "The falcons fly over the meadow every day at noon.": ["falcons"],
    "The cafe serves soup and cake until five.": ["cafe"],
    "Tickets are half price for children and students.": ["ticket office"],
    "The roof of the greenhouse leaks when it rains.": ["greenhouse"],
}
FACTS = [
    ("Ida", "CARES_FOR", "otters"),
    ("Ida", "WORKS_IN", "river house"),
    ("Olm", "TRAINS", "falcons"),
    ("Eve", "RUNS", "cafe"),
    ("Ann", "RUNS", "ticket office"),
    ("Bob", "MAINTAINS", "greenhouse"),
]


class Embedder:
    """Sentence embeddings: the mean of the model's token vectors."""

    def __init__(self) -> None:
        self.tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json")).compile()
        self.model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))

    def embed(self, text: str) -> list[float]:
        ids = np.array([self.tokenizer.encode(text, padding=None).ids], dtype=np.int64)
        inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
        tokens = self.model.run(None, inputs)[0][0]
        return [float(component) for component in tokens.mean(axis=0)]


def load(driver: Driver, embedder: Embedder) -> None:
    """Stores passages and facts. A second run changes nothing."""
    driver.execute_query("""
        CREATE VECTOR INDEX passages IF NOT EXISTS FOR (p:Passage) ON p.embedding
        OPTIONS {indexConfig: {`vector.dimensions`: 384, `vector.similarity_function`: 'cosine'}}""")
    driver.execute_query(
        """
        UNWIND $passages AS row
        MERGE (p:Passage {text: row.text}) SET p.embedding = row.embedding
        FOREACH (name IN row.entities | MERGE (e:Entity {name: name}) MERGE (p)-[:MENTIONS]->(e))""",
        passages=[{"text": text, "embedding": embedder.embed(text), "entities": names} for text, names in PASSAGES.items()],
    )
    driver.execute_query(
        """
        UNWIND $facts AS fact
        MERGE (a:Entity {name: fact[0]}) MERGE (b:Entity {name: fact[2]}) MERGE (a)-[:$(fact[1])]->(b)""",
        facts=FACTS,
    )


def retrieve(driver: Driver, embedding: list[float]) -> list[str]:
    """The two nearest passages, each with the facts within two hops of its entities. One statement reads one snapshot."""
    records = driver.execute_query(
        """
        CALL db.index.vector.queryNodes('passages', 2, $embedding) YIELD node, score
        RETURN node.text AS text, score, COLLECT {
            MATCH (node)-[:MENTIONS]->()-[hops:!MENTIONS]-{1,2}()
            UNWIND hops AS hop
            RETURN DISTINCT startNode(hop).name + ' ' + type(hop) + ' ' + endNode(hop).name AS fact ORDER BY fact
        } AS facts
        ORDER BY score DESC""",
        embedding=embedding,
        routing_=RoutingControl.READ,
    ).records
    return [f"- {text} (score {score:.2f})\n  Facts: {'; '.join(facts)}" for text, score, facts in records]


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    question, embedder = sys.argv[1], Embedder()
    user = os.environ.get("NEO4J_USERNAME")
    auth = (user, os.environ["NEO4J_PASSWORD"]) if user else None
    with GraphDatabase.driver(os.environ.get("NEO4J_URI", "neo4j://127.0.0.1:7687"), auth=auth) as driver:
        load(driver, embedder)
        context = retrieve(driver, embedder.embed(question))
    print("Answer the question from this context.", *context, f"Question: {question}", sep="\n\n")


if __name__ == "__main__":
    main()
