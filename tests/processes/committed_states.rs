//! History, feed and files have only states that were committed.

use std::collections::BTreeMap;

use kotoba_db_cluster::{client::Client, query::Value};

use crate::{
    erasure::files_with,
    harness::Cluster,
    history::{integer, now, rows, start, start_alone, text},
};

const SECRET: &str = "4000123412341234";

async fn texts(client: &Client, statement: &str) -> Vec<String> {
    rows(client, statement).await.concat().iter().map(text).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_leaves_one_version_of_an_entity_that_it_creates_and_changes() {
    const HISTORY: &str = "MATCH (c:Card)-[r]->(u) UNWIND [c, r, u] AS x CALL db.history(x) YIELD operation, properties
        RETURN operation + ' ' + coalesce(properties.last, properties.mail) + toString(size(keys(properties)))";
    let (cluster, client) = start(4).await;
    rows(&client, "CREATE CONSTRAINT FOR (u:User) REQUIRE u.mail IS NOT NULL").await;
    let before = now(&client).await;
    let create = format!(
        "MERGE (u:User {{id: 1}}) SET u.mail = 'ann' CREATE (c:Draft {{number: '{SECRET}'}})-[r:OF {{number: '{SECRET}'}}]->(u)
         SET c.last = right(c.number, 4), r.last = '1234', c:Card REMOVE c.number, r.number, c:Draft
         RETURN elementId(c), elementId(r), id(c), id(r)"
    );
    let named = rows(&client, &create).await;
    let names = "MATCH (c:Card)-[r]->() RETURN elementId(c), elementId(r), id(c), id(r)";
    assert_eq!(rows(&client, names).await, named);
    let created = ["create 12341", "create 12341", "create ann2"];
    assert_eq!(texts(&client, HISTORY).await, created);
    let feed = format!("CALL db.changes({before}) YIELD operation, kind RETURN operation + ' ' + kind");
    assert_eq!(texts(&client, &feed).await, ["create node", "create node", "create relationship"]);
    assert_eq!(integer(&client, &format!("AS OF {before} MATCH (n) RETURN count(n)")).await, 0);
    for node in &cluster.nodes {
        assert_eq!(files_with(SECRET, &node.data_dir), [""; 0].map(std::path::PathBuf::from));
    }

    // Such an entity is not taken for one whose history was erased, which a copy of an earlier time would keep.
    rows(&client, &format!("CREATE DATABASE past FROM neo4j AS OF {before}")).await;
    assert_eq!(integer(&client, "USE past MATCH (n) RETURN count(n)").await, 0);
    rows(&client, "CREATE DATABASE copy FROM neo4j OPTIONS {partitions: 3}").await;
    assert_eq!(texts(&client, &format!("USE copy {HISTORY}")).await, created);
    assert_eq!(rows(&client, &format!("USE copy {names}")).await, named);

    let deleted = now(&client).await;
    rows(&client, "MATCH (c:Card) DETACH DELETE c").await;
    rows(&client, &format!("CALL db.revert({deleted})")).await;
    assert_eq!(rows(&client, "MATCH (c:Card)-[r]->() RETURN id(c), id(r)").await[0], named[0][2..]);
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_branch_of_the_past_lacks_a_later_node_whose_history_was_erased() {
    let (cluster, client) = start_alone(2, "").await;
    rows(&client, "CREATE (:Person {name: 'first'})").await;
    let before = now(&client).await;
    for statement in [
        "CREATE (:Person {name: 'plain'}), (p:Person) SET p.name = 'changed'",
        "MATCH (p:Person) SET p.name = p.name + '!'",
        "MATCH (p:Person) CALL db.erase(p, {historyOnly: true}) YIELD nodes RETURN count(*)",
        &format!("CREATE DATABASE past FROM neo4j AS OF {before}"),
    ] {
        rows(&client, statement).await;
    }
    assert_eq!(texts(&client, "USE past MATCH (p:Person) RETURN p.name").await, ["first!"]);
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

/// The relationships of a mirror that applies the feed: it creates one only between nodes that it has, and deletes a node with its own.
async fn mirrored(client: &Client) -> Vec<String> {
    let (mut nodes, mut edges) = (Vec::new(), BTreeMap::new());
    let feed =
        "CALL db.changes() YIELD elementId, after, start, end RETURN elementId, after IS NULL, start, end";
    for row in rows(client, feed).await {
        let (id, is_deleted) = (text(&row[0]), row[1] == Value::Boolean(true));
        match (&row[2], is_deleted) {
            (Value::Null, false) => nodes.push(id),
            (Value::Null, true) => {
                nodes.retain(|node| *node != id);
                edges.retain(|_, ends: &mut [String; 2]| !ends.contains(&id));
            }
            (_, false) => {
                let ends = [text(&row[2]), text(&row[3])];
                assert!(ends.iter().all(|end| nodes.contains(end)), "{id} lacks an endpoint");
                edges.insert(id, ends);
            }
            (_, true) => _ = edges.remove(&id),
        }
    }
    edges.into_keys().collect()
}

/// Each write goes to the next node, which may not know the timestamp of the one before it.
async fn write_in_turn(cluster: &Cluster, turn: &mut usize, words: &[&str]) -> String {
    *turn += 1;
    let address = &cluster.nodes[*turn % cluster.nodes.len()].address;
    crate::command::run(&[words, &["--endpoints", address]].concat()).await.success().stdout.trim().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_of_the_feed_equals_the_graph_after_single_writes() {
    let ((cluster, client), turn) = (start(4).await, &mut 0);
    let mut write = async |words: &[&str]| write_in_turn(&cluster, turn, words).await;
    for round in 0..8 {
        let keys = ["source", "target"].map(|name| format!("--key={name}{round}"));
        let ends = [write(&["node", "create", &keys[0]]).await, write(&["node", "create", &keys[1]]).await];
        write(&["edge", "create", &ends[0], "OLD", &ends[1]]).await;
        write(&["node", "delete", &ends[round % 2]]).await;
        write(&["node", "create", &keys[round % 2]]).await;
        write(&["edge", "create", &ends[0], "NEW", &ends[1]]).await;
    }
    let actual = texts(&client, "MATCH ()-[r]->() RETURN elementId(r) ORDER BY elementId(r)").await;
    assert_eq!((mirrored(&client).await, actual.len()), (actual.clone(), 8));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_gets_no_relationship_whose_end_was_erased_from_the_history() {
    let (cluster, client) = start_alone(2, "").await;
    for words in [
        "node create --key=a",
        "node create --key=b",
        "edge create a OLD b",
        "node delete b",
        "node create --key=b",
        "node update b x=1",
        "erase --history-only b",
        "edge create a NEW b",
    ] {
        cluster.command(&Vec::from_iter(words.split(' '))).await.success();
    }
    assert_eq!(mirrored(&client).await, texts(&client, "MATCH ()-[r]->() RETURN elementId(r)").await);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_writes_and_imports_find_entities_without_their_first_block() {
    const EDGES: &str = "MATCH ()-[r]->() RETURN type(r) + toString(r.x) AS edge ORDER BY edge";
    let (cluster, client) = start(4).await;
    let file = cluster.path("graph.jsonl");
    let import = async |lines: &str| {
        std::fs::write(&file, lines).unwrap();
        cluster.command(&["import", file.to_str().unwrap()]).await.success();
    };
    let keyed = |x: u8| {
        let edge =
            serde_json::json!({"edge": "KEYED", "from": "a", "to": "a", "key": "k", "properties": {"x": x}});
        format!("{{\"node\":\"a\"}}\n{edge}\n")
    };
    import(&keyed(1)).await;
    import(&keyed(2)).await;
    let erased = texts(&client, "MATCH ()-[r]->() RETURN elementId(r)").await.remove(0);
    cluster.command(&["erase", "--history-only", &erased]).await.success();
    import(&keyed(3)).await;
    let initial = texts(&client, "CREATE ()-[r:INITIAL]->() SET r.x = 1 RETURN elementId(r)").await.remove(0);
    for version in ["v=1", "v=2"] {
        cluster.command(&["node", "create", "--key=shared", version]).await.success();
    }

    import(&cluster.command(&["export"]).await.success().stdout).await;
    assert_eq!(texts(&client, EDGES).await, ["INITIAL1", "KEYED3"]);
    assert_eq!(integer(&client, "MATCH (n) RETURN count(n)").await, 5);

    for edge in [&erased, &initial] {
        cluster.command(&["edge", "update", edge, "x=4"]).await.success();
    }
    assert_eq!(texts(&client, EDGES).await, ["INITIAL4", "KEYED4"]);
    for edge in [&erased, &initial] {
        cluster.command(&["edge", "delete", edge]).await.success();
    }
    assert_eq!(texts(&client, EDGES).await, [""; 0]);
    cluster.finish();
}
