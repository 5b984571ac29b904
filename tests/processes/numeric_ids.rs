//! `id()` is small, unique and the same everywhere: at each node, over Bolt, and after a restart or a restore.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Cursor,
    ops::ControlFlow,
};

use kotoba_db_cluster::{
    Parameters,
    client::{Client, v1},
    graph::{GraphMachine, snapshot},
    placement::PartitionId,
    query::Value,
    storage::graph_store::{KeyRange, MemoryStore, Order, ReadView as _, clear_prefix},
};

use crate::{
    backup::restore,
    bolt::{BEGIN, COMMIT, Driver, RESET, map},
    command::run,
    exclusive::draining::bolt_address,
    harness::{Cluster, WAIT_TIMEOUT, service},
    history::{integer, rows, start_alone, until_ok},
};

/// Half of the entities get a second version, whose block has no key.
const CREATE: &str =
    "UNWIND range(1, 20) AS i CREATE (a:A)-[r:R]->(:B) WITH * WHERE i % 2 = 0 SET a.x = i, r.x = i";
const IDS: &str = "MATCH (a)-[r]->(b) RETURN id(r), id(a), id(b) ORDER BY id(r)";

async fn ids(client: &Client) -> Vec<[i64; 3]> {
    let id = |value: &Value| if let Value::Integer(id) = value { *id } else { panic!("{value:?} is no id") };
    let rows = client.cypher(IDS, &Parameters::new()).await.unwrap().rows;
    rows.iter().map(|row| [0, 1, 2].map(|column| id(&row[column]))).collect()
}

/// Each relationship and each first node is found by its id, and comes with the ids of all three.
fn assert_found(address: &str, ids: &[[i64; 3]]) {
    // The test's driver shows an answer as lossy UTF-8.
    let packed = |ids: &[i64]| {
        let bytes = ids.iter().flat_map(|id| std::iter::once(0xCB).chain(id.to_be_bytes()));
        String::from_utf8_lossy(&Vec::from_iter(bytes)).trim_end_matches('\u{fffd}').to_owned()
    };
    let mut driver = Driver::log_on(address, "", "").unwrap();
    for [relationship, start, end] in ids.iter().copied() {
        let told =
            driver.run(&format!("MATCH ()-[r]->() WHERE id(r) = {relationship} RETURN r"), &[]).unwrap();
        assert!(told.contains(&packed(&[relationship, start, end])), "{relationship}: {told}");
        let told = driver.run(&format!("MATCH (n) WHERE id(n) IN [{start}] RETURN n"), &[]).unwrap();
        assert!(told.contains(&packed(&[start])), "{start}: {told}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numeric_ids_are_small_and_unique_and_outlive_a_restart_and_a_restore() {
    let mut cluster = Cluster::prepare(3, 4);
    cluster.launch_with_settings(0, "[limits]\nprojection_memory = 0");
    (1..3).for_each(|node| cluster.launch(node));
    cluster.until_serving().await;
    for node in [0, 1, 2, 1] {
        Driver::log_on(&bolt_address(&cluster, node).await, "", "").unwrap().run(CREATE, &[]).unwrap();
        if node == 2 {
            cluster.kill(1);
            cluster.launch(1);
            cluster.until_serving().await;
        }
    }
    let before = ids(&cluster.client(WAIT_TIMEOUT).await).await;
    let distinct = BTreeSet::from_iter(before.iter().flatten());
    assert_eq!(distinct.len(), 4 * 20 * 3);
    assert!(distinct.iter().all(|id| (0..1 << 53).contains(*id)), "{distinct:?}");
    for node in 0..3 {
        assert_found(&bolt_address(&cluster, node).await, &before[15..25]);
    }
    cluster.command(&["verify"]).await.success();

    let backup = cluster.path("backup");
    cluster.command(&["backup", backup.to_str().unwrap()]).await.success();
    cluster.begin_anew();
    restore(&backup, &cluster, 0).await.success();
    cluster.launch(0);
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    assert_eq!(ids(&client).await, before);
    assert_found(&bolt_address(&cluster, 0).await, &before[15..25]);
    client.cypher(CREATE, &Parameters::new()).await.unwrap();
    assert_eq!(BTreeSet::from_iter(ids(&client).await.into_iter().flatten()).len(), 5 * 20 * 3);
    cluster.finish();
}

/// A coordinator reads the partitions that other nodes lead with one call each.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn every_coordinator_returns_the_id_that_a_partition_has_assigned() {
    let cluster = Cluster::start(8).await;
    let mut drivers = Vec::new();
    for node in 0..3 {
        drivers.push(Driver::log_on(&bolt_address(&cluster, node).await, "", "").unwrap());
    }
    for number in 0..12 {
        cluster.command(&["node", "create", "--label=A", &format!("k={number}")]).await.success();
        for driver in &mut drivers {
            let large = "MATCH (n:A) SET n.x = 1 RETURN '<' + toString(max(id(n)) >= 2^53) + '>'";
            assert!(driver.run(large, &[]).unwrap().contains("<false>"));
        }
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seeks_of_numeric_ids_conflict_like_other_reads() {
    let mut cluster = Cluster::prepare(1, 4);
    cluster.launch(0);
    cluster.until_serving().await;
    let (client, none) = (cluster.client(WAIT_TIMEOUT).await, Parameters::new());
    let id = async |statement| match client.cypher(statement, &none).await.unwrap().rows[0][0] {
        Value::Integer(id) => id,
        ref other => panic!("{other:?} is no id"),
    };
    cluster.command(&["node", "create", "name=Ann"]).await.success();
    let assigned = id("MATCH (n {name: 'Ann'}) RETURN id(n)").await;

    let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    // One node allocates consecutive ids, so the second seek finds nothing until the other write.
    let next = id("CREATE (n) RETURN id(n)").await + 1;
    for (sought, found, other) in
        [(next, "<0>", "CREATE ()"), (assigned, "<1>", "MATCH (n {name: 'Ann'}) SET n.name = 'Bo'")]
    {
        driver.ask(BEGIN, &[map(&[])]).unwrap();
        let seek =
            format!("MATCH (n) WHERE id(n) = {sought} RETURN '<' + toString(count(n)) + '>', max(n.name)");
        assert!(driver.run(&seek, &[]).unwrap().contains(found));
        client.cypher(other, &none).await.unwrap();
        let refusal = driver.run("CREATE (:Log)", &[]).and_then(|_| driver.ask(COMMIT, &[])).unwrap_err();
        assert!(refusal.contains("Outdated"), "{refusal}");
        driver.ask(RESET, &[]).unwrap();
    }
    cluster.finish();
}

/// The ids of a database's entities by their element ids. They must be distinct and small, and readers and writers must find each.
async fn checked_ids(client: &Client, database: &str) -> BTreeMap<String, i64> {
    let mut ids = BTreeMap::new();
    for pattern in ["(x)", "()-[x]->()"] {
        let all = until_ok(
            client,
            &format!("USE {database} MATCH {pattern} RETURN elementId(x), id(x) ORDER BY id(x)"),
        )
        .await;
        let own = Vec::from_iter(all.iter().map(|row| match &row[..] {
            [Value::String(element), Value::Integer(id)] => (element.to_string(), *id),
            row => panic!("{row:?}"),
        }));
        let sought = Vec::from_iter(own.iter().map(|(_, id)| *id));
        for write in ["", "SET x.gone = null"] {
            let seek = format!(
                "USE {database} UNWIND {sought:?} AS id MATCH {pattern} WHERE id(x) = id {write} RETURN elementId(x), id ORDER BY id"
            );
            assert_eq!(rows(client, &seek).await, all, "{seek}");
        }
        ids.extend(own);
    }
    assert_eq!(BTreeSet::from_iter(ids.values()).len(), ids.len(), "{ids:?}");
    assert!(ids.values().all(|id| (0..1 << 53).contains(id)), "{ids:?}");
    ids
}

/// Adds entities in every way to a database, and checks that the earlier ones keep their ids.
async fn add_in_every_way(
    cluster: &Cluster,
    client: &Client,
    database: &str,
    round: u32,
    ids: &mut BTreeMap<String, i64>,
) {
    assert_eq!(&checked_ids(client, database).await, ids, "round {round}");
    let target = format!("--database={database}");
    let command = async |words: &[&str]| {
        cluster.command(&[words, &[&target]].concat()).await.success().stdout.trim().to_owned()
    };
    rows(client, &format!("USE {database} {CREATE}")).await;
    // The constraint turns this write into a transaction.
    let guarded = command(&["node", "create", "--label=A", &format!("code={round}")]).await;
    let plain = command(&["node", "create", &format!("round={round}")]).await;
    command(&["edge", "create", &plain, "TO", &guarded]).await;
    let file = cluster.path(&format!("edges-{round}.csv"));
    let edges = String::from_iter((0..20).map(|at| format!("r{round}n{at},r{round}n{}\n", at + 1)));
    std::fs::write(&file, format!("from,to\n{edges}")).unwrap();
    command(&["import", "--type=TO", "--missing-nodes=create", file.to_str().unwrap()]).await;
    let now = checked_ids(client, database).await;
    assert_eq!(now.len(), ids.len() + 60 + 3 + 41, "round {round}");
    assert!(ids.iter().all(|(element, id)| now[element] == *id), "round {round}");
    *ids = now;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn every_way_in_gives_small_distinct_ids_that_outlive_copies_and_repartitioning() {
    let (mut cluster, client) = start_alone(4, "").await;
    let mut ids = BTreeMap::new();
    for statement in [
        "CREATE DATABASE shop OPTIONS {partitions: 4}",
        "USE shop CREATE CONSTRAINT FOR (a:A) REQUIRE a.code IS UNIQUE",
    ] {
        rows(&client, statement).await;
    }
    add_in_every_way(&cluster, &client, "shop", 0, &mut ids).await;

    // Every database allocates the same ids, and an export has them in its keys.
    rows(&client, "UNWIND range(1, 30) AS code CREATE (:A {code: code})-[:R]->(:B)").await;
    let export = cluster.path("export.jsonl");
    std::fs::write(&export, cluster.command(&["export"]).await.success().stdout).unwrap();
    cluster.command(&["import", "--database=shop", export.to_str().unwrap()]).await.success();
    let with_export = checked_ids(&client, "shop").await;
    assert_eq!(with_export.len(), ids.len() + 90);
    ids = with_export;

    // The last layout has the partition numbers of the first again.
    for (round, (source, branch, partitions)) in (1..).zip([("shop", "fewer", 2), ("fewer", "more", 4)]) {
        rows(
            &client,
            &format!("CREATE DATABASE {branch} FROM {source} OPTIONS {{partitions: {partitions}}}"),
        )
        .await;
        add_in_every_way(&cluster, &client, branch, round, &mut ids).await;
    }
    cluster.command(&["verify"]).await.success();

    let backup = cluster.path("backup");
    cluster.command(&["backup", "--database=more", backup.to_str().unwrap()]).await.success();
    cluster.begin_anew();
    cluster.start_from(&backup, &["--partitions=3"]).await;
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    add_in_every_way(&cluster, &client, "neo4j", 3, &mut ids).await;
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_import_assigns_ids_that_later_writes_do_not_repeat() {
    let mut cluster = Cluster::prepare(1, 2);
    let (file, backup) = (cluster.path("first.csv"), cluster.path("backup"));
    std::fs::write(&file, "from,to\na,b\nb,c\nc,d\n").unwrap();
    run(&[
        "import",
        "--type=TO",
        "--missing-nodes=create",
        "--partitions=2",
        "--to-backup",
        backup.to_str().unwrap(),
        file.to_str().unwrap(),
    ])
    .await
    .success();
    cluster.start_from(&backup, &[]).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    let mut ids = checked_ids(&client, "neo4j").await;
    assert_eq!(integer(&client, "MATCH (n) RETURN count(n)").await, 4);
    add_in_every_way(&cluster, &client, "neo4j", 0, &mut ids).await;
    cluster.finish();
}

/// Release 0.2 restores a backup without the index of ids.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numeric_ids_are_indexed_when_a_partition_of_an_older_program_is_opened() {
    let mut cluster = Cluster::prepare(1, 1);
    cluster.launch_with_settings(0, "max_feature_level = 10");
    cluster.until_serving().await;
    cluster.command(&["query", CREATE]).await.success();
    let mut request = tonic::Request::new(v1::BackupPartitionRequest { partition: 0 });
    request.metadata_mut().insert("kdb-backup-level", 10.into());
    let mut parts = service(&cluster.addresses()[0]).backup_partition(request).await.unwrap().into_inner();
    let mut bytes = Vec::new();
    while let Some(part) = parts.message().await.unwrap() {
        bytes.extend(part.data);
    }
    cluster.finish();

    let (store, group) = (MemoryStore::new(), PartitionId(0).group());
    snapshot::import(&store, group, &mut Cursor::new(&bytes)).unwrap();
    let table = [&group.0.to_be_bytes()[..], &[0x2f]].concat();
    let rows = || {
        let mut keys = Vec::new();
        let scanned = store.scan(&KeyRange::prefix(&table), Order::Ascending, &mut |key, _| {
            keys.push(key.to_vec());
            ControlFlow::Continue(())
        });
        scanned.map(|()| keys).unwrap()
    };
    let written = rows();
    assert_eq!(written.len(), 20 * 3);
    clear_prefix(&store, &table).unwrap();
    GraphMachine::open(&store, group).unwrap();
    assert_eq!(rows(), written);
}
