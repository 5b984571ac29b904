"""The statements and their parameters. Dialects are in engines.py."""

import random
from typing import Any

from dataset import SPAN, SYLLABLES, person_count

Parameters = dict[str, Any]

# No answer depends on whether an engine lets a pattern use one relationship twice.
QUERIES = {
    "point": "MATCH (p:Person {id: $a}) RETURN p.name, p.age",
    "hop_out": "MATCH (:Person {id: $a})-[:KNOWS]->(f:Person) RETURN f.id, f.name ORDER BY f.id",
    "hop_in": "MATCH (:Person {id: $a})<-[:KNOWS]-(f:Person) RETURN f.id, f.name ORDER BY f.id",
    "shortest": "MATCH (a:Person {id: $a}), (b:Person {id: $b}) MATCH p = shortestPath((a)-[:KNOWS*1..10]-(b)) RETURN length(p)",
    "fof_posts": "MATCH (p:Person {id: $a})-[:KNOWS*1..2]-(f:Person) WHERE f.id <> $a WITH DISTINCT f "
    "MATCH (f)<-[:POSTED_BY]-(m:Post) RETURN m.id, m.created, f.name ORDER BY m.created DESC, m.id LIMIT 20",
    "super_link": "MATCH (t:Tag {id: 0})<-[:HAS_TAG]-(m:Post {id: $a}) RETURN count(*)",
    "super_degree": "MATCH (:Tag {id: 0})<-[:HAS_TAG]-(m) RETURN count(*)",
    "super_top": "MATCH (:Tag {id: 0})<-[:HAS_TAG]-(:Post)-[:POSTED_BY]->(p:Person) "
    "RETURN p.id AS id, count(*) AS n ORDER BY n DESC, id LIMIT 10",
    "range_top": "MATCH (m:Post) WHERE m.created >= $low AND m.created < $high RETURN m.id, m.created ORDER BY m.created, m.id LIMIT 10",
    "starts_with": "MATCH (p:Person) WHERE p.name STARTS WITH $prefix RETURN p.id, p.name ORDER BY p.id LIMIT 10",
    "count_label": "MATCH (m:Post) RETURN count(m)",
    "count_type": "MATCH ()-[r:LIKES]->() RETURN count(r)",
    "reach4": "MATCH (:Person {id: $a})-[:KNOWS*1..4]->(f:Person) RETURN count(DISTINCT f.id)",
    "anti_join": "MATCH (m:Post) WHERE NOT (m)<-[:REPLY_OF]-(:Reply) RETURN count(m)",
    "value_join": "MATCH (a:Person), (b:Person) WHERE a.born = b.born AND a.id < b.id RETURN count(*)",
    "top_liked": "MATCH (:Person)-[:LIKES]->(m:Post) RETURN m.id AS id, count(*) AS n ORDER BY n DESC, id LIMIT 10",
    "group_all": "MATCH ()-[r]->() RETURN type(r) AS kind, count(*) AS n ORDER BY kind",
    "cycle4": "MATCH (a:Person)-[:KNOWS]->(b:Person)<-[:WRITTEN_BY]-(c:Reply)-[:REPLY_OF]->(m:Post)-[:POSTED_BY]->(a) RETURN count(*)",
    "triangles": "MATCH (a:Person)-[:KNOWS]->(b:Person)-[:KNOWS]->(c:Person), (a)-[:KNOWS]->(c) RETURN count(*)",
    "chain": "MATCH (c:City)<-[:LIVES_IN]-(p:Person)<-[:HAS_MEMBER]-(f:Forum)-[:HOLDS]->(m:Post)-[:HAS_TAG]->(t:Tag) RETURN count(*)",
    "reach4_both": "MATCH (:Person {id: $a})-[:KNOWS*1..4]-(f:Person) WHERE f.id <> $a RETURN count(DISTINCT f.id)",
}
FEW = {"fof_posts": 5, "range_top": 5, "super_link": 5, "reach4": 5, "reach4_both": 1}  # parameter sets, where not 20
# The writes change no answer.
WRITES = [
    "MATCH (p:Person {id: $a}) SET p.seen = $b",
    "MATCH (m:Post {id: $a}) SET m.chars = $b",
]


def parameters(name: str, size: int, seed: int) -> list[Parameters]:
    """One set to plan the statement, then those to measure. A statement without parameters has one empty set."""
    r, sets = random.Random(f"{name} {seed}"), []
    for _ in range(1 + FEW.get(name, 20)):
        (a, b), low = r.sample(range(person_count(size)), 2), r.randrange(SPAN)
        values = {"a": a, "b": b, "low": low, "high": low + SPAN // 1000, "prefix": "".join(r.choices(SYLLABLES, k=2))}
        sets.append({k: v for k, v in values.items() if "$" + k in QUERIES[name]})
    return sets if sets[0] else [{}]


def single_write(number: int, size: int) -> tuple[str, Parameters]:
    """The writes in turn, each on a random node."""
    return WRITES[number % len(WRITES)], {"a": random.randrange(person_count(size)), "b": random.randrange(SPAN)}
