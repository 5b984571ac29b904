"""Full-text and vector search against bare tantivy and single-threaded NumPy, in turns.

Our figure is the CPU time of all server processes beyond that of a point lookup, for a statement that returns ten ids and scores.
A peer's is that of the calling thread. Needs Debian's `wordnet-base`, a program that is built with `--features hnsw`, and
`pip install neo4j numpy tantivy onnxruntime 'tokenizers<1' huggingface_hub`.
"""

import argparse
import os
import random
import re
import statistics
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

os.environ["OPENBLAS_NUM_THREADS"] = "1"

import glosses  # noqa: E402
import numpy as np  # noqa: E402
import servers  # noqa: E402
import tantivy  # noqa: E402

QUERIES, TURNS, BATCH, DIMENSIONS = 200, 7, 1000, 384
# A passage has about 45 words.
GLOSSES_PER_PASSAGE = 5
LOOKUP = "MATCH (n:Person {id: $query}) RETURN n.id"
TEXT = "CALL db.index.fulltext.queryNodes('words', $query, {limit: 10}) YIELD node, score RETURN node.id, score"
NEAREST = "CALL db.index.vector.queryNodes('{}', 10, $query) YIELD node, score RETURN node.id, score"


def load(server: servers.Server, label: str, values: list[str] | glosses.Vectors) -> None:
    create = f"UNWIND $rows AS row CREATE (:{label} {{id: row[0], value: row[1]}})"
    for start in range(0, len(values), BATCH):
        batch = values[start : start + BATCH]
        rows = list(enumerate(batch.tolist() if isinstance(batch, np.ndarray) else batch, start))
        server.run(create, rows=rows)
        print(f"\rloaded {start + len(rows)} of {len(values)} {label} nodes", end="", file=sys.stderr)
    print(file=sys.stderr)


def build(server: servers.Server, statement: str) -> None:
    began = server.processor_seconds()
    server.run(statement)
    server.run("CALL db.awaitIndexes(3600)")
    print(f"{server.processor_seconds() - began:.1f} CPU seconds: {statement}")


def rest(server: servers.Server) -> None:
    """Waits until compaction has ended."""
    while True:
        before = server.processor_seconds()
        time.sleep(7)
        if server.processor_seconds() - before < 0.3 * len(server.processes):
            return


def microseconds(clock: Callable[[], float], run: Callable[[Any], object], queries: Sequence[Any]) -> float:
    began = clock()
    for query in queries:
        run(query)
    return (clock() - began) / len(queries) * 1e6


def ours(server: servers.Server, statement: str, queries: Sequence[Any]) -> Callable[[], float]:
    def measure(text: str, values: Sequence[Any]) -> float:
        return microseconds(server.processor_seconds, lambda query: server.run(text, query=query), values)

    return lambda: measure(statement, queries) - measure(LOOKUP, range(QUERIES))


def peer(run: Callable[[Any], object], queries: Sequence[Any]) -> Callable[[], float]:
    return lambda: microseconds(time.thread_time, run, queries)


def compare(name: str, *sides: Callable[[], float]) -> None:
    own, other = (statistics.median(column) for column in zip(*([side() for side in sides] for _ in range(TURNS)), strict=True))
    print(f"| {name} | {own:,.0f} µs | {other:,.0f} µs | {own / other:.2f} |", flush=True)


def full_text(server: servers.Server, texts: list[str], questions: list[str]) -> None:
    draw = random.Random(2)
    passages = [". ".join([text, *draw.sample(texts, GLOSSES_PER_PASSAGE - 1)]) for text in texts]
    load(server, "Passage", passages)
    build(server, "CREATE FULLTEXT INDEX words FOR (n:Passage) ON EACH [n.value]")
    words = [re.findall("[a-z]+", text.lower()) for text in texts]
    common = {word for word, _ in Counter(word for text in words for word in text).most_common(100)}
    content = [word for text in words for word in text if word not in common]
    workloads = {
        "one word": draw.sample(content, QUERIES),
        "two words": [" ".join(draw.sample(content, 2)) for _ in range(QUERIES)],
        "a sentence": [" ".join(re.findall("[a-z]+", text.lower())) for text in questions],
    }
    with tempfile.TemporaryDirectory() as directory:
        schema = tantivy.SchemaBuilder().add_text_field("value").build()
        index = tantivy.Index(schema, directory)
        writer = index.writer(num_threads=1)
        for passage in passages:
            writer.add_document(tantivy.Document(value=passage))
        writer.commit()
        writer.wait_merging_threads()
        index.reload()
        searcher = index.searcher()
        rest(server)
        for name, queries in workloads.items():
            bare = peer(lambda query: searcher.search(index.parse_query(query, ["value"]), 10, count=False).hits, queries)
            compare(f"full text, {name}, against tantivy", ours(server, TEXT, queries), bare)


def vectors(server: servers.Server, stored: glosses.Vectors, questions: glosses.Vectors) -> None:
    def nearest(query: glosses.Vectors) -> set[int]:
        return set(np.argpartition(stored @ query, -10)[-10:].tolist())

    queries = questions.tolist()
    # Two indexes cannot cover the same property of one label.
    load(server, "exact:approximate", stored)
    for name, is_approximate in [("exact", "false"), ("approximate", "true")]:
        options = f"{{indexConfig: {{`vector.dimensions`: {DIMENSIONS}, `vector.approximate`: {is_approximate}}}}}"
        build(server, f"CREATE VECTOR INDEX {name} FOR (n:{name}) ON n.value OPTIONS {options}")
        found = [{row[0] for row in server.run(NEAREST.format(name), query=query)} for query in queries]
        recall = statistics.mean(len(ids & nearest(query)) / 10 for ids, query in zip(found, questions, strict=True))
        print(f"recall@10 of {name} search: {recall:.3f}")
    rest(server)
    exact, approximate = (ours(server, NEAREST.format(name), queries) for name in ["exact", "approximate"])
    compare("exact vectors, against NumPy", exact, peer(nearest, list(questions)))
    compare("approximate vectors, against exact ones", approximate, exact)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="kotoba-cluster, optimized and built with --features hnsw")
    parser.add_argument("--entries", type=int, default=100_000)
    parser.add_argument("--nodes", type=int, default=1, help="of the cluster")
    parser.add_argument("--only", choices=["text", "vectors"])
    parser.add_argument("--wordnet", type=Path, default=Path("/usr/share/wordnet"))
    parser.add_argument("--cache", type=Path, default=Path("target/embeddings"))
    parser.add_argument("--port", type=int, default=22000, help="the first of those that are taken")
    options = parser.parse_args()
    texts = glosses.glosses(options.wordnet, options.entries + QUERIES)
    with servers.kotoba(options.program, options.nodes, options.port) as server:
        server.run("UNWIND range(0, $last) AS id CREATE (:Person {id: id})", last=QUERIES)
        if options.only != "vectors":
            full_text(server, texts[QUERIES:], texts[:QUERIES])
        if options.only != "text":
            embeddings = glosses.embeddings(texts, options.cache)
            vectors(server, embeddings[QUERIES:], embeddings[:QUERIES])


if __name__ == "__main__":
    main()
