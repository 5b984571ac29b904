//! A stopped node's log or store is corrupted. Entries that lost only their payloads are repaired from other members. Replicas that lost
//! more are faulted and report why, and are replaced once the others have a quorum without them. All of that is automatic.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use kotoba_db_cluster::{
    client::{Receipt, v1},
    raft::GroupId,
    storage::graph_store::{GraphStore as _, TablesOptions, TablesStore},
};
use tokio::time::timeout;

use crate::{
    command::run,
    harness::{Cluster, WAIT_TIMEOUT, eventually, rows, service},
    load::{Load, count_to, counter_named, seq_of},
    metrics::{scrape, series},
};

/// A text by which the damaged entry is found in the files of the log.
const MARK: &str = "an-entry-that-will-be-damaged";
/// Far less than a node's retry deadline for one request.
const AT_ONCE: Duration = Duration::from_secs(2);
/// Prevents log compaction, since damage to a compacted entry is harmless.
const KEEPING: &str = "[store]\npersist_interval = \"1h\"\n";
/// The status suffix while a faulted replica cannot be replaced.
const WAITS: &str = "; not replaced yet: ";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_replica_repairs_a_bad_sector_without_a_copy() {
    let mut cluster = start_keeping(3, 1).await;
    let imported = cluster.import_graph().await;
    for node in 0..3 {
        cluster.until_caught_up(node).await;
    }
    for node in 0..3 {
        assert_eq!(cluster.terminate(node).await, 0);
        let tables = cluster.nodes[node].data_dir.join("tables");
        for path in [largest_file(&tables), tables.join("manifest")] {
            let mut bytes = fs::read(&path).expect("a file of ours");
            bytes[..4096].fill(0);
            fs::write(path, bytes).expect("a file of ours");
        }
    }
    (0..3).for_each(|node| cluster.launch(node));
    cluster.until_serving().await;
    cluster.command(&["verify"]).await.success();
    assert!(imported.is_subset(&cluster.export().await));
    for node in 0..3 {
        assert!(cluster.log_of(node).contains("repaired from its parity"));
        assert_eq!(replaced(&cluster, node), 0);
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_partition_heals_with_damaged_tables_on_two_of_three_nodes() {
    let mut cluster = start_keeping(3, 1).await;
    let imported = cluster.import_graph().await;
    for node in 0..3 {
        cluster.until_caught_up(node).await;
    }
    for (node, eighths) in [(0, 1..2), (1, 3..4)] {
        assert_eq!(cluster.terminate(node).await, 0);
        flip_bytes_of_the_largest(&cluster.nodes[node].data_dir.join("tables"), eighths);
    }
    (0..2).for_each(|node| cluster.launch(node));
    eventually("two repaired replicas", WAIT_TIMEOUT, async || {
        // This reads every row.
        cluster.command(&["verify"]).await;
        let is_repaired = |node| cluster.log_of(node).contains("has the state of another one now");
        (0..2).all(is_repaired).then_some(()).ok_or("not both".to_owned())
    })
    .await;
    cluster.check_digests().await;
    assert!(imported.is_subset(&cluster.export().await));
    cluster.finish();
}

/// Two of three nodes hold some writes. One of them loses the tail of its log, and then runs with only the third.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_node_that_lost_the_end_of_its_log_forgets_nothing_and_comes_back() {
    let mut cluster = Cluster::start(4).await;
    let (victim, behind, other) = (1, 2, 0);
    cluster.kill(behind);
    let client = cluster.client(Duration::from_secs(30)).await;
    for number in 0..30 {
        let counter = counter_named(&format!("acknowledged {number}"));
        client.execute(counter, None).await.expect("two of three serve");
    }
    let acknowledged = cluster.export().await;
    cluster.kill(victim);
    cluster.kill(other);
    remove_newest_segment(&cluster.nodes[victim].data_dir.join("wal"));
    cluster.launch(victim);
    cluster.launch(behind);
    until_faulted(&cluster, victim, &[None, Some(0), Some(1), Some(2), Some(3)]).await;

    cluster.launch(other);
    cluster.until_serving().await;
    cluster.until_caught_up(victim).await;
    assert_eq!(replaced(&cluster, victim), 5);
    assert_eq!(cluster.export().await, acknowledged);
    // Its new state is durable, so it survives a restart.
    cluster.kill(victim);
    cluster.launch(victim);
    cluster.until_caught_up(victim).await;
    assert_eq!(replaced(&cluster, victim), 0);
    cluster.check_digests().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_lost_its_state_is_replaced() {
    let mut cluster = Cluster::start(4).await;
    let client = cluster.client(Duration::from_secs(30)).await;
    let counter = client.execute(counter_named(MARK), None).await.expect("a serving cluster");
    let victim = 1;
    assert_eq!(cluster.terminate(victim).await, 0);
    remove_state(&cluster.nodes[victim].data_dir.join("tables"), counter.partition.0);
    cluster.launch(victim);
    cluster.until_serving().await;
    asked_itself_it_answers(&cluster, victim, &counter.cid, counter.partition.0).await;
    cluster.until_caught_up(victim).await;
    assert_eq!(replaced(&cluster, victim), 1);
    cluster.check_digests().await;

    assert_eq!(cluster.terminate(victim).await, 0);
    fs::remove_dir_all(cluster.nodes[victim].data_dir.join("tables")).expect("a directory of ours");
    cluster.launch(victim);
    cluster.until_caught_up(victim).await;
    eventually("a new replica of every group", WAIT_TIMEOUT, async || {
        let count = replaced(&cluster, victim);
        (count == 5).then_some(()).ok_or(format!("{count} of 5"))
    })
    .await;
    cluster.check_digests().await;
    cluster.finish();
}

/// Two of three logs are damaged at different entries. One of those has its only other copy in the other damaged log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn entries_lost_on_two_of_three_nodes_are_repaired_from_intact_copies() {
    let mut cluster = start_keeping(3, 4).await;
    let client = cluster.client(Duration::from_secs(30)).await;
    let marks = ["lost-on-the-first-node", "lost-on-the-second-node", "lost-on-both-of-these-nodes"];
    let mut counters = Vec::new();
    for mark in marks {
        counters.push(client.execute(counter_named(mark), None).await.expect("a serving cluster"));
    }
    for node in 0..3 {
        cluster.until_caught_up(node).await;
    }
    // The third node misses the following writes.
    cluster.kill(2);
    let newer = "known-to-two-nodes-and-lost-on-one";
    for name in [newer, "behind it"] {
        counters.push(client.execute(counter_named(name), None).await.expect("two of three serve"));
    }
    for (seq, counter) in (1..=20).flat_map(|seq| counters.iter().map(move |counter| (seq, counter))) {
        client
            .execute(count_to(&counter.cid, seq), Some(counter.partition))
            .await
            .expect("two of three serve");
    }
    let acknowledged = cluster.export().await;
    for node in 0..2 {
        cluster.kill(node);
    }
    let wal = |node: usize| cluster.nodes[node].data_dir.join("wal");
    for (node, lost) in [(0, [marks[0], marks[2]]), (1, [marks[1], marks[2]])] {
        lost.iter().for_each(|mark| flip_a_byte_of(mark, &wal(node)));
    }
    flip_a_byte_of(newer, &wal(1));
    for node in 0..3 {
        cluster.launch(node);
    }
    cluster.until_serving().await;
    for node in 0..3 {
        cluster.until_caught_up(node).await;
    }
    for node in 0..2 {
        assert!(cluster.log_of(node).contains("has lost what is in these entries"), "it met the damage");
    }
    assert_eq!(cluster.export().await, acknowledged);
    let client = cluster.client(Duration::from_secs(30)).await;
    for counter in &counters {
        client.execute(count_to(&counter.cid, 21), Some(counter.partition)).await.expect("it serves");
    }
    cluster.command(&["verify"]).await.success();
    // All entries are repaired, and no replica had to be replaced.
    (0..3).for_each(|node| assert_eq!(replaced(&cluster, node), 0));
    let status = cluster.status().await.expect("a serving cluster");
    assert!(status.nodes.iter().flat_map(rows).all(|(_, row)| row.fault.is_empty()), "{status:?}");
    cluster.check_digests().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn tables_of_one_node_and_the_log_of_another_heal_while_clients_write() {
    let mut cluster = start_keeping(3, 4).await;
    let client = cluster.client(Duration::from_secs(30)).await;
    let imported = cluster.import_graph().await;
    client.execute(counter_named(MARK), None).await.expect("a serving cluster");
    let load = Load::start(&cluster, 4, 2).await;
    load.until_more(None, 50).await;
    // A node that stops writes its rows to a table.
    assert_eq!(cluster.terminate(0).await, 0);
    load.until_more(None, 20).await;
    cluster.kill(1);
    flip_bytes_of_the_largest(&cluster.nodes[0].data_dir.join("tables"), 2..4);
    flip_a_byte_of(MARK, &cluster.nodes[1].data_dir.join("wal"));
    (0..2).for_each(|node| cluster.launch(node));
    load.until_more(None, 20).await;
    eventually("a replaced replica", WAIT_TIMEOUT, async || {
        // A read detects the damage.
        run(&["export", "--endpoints", &cluster.nodes[0].address]).await;
        (replaced(&cluster, 0) > 0).then_some(()).ok_or("none".to_owned())
    })
    .await;
    load.until_more(None, 20).await;
    let ledgers = load.stop().await;
    for node in 0..3 {
        cluster.until_caught_up(node).await;
    }
    assert!(cluster.log_of(1).contains("has lost what is in these entries"), "it met the damage");
    cluster.check_all(&ledgers).await;
    assert!(imported.is_subset(&cluster.export().await));
    cluster.finish();
}

/// The node meets some of the damage when it starts. Only a reader meets the rest, and nothing is written to those partitions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_meets_a_damaged_table_while_it_starts_goes_on_and_heals() {
    let mut cluster = start_keeping(3, 4).await;
    let imported = cluster.import_graph().await;
    cluster.until_caught_up(0).await;
    assert_eq!(cluster.terminate(0).await, 0);
    flip_bytes_of_the_largest(&cluster.nodes[0].data_dir.join("tables"), 1..6);
    cluster.launch(0);
    cluster.until_serving().await;
    eventually("a replaced replica", WAIT_TIMEOUT, async || {
        // A read detects the remaining damage.
        run(&["export", "--endpoints", &cluster.nodes[0].address]).await;
        (replaced(&cluster, 0) > 1).then_some(()).ok_or("too few".to_owned())
    })
    .await;
    cluster.until_caught_up(0).await;
    assert!(imported.is_subset(&cluster.export().await));
    cluster.finish();
}

/// While the only node with an intact copy is down, the partition waits, and both other nodes report the lost entry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_partition_waits_for_the_only_node_with_an_intact_entry() {
    let mut cluster = start_keeping(3, 4).await;
    let counter = mark_on_all(&cluster).await;
    for node in 0..3 {
        cluster.kill(node);
    }
    for node in 0..2 {
        flip_a_byte_of(MARK, &cluster.nodes[node].data_dir.join("wal"));
        cluster.launch(node);
    }
    for node in 0..2 {
        let lacks = "its log has lost what is in these entries, and asks the other members for it: ";
        eventually("what is missing", WAIT_TIMEOUT, async || {
            let status = cluster.status_of(node).await?;
            let own = status.nodes.iter().find(|row| row.id == cluster.nodes[node].id).ok_or("no member")?;
            let row = rows(own).find(|(group, _)| *group == Some(counter.partition.0)).ok_or("no replica")?.1;
            let (_, entries) = row.fault.split_once(lacks).ok_or_else(|| format!("{row:?}"))?;
            assert!(
                entries.starts_with(&format!("{} (", counter.index)) && entries.contains("recover"),
                "{entries}"
            );
            Ok(())
        })
        .await;
    }
    cluster.launch(2);
    for node in 0..3 {
        cluster.until_caught_up(node).await;
    }
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

/// A lost entry is not needed if a running node has its effect in its tables.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_snapshot_replaces_an_entry_that_two_logs_have_lost() {
    let mut cluster = start_keeping(3, 4).await;
    let counter = mark_on_all(&cluster).await;
    // Only the first node will campaign, so its log must not be the shorter one.
    cluster.kill(1);
    let client = cluster.client(Duration::from_secs(30)).await;
    client.execute(count_to(&counter.cid, 21), Some(counter.partition)).await.expect("two of three serve");
    let acknowledged = cluster.export().await;
    cluster.kill(2);
    // A node that stops writes its rows to a table.
    assert_eq!(cluster.terminate(0).await, 0);
    for node in 0..2 {
        flip_a_byte_of(MARK, &cluster.nodes[node].data_dir.join("wal"));
        cluster.launch(node);
    }
    for node in 0..2 {
        cluster.until_caught_up(node).await;
    }
    assert!(cluster.log_of(1).contains("has lost what is in these entries"), "it met the damage");
    assert_eq!(cluster.export().await, acknowledged);
    cluster.launch(2);
    cluster.until_caught_up(2).await;
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

/// A cluster whose nodes have what is written from now on only in their logs and in memory.
pub(crate) async fn start_keeping(nodes: usize, partitions: u32) -> Cluster {
    let mut cluster = Cluster::prepare(nodes, partitions);
    (0..nodes).for_each(|node| cluster.launch_with_settings(node, KEEPING));
    cluster.until_serving().await;
    // A node makes a new feature level durable, and with it all that its partitions have applied.
    cluster.until_serving().await;
    cluster
}

/// Writes the marked entry and some later ones, and waits until all three nodes have them.
async fn mark_on_all(cluster: &Cluster) -> Receipt {
    let client = cluster.client(Duration::from_secs(30)).await;
    let counter = client.execute(counter_named(MARK), None).await.expect("a serving cluster");
    for seq in 1..=20 {
        let next = count_to(&counter.cid, seq);
        client.execute(next, Some(counter.partition)).await.expect("a serving cluster");
    }
    for node in 0..3 {
        cluster.until_caught_up(node).await;
    }
    counter
}

/// Waits until a node reports exactly these replicas as faulted. Returns the reasons why they are not replaced yet.
async fn until_faulted(cluster: &Cluster, node: usize, expected: &[Option<u32>]) -> Vec<String> {
    let id = &cluster.nodes[node].id;
    eventually(&format!("damaged replicas of {id}"), WAIT_TIMEOUT, async || {
        let status = cluster.status_of(node).await?;
        let own = status.nodes.iter().find(|node| node.id == *id).ok_or("it is no member")?;
        let faulted: Vec<_> = rows(own).filter(|(_, row)| !row.fault.is_empty()).collect();
        let groups: Vec<_> = faulted.iter().map(|(group, _)| *group).collect();
        let first_waits = faulted.first().is_some_and(|(_, row)| row.fault.contains(WAITS));
        if groups != expected || !first_waits {
            return Err(format!("{faulted:?}"));
        }
        assert!(faulted.iter().all(|(_, row)| row.role == "faulted"), "{faulted:?}");
        Ok(faulted.into_iter().map(|(_, row)| row.fault.clone()).collect())
    })
    .await
}

/// How many of a node's replicas were replaced since it was started.
fn replaced(cluster: &Cluster, node: usize) -> u32 {
    let (_, text) = scrape(&cluster.nodes[node].address);
    series(&text)["kotoba_partition_replaced_total"] as u32
}

/// The node forwards reads and writes of the damaged partition to the others, until it can serve them.
async fn asked_itself_it_answers(cluster: &Cluster, victim: usize, cid: &str, partition: u32) {
    let mut service = service(&cluster.nodes[victim].address);
    for seq in 21..=40 {
        let write = v1::ClientRequest {
            client_id: "of the damaged node".into(),
            request_id: seq,
            operation: Some(count_to(cid, seq)),
            partition: Some(partition),
            ..Default::default()
        };
        let written = timeout(AT_ONCE, service.execute_operation(write)).await.expect("an answer at once");
        let written = written.expect("an answer").into_inner();
        assert!(written.success, "{written:?}");
        let read = v1::GetEntityRequest { cid: cid.into(), options: None, id: 0 };
        let read = timeout(AT_ONCE, service.get_entity(read)).await.expect("an answer at once");
        let entity = read.expect("an answer").into_inner().entity.expect("it was acknowledged");
        assert_eq!(seq_of(&entity.properties), Some(seq), "a strong read shows what was acknowledged");
    }
}

/// Flips one bit in the middle of each occurrence of this text in the log's files.
pub(crate) fn flip_a_byte_of(text: &str, wal: &Path) {
    let mut flipped = 0;
    for file in fs::read_dir(wal).expect("the log's directory") {
        let path = file.expect("a file of the log").path();
        let mut bytes = fs::read(&path).expect("a file of ours");
        let found: Vec<_> =
            bytes.windows(text.len()).enumerate().filter(|(_, window)| *window == text.as_bytes()).collect();
        let places: Vec<usize> = found.into_iter().map(|(at, _)| at).collect();
        for at in &places {
            bytes[at + text.len() / 2] ^= 1;
        }
        flipped += places.len();
        if !places.is_empty() {
            fs::write(&path, bytes).expect("a file of ours");
        }
    }
    assert!(flipped > 0, "the entry is in the log");
}

fn largest_file(directory: &Path) -> PathBuf {
    let files =
        fs::read_dir(directory).expect("a directory of ours").map(|file| file.expect("a file").path());
    files.max_by_key(|path| fs::metadata(path).expect("a file").len()).expect("there is a file")
}

/// Flips bits all over these eighths of a directory's largest file. It also cuts off the file's last byte, so its parity is of no use.
fn flip_bytes_of_the_largest(directory: &Path, eighths: std::ops::Range<usize>) {
    let largest = largest_file(directory);
    let mut bytes = fs::read(&largest).expect("a file of ours");
    bytes.pop();
    (bytes.len() / 8 * eighths.start..bytes.len() / 8 * eighths.end)
        .step_by(500)
        .for_each(|at| bytes[at] ^= 1);
    fs::write(largest, bytes).expect("a file of ours");
}

/// Deletes the log's newest segment.
fn remove_newest_segment(wal: &Path) {
    let files = fs::read_dir(wal).expect("the log's directory").map(|file| file.expect("a file").path());
    let newest = files.filter(|path| path.extension().is_some_and(|extension| extension == "wal")).max();
    fs::remove_file(newest.expect("a log has a segment")).expect("a file of ours");
}

/// Removes everything that a stopped node's store holds of a partition.
pub(crate) fn remove_state(directory: &Path, partition: u32) {
    let store = TablesStore::open(directory, &TablesOptions::default()).expect("a store of ours");
    store.drop_group(GroupId(partition + 1)).expect("a store of ours");
    store.persist().expect("a store of ours");
}
