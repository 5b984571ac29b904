//! What each release left on disk: the directories of nodes that were killed, and a backup.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use flate2::read::GzDecoder;
use kotoba_db_cluster::client::v1;
use tar::Archive;
use tokio::time::sleep;

use crate::{
    backup::restore,
    bolt::{BEGIN, Driver, RESET, map},
    command::run,
    exclusive::draining::bolt_address,
    harness::{Cluster, Draws, WAIT_TIMEOUT, eventually, service},
    history::{attempt, integer, rows},
    member_authentication::{as_admin, launch_with_password},
    metrics::{scrape, series},
};

/// Written by that release: a graph with updates, a node in its second generation and a deleted edge. `expected.jsonl` and `history.json`
/// are the release's own output.
const RELEASE_0_1: &[u8] = include_bytes!("released/e2d22dc.tar.gz");
/// These also have labels, constraints and indexes, and `rows.jsonl` with the release's answers to `queries.cypher`.
const WITH_CYPHER: [&[u8]; 3] =
    [include_bytes!("released/f32e9b9.tar.gz"), include_bytes!("released/4e3137c6.tar.gz"), WITH_DATABASES];
/// This one also has the database `shop` with a full-text index, its branches `trial` and the dropped `old`, and an `archive`.
const WITH_DATABASES: &[u8] = include_bytes!("released/c3c9cbcd.tar.gz");

/// Three killed nodes of the releases before the previous one, as `tests/operations/migration.py --record` leaves them: the third
/// lags, and transfers between accounts were in flight. `acknowledged.json` lists those that had been acknowledged.
const CLUSTERS: [&[u8]; 3] = [
    include_bytes!("released/e2d22dc-cluster.tar.gz"),
    include_bytes!("released/f32e9b9-cluster.tar.gz"),
    include_bytes!("released/4e3137c6-cluster.tar.gz"),
];

/// Prepares one node and the directory with the release's files.
fn prepare(archive: &[u8]) -> (Cluster, PathBuf) {
    let cluster = Cluster::prepare(1, 4);
    let left = cluster.path("released");
    Archive::new(GzDecoder::new(archive)).unpack(&left).expect("an archive of ours");
    (cluster, left)
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).expect("a file of the archive")
}

async fn exported(cluster: &Cluster) -> BTreeSet<String> {
    cluster.command(&["export"]).await.success().stdout.lines().map(str::to_owned).collect()
}

/// Everything is there, and the members agree on it.
async fn check(cluster: &Cluster, left: &Path) {
    cluster.until_serving().await;
    assert_eq!(
        exported(cluster).await,
        text(&left.join("expected.jsonl")).lines().map(str::to_owned).collect()
    );
    let history: serde_json::Value = serde_json::from_str(&text(&left.join("history.json"))).expect("JSON");
    let identity = history[0]["version"].as_str().expect("the first version is the identity");
    let told = cluster.command(&["node", "history", identity, "--output", "json"]).await.success();
    assert_eq!(told.json(), history);
    // The node has a new address, which takes a moment to propagate.
    eventually("equal states", WAIT_TIMEOUT, async || {
        let compared = cluster.command(&["verify"]).await;
        if compared.code == 0 { Ok(()) } else { Err(compared.stderr) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_directory_of_release_0_1_goes_on_after_kills_at_any_moment() {
    let (mut cluster, left) = prepare(RELEASE_0_1);
    fs::rename(left.join("data"), &cluster.nodes[0].data_dir).expect("both are in one directory");
    for pause in (0..400).step_by(20) {
        cluster.launch(0);
        sleep(Duration::from_millis(pause)).await;
        cluster.kill(0);
    }
    cluster.launch(0);
    check(&cluster, &left).await;
    assert!(!cluster.nodes[0].data_dir.join("graph").exists(), "the old store takes no room");
    // Restarts from the upgraded directory.
    assert_eq!(cluster.terminate(0).await, 0);
    cluster.launch(0);
    check(&cluster, &left).await;
    // Versions from before the upgrade are collected too.
    let graph = exported(&cluster).await;
    cluster.command(&["retention", "1s"]).await.success();
    eventually("collection", WAIT_TIMEOUT, async || {
        let versions = series(&scrape(&cluster.addresses()[0]).1).get("kotoba_history_versions").copied();
        (versions == Some(0.0)).then_some(()).ok_or(format!("{versions:?}"))
    })
    .await;
    assert_eq!(exported(&cluster).await, graph);
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_release_0_1_is_restored() {
    let (mut cluster, left) = prepare(RELEASE_0_1);
    restore(&left.join("saved"), &cluster, 0).await.success();
    cluster.launch(0);
    check(&cluster, &left).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_release_0_1_is_repartitioned() {
    let (mut cluster, left) = prepare(RELEASE_0_1);
    cluster.start_from(&left.join("saved"), &["--partitions=3"]).await;
    check(&cluster, &left).await;
    cluster.finish();
}

async fn check_with_cypher(cluster: Cluster, left: &Path) {
    check(&cluster, left).await;
    let mut answers = Vec::new();
    for statement in text(&left.join("queries.cypher")).lines() {
        answers.push(cluster.command(&["query", "--output=json", statement]).await.success().json());
    }
    let parse = |line: &str| serde_json::from_str::<serde_json::Value>(line).expect("JSON");
    assert_eq!(answers, Vec::from_iter(text(&left.join("rows.jsonl")).lines().map(parse)));
    assert_eq!(cluster.command(&["query", "CREATE (:Person {id: 1})"]).await.code, 1, "the constraint holds");
    cluster.command(&["query", "CREATE (:Person {id: 100})"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directories_of_later_releases_give_the_same_answers() {
    for archive in WITH_CYPHER {
        let (mut cluster, left) = prepare(archive);
        fs::rename(left.join("data"), &cluster.nodes[0].data_dir).expect("both are in one directory");
        cluster.launch(0);
        check_with_cypher(cluster, &left).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_of_later_releases_give_the_same_answers() {
    for archive in WITH_CYPHER {
        let (mut cluster, left) = prepare(archive);
        restore(&left.join("saved"), &cluster, 0).await.success();
        cluster.launch(0);
        check_with_cypher(cluster, &left).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgraded_cluster_keeps_its_defaults_until_an_admin_changes_them() {
    for (archive, defers_uniqueness) in WITH_CYPHER.into_iter().zip([true, false]) {
        let (mut cluster, left) = prepare(archive);
        fs::rename(left.join("data"), &cluster.nodes[0].data_dir).expect("both are in one directory");
        cluster.launch(0);
        cluster.until_raised().await;
        let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
        let mut accepts_duplicate = || {
            driver.ask(BEGIN, &[map(&[])]).unwrap();
            let created = driver.run("CREATE (:Person {id: 1})", &[]);
            driver.ask(RESET, &[]).unwrap();
            created.is_ok()
        };
        assert_eq!(accepts_duplicate(), defers_uniqueness);
        let change = format!("CALL db.settings.set('bolt_defer_uniqueness', {})", !defers_uniqueness);
        cluster.command(&["query", &change]).await.success();
        assert_eq!(accepts_duplicate(), !defers_uniqueness);
        for statement in ["CREATE DATABASE acme", "USE acme CREATE ()"] {
            cluster.command(&["query", statement]).await.success();
        }
        let refused = cluster.command(&["query", "USE system CREATE ()"]).await;
        assert!(refused.stderr.contains("system takes no data"), "{refused:?}");
        cluster.finish();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_databases_of_feature_level_10_keep_their_data_and_lineage() {
    let (mut cluster, left) = prepare(WITH_DATABASES);
    fs::rename(left.join("data"), &cluster.nodes[0].data_dir).expect("both are in one directory");
    cluster.launch(0);
    cluster.until_raised().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    let search = "USE trial CALL db.index.fulltext.queryNodes('names', 'lund') YIELD node RETURN node.id";
    assert_eq!(integer(&client, search).await, 2);
    let unknown_fork = attempt(&client, "CREATE OR REPLACE DATABASE shop FROM trial").await.unwrap_err();
    assert!(unknown_fork.what().contains("discardLaterWrites"), "{unknown_fork}");
    let erase = "USE shop MATCH (p:Person {id: 2}) CALL db.erase(p) YIELD erasedIn RETURN size(erasedIn)";
    assert_eq!(integer(&client, erase).await, 2);
    // The wall clock has passed its period long ago.
    rows(&client, "UNDROP DATABASE old").await;
    assert_eq!(integer(&client, "USE old MATCH (p:Person) RETURN sum(p.id)").await, 1);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_of_feature_level_10_is_restored() {
    let (mut cluster, left) = prepare(WITH_DATABASES);
    let (archive, line) = (left.join("archive").display().to_string(), cluster.command_line(0));
    run(&["archive", "verify", &archive]).await.success();
    run(&["archive", "restore", &archive, &line[0], &line[1], &line[2]]).await.success();
    cluster.launch(0);
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    assert_eq!(integer(&client, "USE trial MATCH (p:Person)-->(q) RETURN q.id").await, 2);
    assert!(attempt(&client, "USE shop CREATE (:Person {id: 1})").await.is_err(), "the constraint holds");
    check_with_cypher(cluster, &left).await;
}

/// Prepares three nodes on a recorded cluster's directories. Returns the names of its acknowledged writes.
fn prepare_cluster(archive: &[u8]) -> (Cluster, BTreeSet<String>) {
    let cluster = Cluster::prepare(3, 4);
    Archive::new(GzDecoder::new(archive)).unpack(cluster.path("")).expect("an archive of ours");
    let acknowledged = serde_json::from_str(&text(&cluster.path("acknowledged.json"))).expect("JSON");
    (cluster, acknowledged)
}

/// No acknowledged write is lost, no transfer is torn, and the replicas agree.
async fn check_migrated(cluster: &Cluster, acknowledged: &BTreeSet<String>) {
    cluster.until_serving().await;
    cluster.until_raised().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    let names =
        cluster.command(&["query", "--output=json", "MATCH (n) RETURN n.name"]).await.success().stdout;
    assert!(
        acknowledged.len() > 20 && acknowledged.iter().all(|name| names.contains(&format!("{name:?}"))),
        "{names}"
    );
    let torn = "MATCH (a:Account) WHERE a.balance <> COUNT { (t:Transfer {to: a.i}) } - COUNT { (t:Transfer {from: a.i}) } RETURN count(a)";
    assert_eq!(integer(&client, torn).await, 0);
    rows(&client, "MATCH (n) SET n.migrated = true").await;
    cluster.command(&["verify"]).await.success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clusters_of_older_releases_migrate_despite_kills() {
    let mut draws = Draws::new();
    for archive in CLUSTERS {
        let (mut cluster, acknowledged) = prepare_cluster(archive);
        (0..3).for_each(|node| cluster.launch(node));
        for _ in 0..6 {
            sleep(Duration::from_millis(draws.below(600) as u64)).await;
            let victim = draws.below(3);
            cluster.kill(victim);
            cluster.launch(victim);
        }
        check_migrated(&cluster, &acknowledged).await;
        cluster.finish();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_serves_no_data_until_a_dead_member_is_removed() {
    for archive in CLUSTERS {
        let (mut cluster, acknowledged) = prepare_cluster(archive);
        // The third node needs the first one's entries.
        [0, 2].into_iter().for_each(|node| cluster.launch(node));
        eventually("advice", WAIT_TIMEOUT, async || {
            match cluster.status_of(2).await?.waiting_for.as_slice() {
                [only] if only.contains("member remove n2") => Ok(()),
                waiting => Err(format!("{waiting:?}")),
            }
        })
        .await;
        let refused = service(&cluster.nodes[0].address).scan(v1::ScanRequest::default()).await.unwrap_err();
        assert!(refused.message().contains("the feature level to rise"), "{refused}");
        cluster.command(&["member", "remove", "n2", "--replicas=2"]).await.success();
        cluster.take_node(1);
        check_migrated(&cluster, &acknowledged).await;
        cluster.finish();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_admin_can_remove_a_dead_member_that_blocks_the_migration() {
    let (mut cluster, _) = prepare_cluster(CLUSTERS[0]);
    fs::write(cluster.path("password"), "long enough").unwrap();
    [0, 2].into_iter().for_each(|node| launch_with_password(&mut cluster, node));
    let until_printed = async |cluster: &Cluster, arguments: &[&str], words: &str| {
        eventually(words, WAIT_TIMEOUT, async || {
            let finished = as_admin(cluster, arguments).await;
            finished.stdout.contains(words).then_some(()).ok_or(format!("{finished:?}"))
        })
        .await;
    };
    until_printed(&cluster, &["status"], "member remove n2").await;

    let removal = ["member", "remove", "n2", "--replicas=2"];
    fs::write(cluster.path("password"), "not the one").unwrap();
    for finished in [cluster.command(&removal).await, as_admin(&cluster, &removal).await] {
        assert!(finished.code == 1 && finished.stderr.contains("password"), "{finished:?}");
    }
    fs::write(cluster.path("password"), "long enough").unwrap();
    as_admin(&cluster, &removal).await.success();
    until_printed(&cluster, &["user", "list"], "neo4j").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_migration_replaces_a_replica_that_lost_its_state() {
    let (mut cluster, acknowledged) = prepare_cluster(CLUSTERS[1]);
    crate::damaged_log::remove_state(&cluster.nodes[0].data_dir.join("tables"), 0);
    (0..3).for_each(|node| cluster.launch(node));
    cluster.until_serving().await;
    cluster.until_caught_up(0).await;
    assert!(cluster.log_of(0).contains("KDB-0023"), "{}", cluster.log_of(0));
    check_migrated(&cluster, &acknowledged).await;
    cluster.finish();
}
