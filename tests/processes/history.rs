//! History on real nodes: time travel, the change feed, undo, point-in-time restore and retention.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster::{
    Parameters,
    client::Client,
    error::{ClusterError, ErrorCode},
    query::{Map, Value},
};

use crate::{
    command::run,
    harness::{Cluster, Group, WAIT_TIMEOUT, eventually},
    metrics::{scrape, series},
};

/// The graph without its element ids.
const CONTENTS: &str = "MATCH (n) RETURN labels(n), properties(n),
    COLLECT { MATCH (n)-[r]->(m) RETURN [type(r), properties(r), m.i] ORDER BY m.i, r.w } ORDER BY n.i";

pub(crate) async fn start(partitions: u32) -> (Cluster, Client) {
    let cluster = Cluster::start(partitions).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    until_ok(&client, "CALL db.timestamp()").await;
    (cluster, client)
}

/// The same on one node.
pub(crate) async fn start_alone(partitions: u32, settings: &str) -> (Cluster, Client) {
    let mut cluster = Cluster::prepare(1, partitions);
    cluster.launch_with_settings(0, settings);
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    until_ok(&client, "CALL db.timestamp()").await;
    (cluster, client)
}

pub(crate) async fn attempt(client: &Client, statement: &str) -> Result<Vec<Vec<Value>>, ClusterError> {
    Ok(client.cypher(statement, &Parameters::new()).await?.rows)
}

pub(crate) async fn rows(client: &Client, statement: &str) -> Vec<Vec<Value>> {
    attempt(client, statement).await.unwrap_or_else(|error| panic!("{statement}: {error}"))
}

pub(crate) async fn until_ok(client: &Client, statement: &str) -> Vec<Vec<Value>> {
    eventually(statement, WAIT_TIMEOUT, async || {
        attempt(client, statement).await.map_err(|error| error.to_string())
    })
    .await
}

pub(crate) async fn integer(client: &Client, statement: &str) -> i64 {
    match rows(client, statement).await[0][0] {
        Value::Integer(integer) => integer,
        ref other => panic!("{statement} gave {other:?}"),
    }
}

pub(crate) async fn now(client: &Client) -> i64 {
    integer(client, "CALL db.timestamp()").await
}

/// The time of day, in ISO 8601.
pub(crate) async fn wall_clock(client: &Client) -> String {
    text(&rows(client, "RETURN toString(datetime.realtime())").await[0][0])
}

pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.to_string(),
        other => panic!("{other:?} is no string"),
    }
}

async fn create_ring(client: &Client, nodes: i64) {
    let statement = format!(
        "UNWIND range(0, {nodes} - 1) AS i CREATE (n:Item {{i: i, name: 'item ' + i}}) WITH collect(n) AS all
         UNWIND range(0, {nodes} - 1) AS i WITH all[i] AS a, all[(i + 1) % {nodes}] AS b, i CREATE (a)-[:NEXT {{w: i}}]->(b)"
    );
    rows(client, &statement).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_consumer_that_restarts_from_its_cursor_rebuilds_the_graph_while_leaders_die() {
    let (mut cluster, client) = start(4).await;
    create_ring(&client, 30).await;
    let (writer, (stopped, stop)) = (client.clone(), tokio::sync::oneshot::channel::<()>());
    let writing = tokio::spawn(async move {
        for round in (0..).take_while(|_| !stopped.is_closed()) {
            let statement = match round % 3 {
                0 => format!("MATCH (n:Item) WHERE n.i % 7 = {round} % 7 SET n.round = {round}"),
                1 => format!(
                    "MATCH (a:Item) WITH a LIMIT 2 CREATE (a)-[:NEXT {{w: {round}}}]->(:Item {{i: {round}}})"
                ),
                _ => "MATCH (n:Item) WITH n ORDER BY n.i LIMIT 1 DETACH DELETE n".to_owned(),
            };
            // Its outcome may be unknown.
            drop(attempt(&writer, &statement).await);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    let (mut mirror, mut cursor) = (BTreeMap::new(), None);
    for group in [Group::Partition(0), Group::Meta, Group::Partition(3)] {
        let mut changes = client.changes(cursor.as_deref(), true);
        let victim = cluster.leader_of(group).await;
        for is_killed in [false, true] {
            if is_killed {
                cluster.kill(victim);
            }
            let mut applied = 0;
            while applied < 60 {
                let page = changes.next().await.unwrap().expect("a followed feed has no end");
                // The consumer stops within a transaction.
                let wanted = if is_killed { 60 - applied } else { usize::MAX };
                for change in page.iter().take(wanted) {
                    (cursor, applied) = (Some(apply(&mut mirror, change)), applied + 1);
                }
            }
        }
        cluster.launch(victim);
        cluster.until_serving().await;
    }
    drop(stop);
    writing.await.unwrap();
    let end = now(&client).await;
    for change in rows(&client, &format!(
        "CALL db.changes('{}', {end}) YIELD cursor, elementId, before, after RETURN {{cursor: cursor, elementId: elementId, before: before, after: after}}",
        cursor.unwrap()
    )).await {
        let [Value::Map(change)] = &change[..] else { panic!("{change:?}") };
        apply(&mut mirror, change);
    }
    let stored = format!(
        "AS OF {end} MATCH (n) RETURN elementId(n) AS id, {{labels: labels(n), properties: properties(n)}} AS state
         UNION ALL MATCH ()-[r]->() RETURN elementId(r) AS id, {{properties: properties(r)}} AS state"
    );
    let stored = BTreeMap::from_iter(
        rows(&client, &stored).await.into_iter().map(|row| (text(&row[0]), row[1].clone())),
    );
    assert_eq!(mirror, stored);

    let file = cluster.path("cursor");
    let line = ["changes", "--cursor-file", file.to_str().unwrap()];
    let printed = cluster.command(&line).await.success().stdout;
    assert!(printed.lines().count() >= 360, "{printed}");
    rows(&client, "CREATE (:Last)").await;
    assert_eq!(cluster.command(&line).await.success().json()["after"]["labels"][0], "Last");
    assert_eq!(cluster.command(&line).await.success().stdout, "");
    cluster.finish();
}

/// Returns the change's cursor. A gap or a repetition shows in its `before`.
fn apply(mirror: &mut BTreeMap<String, Value>, change: &Map) -> String {
    let column = |name: &str| change.get(name).unwrap_or_else(|| panic!("{change:?} has no {name}"));
    let id = text(column("elementId"));
    assert_eq!(&mirror.remove(&id).unwrap_or(Value::Null), column("before"), "{change:?}");
    if *column("after") != Value::Null {
        mirror.insert(id, column("after").clone());
    }
    text(column("cursor"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_accidental_delete_is_read_past_and_reverted() {
    let (cluster, client) = start(4).await;
    let nodes = if kotoba_db_cluster::query::IS_UNOPTIMISED { 1_000 } else { 10_000 };
    create_ring(&client, nodes).await;
    let (contents, before) = (rows(&client, CONTENTS).await, now(&client).await);
    rows(&client, "MATCH (n) DETACH DELETE n").await;
    assert_eq!(integer(&client, &format!("AS OF {before} MATCH ()-[r]->() RETURN count(r)")).await, nodes);
    let revert =
        |options| format!("CALL db.revert({before}, null, {options}) YIELD operation RETURN count(*)");
    assert_eq!(integer(&client, &revert("{dryRun: true}")).await, 2 * nodes);
    assert_eq!(integer(&client, "MATCH (n) RETURN count(n)").await, 0);
    assert!(attempt(&client, &revert("{dryrun: true}")).await.is_err());
    assert_eq!(integer(&client, &revert("{}")).await, 2 * nodes);
    assert!(rows(&client, CONTENTS).await == contents);
    let history = "MATCH (n:Item {i: 7}) CALL db.history(n) YIELD operation RETURN operation";
    assert_eq!(
        Vec::from_iter(rows(&client, history).await.iter().map(|row| text(&row[0]))),
        ["create", "delete", "create"]
    );
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn the_past_is_read_only_restorable_and_expires_with_a_clear_error() {
    let (mut cluster, client) = start(4).await;
    create_ring(&client, 20).await;
    let (contents, before) = (rows(&client, CONTENTS).await, now(&client).await);
    rows(&client, "MATCH (n:Item) WHERE n.i < 5 SET n.name = 'changed'").await;
    let middle = now(&client).await;
    rows(&client, "MATCH (n:Item) WHERE n.i % 2 = 0 DETACH DELETE n").await;
    assert_eq!(rows(&client, &format!("AS OF {before} {CONTENTS}")).await, contents);
    for (statement, words) in [
        (format!("AS OF {before} CREATE ()"), "read"),
        ("AS OF datetime() + duration('PT1H') MATCH (n) RETURN n".to_owned(), "future"),
        ("AS OF 'yesterday' MATCH (n) RETURN n".to_owned(), "is no datetime"),
        (format!("CALL db.revert({before}, {middle})"), "has changed nothing"),
    ] {
        let error = attempt(&client, &statement).await.unwrap_err();
        assert!(error.what().contains(words), "{statement}: {error}");
    }
    let (whole, rewound) = (cluster.path("whole"), cluster.path("rewound"));
    let ([whole, rewound], as_of) =
        ([&whole, &rewound].map(|path| path.to_str().unwrap()), before.to_string());
    cluster.command(&["backup", whole]).await.success();
    cluster.command(&["backup", rewound, "--as-of", &as_of]).await.success();

    let present = rows(&client, CONTENTS).await;
    rows(&client, &format!("CALL db.retention.hold('audit', duration('PT1H'), {middle})")).await;
    cluster.command(&["retention", "1s"]).await.success();
    let until_expired = async |timestamp: i64| {
        eventually("expiry", WAIT_TIMEOUT, async || {
            match attempt(&client, &format!("AS OF {timestamp} {CONTENTS}")).await {
                Err(error) if error.code() == ErrorCode::Expired => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    };
    until_expired(before).await;
    assert_eq!(integer(&client, &format!("AS OF {middle} MATCH (n) RETURN count(n)")).await, 20);
    rows(&client, "CALL db.retention.release('audit')").await;
    until_expired(middle).await;
    eventually("collection", WAIT_TIMEOUT, async || {
        let versions = series(&scrape(&cluster.addresses()[0]).1).get("kotoba_history_versions").copied();
        (versions == Some(0.0)).then_some(()).ok_or(format!("{versions:?}"))
    })
    .await;
    cluster.command(&["changes", "--from", &as_of]).await.refused(1, "KDB-0052");
    assert_eq!(rows(&client, CONTENTS).await, present);
    cluster.command(&["verify"]).await.success();
    let collected = cluster.path("collected");
    cluster.command(&["backup", collected.to_str().unwrap()]).await.success();

    for (line, expected) in [
        (&[whole, "--as-of", &as_of][..], &contents),
        (&[rewound], &contents),
        (&[collected.to_str().unwrap()], &present),
        (&[collected.to_str().unwrap(), "--partitions", "2"], &present),
    ] {
        cluster.begin_anew();
        let node = &cluster.nodes[0];
        let own = [
            "--node-id",
            &node.id,
            "--address",
            &node.address,
            "--data-dir",
            node.data_dir.to_str().unwrap(),
        ];
        run(&[&["restore"], line, &own].concat()).await.success();
        cluster.launch_alone(0);
        assert_eq!(&until_ok(&cluster.client(WAIT_TIMEOUT).await, CONTENTS).await, expected, "{line:?}");
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reverts_compose_and_an_erasure_blocks_only_its_own_entity() {
    let (cluster, client) = start(2).await;
    create_ring(&client, 3).await;
    let contents = rows(&client, CONTENTS).await;
    let mut moments = vec![now(&client).await];
    for statement in [
        "MATCH ({i: 0})-[r]->() DELETE r",
        "MATCH ({i: 1})-[r]->() SET r.w = 9",
        "MATCH (n {i: 1}) DETACH DELETE n",
        "MATCH (n) SET n.balance = 50",
        "MATCH (n {i: 0}) SET n.balance = 7",
    ] {
        rows(&client, statement).await;
        moments.push(now(&client).await);
    }
    let revert = async |step: usize| {
        attempt(&client, &format!("CALL db.revert({}, {})", moments[step], moments[step + 1])).await
    };
    let refusal = revert(3).await.unwrap_err().what();
    assert!(refusal.contains("has changed nothing") && refusal.contains("{balance: 7, i: 0"), "{refusal}");
    // The relationship of step 1 has another id by the time that step is reverted.
    for (step, entities) in [(4, 1), (3, 2), (2, 2), (1, 1), (0, 1)] {
        assert_eq!(
            [revert(step).await.unwrap().len(), revert(step).await.unwrap().len()],
            [entities, 0],
            "{step}"
        );
    }
    assert_eq!(rows(&client, CONTENTS).await, contents);

    rows(&client, "CREATE (:Invoice)").await;
    let before = now(&client).await;
    rows(&client, "MATCH (i:Invoice) DELETE i").await;
    rows(&client, "MATCH (n {i: 0}) SET n.name = 'new'").await;
    rows(&client, "MATCH (n {i: 0}) CALL db.erase(n, {historyOnly: true}) YIELD nodes RETURN nodes").await;
    let backup = cluster.path("backup");
    let line = ["backup", backup.to_str().unwrap(), "--as-of", &before.to_string()];
    let saved = cluster.command(&line).await.success();
    assert!(saved.stderr.contains("1 nodes are restored in their earliest remaining versions"), "{saved:?}");
    let past =
        cluster.command(&["query", &format!("AS OF {before} MATCH (n) RETURN count(n)")]).await.success();
    assert!(past.stderr.contains("was erased"), "{past:?}");
    assert_eq!(rows(&client, &format!("CALL db.revert({before})")).await.len(), 1);
    assert_eq!(integer(&client, "RETURN COUNT { (:Invoice) } + COUNT { ({name: 'new'}) }").await, 2);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counter_does_not_copy_its_nodes_embedding() {
    let (mut cluster, client) = start_alone(1, "").await;
    rows(&client, "CREATE (:Page {views: 0, embedding: [i IN range(1, 1536) | rand()]})").await;
    rows(
        &client,
        "UNWIND range(1, 200) AS i CALL (i) { MATCH (p:Page) SET p.views = i } IN TRANSACTIONS OF 1 ROWS",
    )
    .await;
    let whole = "MATCH (p:Page) CALL db.history(p) YIELD properties WHERE properties.embedding = p.embedding RETURN count(*)";
    assert_eq!(integer(&client, whole).await, 201);
    assert_eq!(cluster.terminate(0).await, 0);
    let tables = crate::erasure::files_below(&cluster.nodes[0].data_dir.join("tables"));
    let bytes: u64 = tables.iter().map(|file| file.metadata().unwrap().len()).sum();
    assert!(bytes < 400_000, "{bytes}");
    cluster.finish();
}
