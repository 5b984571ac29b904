"""The statements in llm-graph-builder's source: its communities, its chat modes, and then every string that is Cypher."""

import ast
import contextlib
import os
import random
import re
from pathlib import Path

import pytest
from graphdatascience import GraphDataScience
from neo4j import GraphDatabase

SOURCE = Path(os.environ["GRAPH_BUILDER_DIR"]) / "backend/src"
URI, AUTH = os.environ["NEO4J_URI"].replace("bolt:", "neo4j:"), (os.environ["NEO4J_USERNAME"], os.environ["NEO4J_PASSWORD"])
STATEMENT = re.compile(r"\s*(//.*\n\s*)*(OPTIONAL MATCH|MATCH|CALL|MERGE|CREATE|SHOW|DROP|UNWIND)\s", re.IGNORECASE)
# Log messages and fragments.
NOT_STATEMENTS = {"graphDB_dataAccess.py:584", "make_relationships.py:14", "shared/constants.py:347", "shared/constants.py:609"}
PLACEHOLDERS = {
    "node_label": "Other", "embedding_property": "embedding", "embedding_dimension": 8, "graph_chunk_limit": 50, "labels_str": ":Person",
    "index_name": "ix", "index_type": "ix", "old_label": "Person", "new_label": "Human", "node_projection": "Person", "project_name": "other",
    "topChunks": 3, "topCommunities": 3, "topOutsideRels": 10, "return_statement": "RETURN elementId(n), size(similar), count(DISTINCT c)",
}
rng = random.Random(1)


def vector():
    return [rng.random() for _ in range(8)]


def constants(name):
    """A module's assignments, without its imports of language models."""
    values = {}
    for node in ast.parse((SOURCE / name).read_text()).body:
        if isinstance(node, ast.Assign):
            with contextlib.suppress(NameError):
                exec(ast.unparse(node), values)
    return values


COMMUNITIES, CHAT = constants("communities.py"), constants("shared/constants.py")


def strings(path):
    nodes = list(ast.walk(ast.parse(path.read_text())))
    pieces = {piece for node in nodes if isinstance(node, ast.JoinedStr) for piece in node.values}
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Constant | ast.JoinedStr) and node not in pieces and node not in docstrings:
            with contextlib.suppress(NameError):
                yield node.lineno, eval(ast.unparse(node), COMMUNITIES | PLACEHOLDERS)


def statements():
    found = {
        f"{path.relative_to(SOURCE)}:{line}": text
        for path in sorted(SOURCE.rglob("*.py")) for line, text in strings(path) if isinstance(text, str) and STATEMENT.match(text)
    }
    search = CHAT["LOCAL_COMMUNITY_SEARCH_QUERY"].format(**PLACEHOLDERS)
    found["entity details"] = CHAT["LOCAL_COMMUNITY_DETAILS_QUERY_PREFIX"] + search + CHAT["LOCAL_COMMUNITY_DETAILS_QUERY_SUFFIX"]
    # Two modules create this index, each after dropping it.
    found["post_processing.py:16"] = found["post_processing.py:16"].replace("community_keyword", "community_keyword IF NOT EXISTS")
    return [pytest.param(filled(text), id=place) for place, text in found.items() if place not in NOT_STATEMENTS]


def filled(text):
    if not any(f"{{{name}}}" in text for name in PLACEHOLDERS):
        return text
    try:
        return text.format(**PLACEHOLDERS)
    except (KeyError, IndexError, ValueError):
        return re.sub(r"\{(\w+)\}", lambda match: str(PLACEHOLDERS.get(match[1], match[0])), text)


@pytest.fixture(scope="module")
def driver():
    with GraphDatabase.driver(URI, auth=AUTH, notifications_min_severity="OFF") as driver:
        yield driver


@pytest.fixture(scope="module")
def query(driver):
    """Runs statements on three documents whose 60 entities form six groups."""
    def query(text, **parameters):
        return driver.execute_query(text, parameters).records

    query("UNWIND range(0, 2) AS i CREATE (:Document {fileName: 'f' + i, fileSource: 'local file', status: 'Completed', updatedAt: localdatetime()})")
    query("""UNWIND range(0, 11) AS i MATCH (d:Document {fileName: 'f' + i % 3})
        CREATE (:Chunk {id: 'c' + i, text: 'about otters ' + i, position: i / 3 + 1, embedding: $vectors[i], fileName: d.fileName})-[:PART_OF]->(d)""",
        vectors=[vector() for _ in range(12)])
    query("""UNWIND range(0, 59) AS i MATCH (c:Chunk {id: 'c' + i % 12})
        CREATE (c)-[:HAS_ENTITY]->(:__Entity__:Person {id: 'entity' + i, description: 'otter ' + i, embedding: $vectors[i]})""",
        vectors=[vector() for _ in range(60)])
    pairs = [[i, i // 10 * 10 + rng.randrange(10)] for i in range(60) for _ in range(3)] + [[i, i + 10] for i in range(0, 50, 10)]
    query("UNWIND $pairs AS pair MATCH (a:Person {id: 'entity' + pair[0]}), (b:Person {id: 'entity' + pair[1]}) CREATE (a)-[:KNOWS]->(b)", pairs=pairs)
    query("CREATE (:__Entity__:Person {id: 'orphan'})")
    return query


@pytest.fixture(scope="module")
def communities(query):
    gds = GraphDataScience(URI, auth=AUTH, database="neo4j")
    # The second round replaces the first one's communities.
    for is_repeated in False, True:
        gds.run_cypher(COMMUNITIES["DROP_COMMUNITIES"])
        gds.run_cypher(COMMUNITIES["DROP_COMMUNITY_PROPERTY"])
        if is_repeated:
            gds.graph.drop("communities")
        gds.run_cypher(COMMUNITIES["CREATE_COMMUNITY_GRAPH_PROJECTION"].format(node_projection=COMMUNITIES["NODE_PROJECTION"], project_name="communities"))
        gds.leiden.write(
            gds.graph.get("communities"), writeProperty="communities", includeIntermediateCommunities=True,
            relationshipWeightProperty="weight", maxLevels=3, minCommunitySize=1,
        )
        for step in "COMMUNITY_CONSTRAINT", "COMMUNITY_LEVELS", "COMMUNITY_RANKS", "PARENT_COMMUNITY_RANKS", "COMMUNITY_WEIGHTS", "PARENT_COMMUNITY_WEIGHTS":
            gds.run_cypher(COMMUNITIES[f"CREATE_{step}"])
    found = query(COMMUNITIES["GET_COMMUNITY_INFO"])
    query(COMMUNITIES["STORE_COMMUNITY_SUMMARIES"], data=[{"community": row["communityId"], "summary": "otters", "title": "t"} for row in found])
    embeddings = [{"communityId": row["communityId"], "embedding": vector()} for row in query(COMMUNITIES["GET_COMMUNITY_DETAILS"])]
    query(COMMUNITIES["WRITE_COMMUNITY_EMBEDDINGS"], rows=embeddings)
    for kind in "entity", "community":
        query(COMMUNITIES[f"CREATE_{kind.upper()}_VECTOR_INDEX_QUERY"].format(index_name=f"{kind}_vector", embedding_dimension=8))
    query("CREATE VECTOR INDEX vector FOR (c:Chunk) ON c.embedding")
    query("CALL db.awaitIndexes()")
    return found


@pytest.fixture(scope="module")
def parameters(query, communities):
    people, groups, relationships = (
        [row[0] for row in query(f"MATCH {pattern} RETURN elementId(x) LIMIT 5")] for pattern in ("(x:Person)", "(x:__Community__)", "()-[x:KNOWS]->()")
    )
    row = {
        "id": "c99", "chunkId": "c1", "chunk_id": "c1", "previous_chunk_id": "c0", "current_chunk_id": "c1", "pg_content": "x", "position": 1,
        "length": 1, "f_name": "f0", "content_offset": 0, "page_number": 1, "type": "FIRST_CHUNK", "embeddings": vector(), "embedding": vector(),
        "node_type": "Person", "node_id": "entity1", "elementId": people[0], "firstElementId": people[0], "similarElementIds": people[1:3],
        "community": "0-1", "communityId": "0-1", "summary": "s", "title": "t",
    }
    return {
        **dict.fromkeys(["file_name", "filename", "fileName", "f_name", "document_name"], "f0"),
        **{name: [row] for name in ("rows", "data", "batch_data", "relationships")},
        "document_names": ["f0"], "filename_list": ["f2"], "source_types_list": ["local file"], "props": {"fileName": "f0"}, "chunksIds": ["c0", "c1"],
        "elementIds": people, "element_id": people[0], "entityIds": people, "relationshipIds": relationships, "communityids": groups,
        "max_level": 3, "duplicate_score_value": 0.97, "duplicate_text_distance": 3, "database": "neo4j", "skip": 0, "limit": 5,
        "email": "ann@example.org", "db_url": "x", "query_vector": vector(), "score": 0.8, "is_neo4j_user": False,
    }


def test_communities_have_their_own_relationships(communities):
    assert len(communities) >= 6
    for community in communities:
        starts = {relationship["start"] for relationship in community["rels"]}
        assert starts and starts <= {node["id"] for node in community["nodes"]}


@pytest.mark.usefixtures("communities")
@pytest.mark.parametrize("mode", CHAT["CHAT_MODE_CONFIG_MAP"])
def test_a_chat_mode_finds_text(query, mode):
    settings = CHAT["CHAT_MODE_CONFIG_MAP"][mode]
    search = "CALL db.index.vector.queryNodes($index, 5, $query_vector) YIELD node, score "
    rows = query(search + settings["retrieval_query"], index=settings["index_name"], query_vector=vector(), embedding=vector())
    assert "otter" in str(rows[0]["text"])


@pytest.mark.parametrize("statement", statements())
def test_a_statement_is_accepted(driver, parameters, statement):
    values = {name: parameters.get(name, 1) for name in re.findall(r"\$(\w+)", statement)}
    with driver.session(database="neo4j") as session:
        if re.search(r"IN TRANSACTIONS|INDEX|CONSTRAINT|^\s*SHOW", statement, re.IGNORECASE):
            session.run(statement, values).consume()
        else:
            with session.begin_transaction() as transaction:
                list(transaction.run(statement, values))
                transaction.rollback()
