"""Named graphs beside failover, history, erasure, roles and limits."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import NODES, eventually
from neo4j.exceptions import ClientError

RING = """UNWIND range(0, 11) AS k CREATE (:Town {k: k, name: toString(k)}) WITH count(*) AS towns
    MATCH (a:Town), (b:Town) WHERE (b.k - a.k + towns) % towns IN [1, 2] CREATE (a)-[:ROAD {km: a.k + 0.5, toll: nullIf(a.k, 3), rise: -1}]->(b)"""
NATIVE = "CALL gds.graph.project('g', {Town: {properties: 'k'}}, {ROAD: {orientation: 'UNDIRECTED', properties: ['km', 'toll', 'rise']}})"
PROJECTIONS = [
    NATIVE,
    "MATCH (a)-[r]->(b) RETURN gds.graph.project('g', a, b, {relationshipProperties: r {.km}})",
    "MATCH (a)-[r]->(b) RETURN gds.alpha.graph.project('g', a, b, {}, {properties: r {.km}})",
    "CALL gds.graph.project.cypher('g', 'MATCH (n) RETURN id(n) AS id', 'MATCH (a)-[r]->(b) RETURN id(a) AS source, id(b) AS target, r.km AS km')",
]
EMBED = "CALL gds.fastRP.mutate('g', {embeddingDimension: 8, relationshipWeightProperty: 'km', mutateProperty: 'vector'})"
NEAREST = "CALL gds.knn.mutate('g', {nodeProperties: 'vector', topK: 2, mutateRelationshipType: 'NEAR', mutateProperty: 'score'})"
SCORES = "CALL gds.pageRank.stream('g', {relationshipTypes: ['NEAR'], relationshipWeightProperty: 'score'})"


@pytest.mark.parametrize("projection", PROJECTIONS)
def test_every_node_has_the_snapshot_and_its_random_steps(db, projection):
    db(RING)
    db(projection)
    db("MATCH (town {k: 0}) DETACH DELETE town")
    db(EMBED, node=1)
    db(NEAREST, node=2)
    assert len(db(SCORES)) == 12
    assert db(SCORES, node=0) == db(SCORES, node=1) == db(SCORES, node=2)
    assert db("CALL gds.degree.write('g', {relationshipTypes: ['NEAR'], writeProperty: 'near'}) YIELD nodePropertiesWritten") == [[11]]
    assert db("MATCH (town) RETURN sum(town.near)") == [[22.0]]
    db("CALL gds.graph.drop('g')", node=1)
    assert [db("RETURN gds.graph.exists('g')", node=node) for node in NODES] == [[[False]]] * 3


def test_it_survives_failover_retention_and_repartitioning_but_no_erasure(db):
    for statement in [RING, NATIVE, EMBED, NEAREST, "MATCH ()-[r]->() SET r.km = 1", "CALL db.retention.set(duration('PT1S'))"]:
        db(statement)
    scores, timestamp = db(SCORES), db("CALL gds.graph.list('g') YIELD timestamp")
    eventually("the horizon reaches the graph", lambda: db("CALL db.retention() YIELD horizon") == timestamp)
    db.autocommit(f"ALTER DATABASE {db.name} SET OPTION partitions 3 WAIT")
    db.cluster.kill(0)
    assert db(SCORES, node=1) == scores
    db.start(0)
    assert db(SCORES) == scores
    db.autocommit("MATCH (town {k: 0}) CALL db.erase(town) YIELD nodes RETURN nodes")
    assert [len(db(SCORES, node=node)) for node in NODES] == [11] * 3
    assert db("CALL gds.graph.list('g') YIELD nodeCount") == [[11]]
    db("CALL gds.graph.drop('g')")
    eventually("the horizon passes it", lambda: db("CALL db.retention() YIELD horizon") > timestamp)


@pytest.mark.parametrize("projection", PROJECTIONS[:2])
def test_as_of(db, projection):
    db(RING)
    [[past]] = db("CALL db.timestamp() YIELD timestamp")
    db("MATCH (town) DETACH DELETE town")
    db(f"AS OF $past {projection}", past=past)
    assert db("CALL gds.wcc.stream('g') YIELD componentId RETURN count(*), count(DISTINCT componentId)", node=1) == [[12, 1]]


def test_a_reader_has_graphs_of_its_own_and_writes_nothing(db):
    reader = ("analyst", "a long password")
    for statement in [RING, NATIVE, "CREATE USER analyst SET PASSWORD 'a long password' CHANGE NOT REQUIRED", "GRANT ROLE reader TO analyst"]:
        db.autocommit(statement)
    assert db("CALL gds.graph.list()", auth=reader) == db("CALL gds.graph.drop('g', false, '', 'ann')", auth=reader) == []
    db(NATIVE, auth=reader)
    db(EMBED, auth=reader)
    assert db("CALL gds.graph.list() YIELD username") == [["ann"], ["analyst"]]
    for statement in ["CALL gds.degree.write('g', {writeProperty: 'x'})", "CALL apoc.periodic.iterate('RETURN 1 AS x', 'CREATE ()', {})"]:
        with pytest.raises(ClientError, match="Forbidden"):
            db(statement, auth=reader)
    for statement in ["CREATE ()", "SHOW USERS", "CALL gds.graph.drop('g')"]:
        with pytest.raises(ClientError, match="may only read"):
            db("CALL apoc.cypher.run($text, {})", auth=reader, text=statement)


def test_mistakes_are_named(db):
    db(RING)
    db(NATIVE)
    for statement, message in [
        (NATIVE, "already exists"),
        ("CALL gds.wcc.stats('h')", "does not exist"),
        ("CALL gds.pageRank.stats('g', {damping: 0.5})", "option damping: .*dampingFactor"),
        ("CALL gds.pageRank.stats('g', {dampingFactor: 1})", "below 1.0"),
        ("CALL gds.pageRank.write('g')", "needs the option writeProperty"),
        ("CALL gds.pageRank.stats('g', {relationshipWeightProperty: 'toll'})", "no weight.*defaultValue"),
        ("CALL gds.leiden.stats('g', {relationshipWeightProperty: 'rise'})", "the weight -1"),
        ("CALL gds.degree.mutate('g', {mutateProperty: 'k'})", "already exists"),
        ("CALL gds.graph.project('h', 'Twon', '*')", "label 'Twon' was not found"),
        ("CALL gds.graph.project('h', 'Town', '*', {nodeProperties: 'name'})", "is a string"),
        ("CREATE (a) RETURN gds.graph.project('h', a)", "a write"),
        ("MATCH (a) WHERE rand() < 2 RETURN gds.graph.project('h', a)", "a random value"),
    ]:
        with pytest.raises(ClientError, match=message):
            db(statement)
    assert db("CALL gds.graph.list() YIELD graphName") == [["g"]]


def test_an_algorithm_obeys_limits_and_is_listed_and_terminated_from_another_node(db):
    db("UNWIND range(0, 8999) AS k RETURN gds.graph.project('g', k, (k + 1) % 9000)")
    with pytest.raises(ClientError, match=r"gds\.fastRP\.stats needs more than the 64 MiB"):
        db("CALL gds.fastRP.stats('g', {embeddingDimension: 4096})", node=1)
    with ThreadPoolExecutor() as pool:
        running = pool.submit(db, "CALL gds.pageRank.stats('g', {maxIterations: 9999999, dampingFactor: 0.99999, tolerance: 0, jobId: 'j'})")
        eventually("it is listed", lambda: db("CALL gds.listProgress() YIELD jobId", node=1) == [["j"]])
        assert db("CREATE (n) RETURN count(n)") == [[1]]
        db("TERMINATE TRANSACTIONS $ids", node=1, ids=db("CALL gds.listProgress('j') YIELD transactionId", node=1)[0])
        with pytest.raises(ClientError, match="TERMINATE TRANSACTIONS"):
            running.result()


def test_a_definition_holds_no_entity(db):
    db("CREATE (:Secret)")
    with pytest.raises(Exception, match="pass ids"):
        db("""MATCH (n) CALL gds.graph.project.cypher('g', 'RETURN id($n) AS id', 'UNWIND [] AS x RETURN x AS source, x AS target',
              {parameters: {n: n}}) YIELD nodeCount RETURN nodeCount""")
