//! `id()` is small, unique and the same everywhere: at each node, over Bolt, and after a restart or a restore.

use std::{collections::BTreeSet, io::Cursor, ops::ControlFlow};

use kotoba_db_cluster::{
    Parameters,
    client::{Client, v1},
    graph::{Cid, GraphMachine, snapshot},
    placement::PartitionId,
    query::Value,
    storage::graph_store::{KeyRange, MemoryStore, Order, ReadView as _, clear_prefix},
};

use crate::{
    backup::restore,
    bolt::{BEGIN, COMMIT, Driver, RESET, map},
    draining::bolt_address,
    harness::{Cluster, WAIT_TIMEOUT, service},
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numeric_ids_of_single_writes_are_derived_and_seeks_conflict_like_other_reads() {
    let mut cluster = Cluster::prepare(1, 4);
    cluster.launch(0);
    cluster.until_serving().await;
    let (client, none) = (cluster.client(WAIT_TIMEOUT).await, Parameters::new());
    let id = async |statement| match client.cypher(statement, &none).await.unwrap().rows[0][0] {
        Value::Integer(id) => id,
        ref other => panic!("{other:?} is no id"),
    };
    let cid = cluster.command(&["node", "create", "name=Ann"]).await.success().stdout;
    let digest = *cid.trim().parse::<Cid>().unwrap().digest();
    let derived = (u64::from_be_bytes(*digest.first_chunk().unwrap()) >> 1).cast_signed();
    assert_eq!(id("MATCH (n {name: 'Ann'}) RETURN id(n)").await, derived);

    let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    // One node allocates consecutive ids, so the second seek finds nothing until the other write.
    let next = id("CREATE (n) RETURN id(n)").await + 1;
    for (sought, found, other) in
        [(next, "<0>", "CREATE ()"), (derived, "<1>", "MATCH (n {name: 'Ann'}) SET n.name = 'Bo'")]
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numeric_ids_below_their_feature_level_are_those_of_older_members() {
    let mut cluster = Cluster::prepare(1, 2);
    cluster.launch_with_settings(0, "max_feature_level = 6");
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    client.cypher(CREATE, &Parameters::new()).await.unwrap();
    let before = ids(&client).await;
    assert!(before.iter().flatten().any(|id| *id >= 1 << 53), "{before:?}");
    assert_found(&bolt_address(&cluster, 0).await, &before[..3]);

    assert_eq!(cluster.terminate(0).await, 0);
    cluster.launch(0);
    cluster.until_serving().await;
    cluster.until_raised().await;
    assert_eq!(ids(&cluster.client(WAIT_TIMEOUT).await).await, before);
    assert_found(&bolt_address(&cluster, 0).await, &before[..3]);
    cluster.finish();
}

/// Release 0.2 restores a backup without the index of ids.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numeric_ids_are_indexed_when_a_partition_of_an_older_program_is_opened() {
    let mut cluster = Cluster::prepare(1, 1);
    cluster.launch(0);
    cluster.until_serving().await;
    cluster.command(&["query", CREATE]).await.success();
    let mut request = tonic::Request::new(v1::BackupPartitionRequest { partition: 0 });
    request.metadata_mut().insert("kdb-backup-level", 6.into());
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
