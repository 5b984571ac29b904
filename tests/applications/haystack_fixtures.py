# Appended to neo4j-haystack's conftest.py. The cluster replaces Docker, and ONNX Runtime replaces PyTorch.

import os
from dataclasses import replace
from functools import cache

import numpy as np
import pytest
from huggingface_hub import hf_hub_download
from neo4j import GraphDatabase
from neo4j_haystack.client import Neo4jClientConfig
from onnxruntime import InferenceSession
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
URI, USER, PASSWORD = (os.environ.pop(f"NEO4J_{name}") for name in ["URI", "USERNAME", "PASSWORD"])


@pytest.fixture(scope="module")
def neo4j_database():
    config = Neo4jClientConfig(URI.replace("bolt:", "neo4j:"), database="neo4j", username=USER, password=PASSWORD)
    yield config
    # Each module expects an empty database.
    with GraphDatabase.driver(config.url, auth=config.auth) as driver:
        driver.execute_query("MATCH (n) DETACH DELETE n")
        for kind, listing in ("CONSTRAINT", "SHOW CONSTRAINTS"), ("INDEX", "SHOW INDEXES WHERE type <> 'LOOKUP'"):
            for record in driver.execute_query(listing).records:
                driver.execute_query(f"DROP {kind} `{record['name']}`")


@pytest.fixture(scope="session")
def text_embedder():
    model = InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"))
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.no_padding()

    @cache
    def embed(text):
        tokens = tokenizer.encode(text)
        inputs = {"input_ids": [tokens.ids], "attention_mask": [tokens.attention_mask], "token_type_ids": [tokens.type_ids]}
        mean = model.run(None, inputs)[0][0].mean(axis=0)
        return (mean / np.linalg.norm(mean)).tolist()

    return embed


@pytest.fixture(scope="session")
def doc_embedder(text_embedder):
    return lambda documents: [replace(document, embedding=text_embedder(document.content or "")) for document in documents]
