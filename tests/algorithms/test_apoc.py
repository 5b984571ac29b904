"""The procedures of APOC that need a node."""

import gzip
import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from neo4j.exceptions import ClientError

ITERATE = "CALL apoc.periodic.iterate($rows, $action, $options) YIELD batches, committedOperations, failedOperations"


@pytest.mark.parametrize(("mode", "prefix"), [("BATCH", ""), ("SINGLE", ""), ("BATCH_SINGLE", "UNWIND $_batch AS row WITH row.k AS k")])
def test_a_failed_batch_is_rolled_back_and_the_others_are_visible(db, mode, prefix):
    options = {"batchSize": 3, "batchMode": mode, "params": {"zero": 4}}
    statement = f"{ITERATE} RETURN batches, committedOperations, failedOperations, COUNT {{ () }}"
    action = f"{prefix} CREATE ({{x: 1 / (k - $zero)}})"
    assert db.autocommit(statement, rows="UNWIND range(0, 9) AS k RETURN k", action=action, options=options) == [[4, 7, 3, 7]]


def test_concurrent_iterations_lose_no_update(db):
    db("CREATE ({count: 0})")
    arguments = {"rows": "MATCH (n) UNWIND range(1, 10) AS k RETURN n", "action": "SET n.count = n.count + 1", "options": {"batchSize": 2}}
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(lambda node: db.autocommit(ITERATE, node=node, **arguments), range(3))) == [[[5, 10, 0]]] * 3
    assert db.autocommit(f"MATCH (n) {ITERATE} SET n.count = n.count + 1 RETURN n.count", **arguments) == [[41]]
    with pytest.raises(ClientError, match="commit first"):
        db.autocommit(f"CREATE () WITH 1 AS one {ITERATE} RETURN one", **arguments)
    assert db("MATCH (n) RETURN n.count") == [[41]]


def test_json_files(db):
    ends = [{"type": "node", "id": str(k), "labels": ["Isle"], "properties": {"name": "Åland" * 9000}} for k in range(2)]
    entities = [*ends, {"type": "relationship", "id": "0", "label": "FERRY", "start": ends[0], "end": ends[1]}]
    lines = "\r\n".join(json.dumps(entity, ensure_ascii=False) for entity in entities)
    file = db.cluster.directory / "isles.json"
    for saved in [json.dumps(entities).encode(), lines.encode("utf-8-sig"), lines.encode("utf-16"), gzip.compress(lines.encode())]:
        file.write_bytes(saved)
        assert db("CALL apoc.load.json('file:///isles.json')") == [[entity] for entity in entities]
    assert db("CALL apoc.import.json('isles.json') YIELD nodes, relationships") == [[2, 1]]
    assert db("MATCH (a:Isle)-[:FERRY]->(b) RETURN a.neo4jImportId, b.neo4jImportId") == [["0", "1"]]
    with pytest.raises(ClientError, match="--load-csv-dir"):
        db("CALL apoc.load.json('isles.json')", node=1)
    file.write_text("{}\n{")
    with pytest.raises(ClientError, match="line 2"):
        db("CALL apoc.load.json('isles.json')")


def test_batches_are_refused_where_a_driver_could_repeat_them(db):
    with pytest.raises(ClientError, match="explicit transaction"):
        db.driver().execute_query("CALL apoc.periodic.iterate('RETURN 1 AS i', 'CREATE (:Once)', {})", database_=db.name)
    assert db("MATCH (n:Once) RETURN count(n)") == [[0]]
