//! A lagging follower catches up from the log while that is smaller than the partition. Beyond that the log stays bounded: the follower
//! gets a snapshot when it returns, and writes are throttled meanwhile.

use std::{fs, time::Duration};

use kotoba_db_cluster::client::{Client, v1};
use tokio::task::JoinSet;

use crate::{
    harness::Cluster,
    metrics::{scrape, series},
    texts::{self, TEXT_BYTES},
};

const MIB: u64 = 1 << 20;
const SETTINGS: &str =
    "[log]\nsegment_bytes = 4194304\ndisk_budget_bytes = 16777216\n[store]\npersist_interval = \"1s\"\n";
/// The same, and a snapshot takes longer than the writers need to fill the log.
const SLOWLY: &str = "[network]\nsnapshot_bytes_per_second = 1048576\n";
/// The state is 48 MiB.
const TEXTS: u64 = 96;
/// The bytes written while one of three nodes is down, and the log's bound: the state and the overshoot. The log keeps growing while the store is flushed.
const GONE: (u64, u64) = (128 * MIB, 96 * MIB);
/// The same during a snapshot transfer: the bound is three budgets higher.
const SENT_THE_STATE: (u64, u64) = (192 * MIB, 144 * MIB);
/// Rounds of ever slower writes within which a log must shrink: the store may be slower than the writers, and old segments are deleted only
/// when a new one begins.
const ROUNDS_BEYOND: u64 = 6;
/// Concurrent writes.
const WRITERS: u64 = 8;

impl Cluster {
    fn log_bytes(&self, node: usize) -> u64 {
        let files = fs::read_dir(self.nodes[node].data_dir.join("wal")).expect("a node has a log");
        files
            .map(|file| file.expect("a readable entry").metadata().map_or(0, |metadata| metadata.len()))
            .sum()
    }

    /// Writes so many bytes to the log without changing the state, by updating a deleted node, which is refused at apply time. The logs of
    /// the first two nodes must return to their bound.
    async fn fill_log(&self, client: &Client, deleted: &str, (bytes, log_max): (u64, u64)) {
        let (mut written, mut beyond) = (0, 0);
        while written < bytes || beyond > 0 {
            let mut updates = JoinSet::new();
            for writer in 0..WRITERS {
                let (client, update) = (client.clone(), texts::update(deleted, writer));
                updates.spawn(async move { client.execute(update, None).await });
            }
            while let Some(outcome) = updates.join_next().await {
                outcome.expect("nobody panics").expect_err("the node is deleted");
            }
            written += WRITERS * TEXT_BYTES as u64;
            let log = self.log_bytes(0).max(self.log_bytes(1));
            beyond = if log > log_max { beyond + 1 } else { 0 };
            assert!(
                beyond <= ROUNDS_BEYOND,
                "{} MiB of log after {} MiB of writes",
                log / MIB,
                written / MIB
            );
            tokio::time::sleep(Duration::from_secs(beyond)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn followers_keep_no_log_beyond_the_size_of_the_state() {
    let mut cluster = Cluster::prepare(3, 1);
    let slowly = format!("{SETTINGS}{SLOWLY}");
    (0..3).for_each(|node| cluster.launch_with_settings(node, &slowly));
    cluster.until_serving().await;
    let client = cluster.client(Duration::from_secs(30)).await;
    let deleted = client.execute(texts::create(TEXTS), None).await.expect("a serving cluster").cid;
    let delete = v1::DeleteNode { cid: deleted.clone() };
    let delete = v1::Operation { kind: Some(v1::operation::Kind::DeleteNode(delete)) };
    client.execute(delete, None).await.expect("it exists");

    cluster.kill(2);
    for nth in 0..TEXTS {
        client.execute(texts::create(nth), None).await.expect("two of three nodes live");
    }
    cluster.fill_log(&client, &deleted, GONE).await;
    cluster.launch_with_settings(2, &slowly);
    cluster.fill_log(&client, &deleted, SENT_THE_STATE).await;
    assert!(
        (0..2).any(|node| cluster.log_of(node).contains("writes are slowed down")),
        "it had the state too soon for this test"
    );

    cluster.until_caught_up(2).await;
    let (_, metrics) = scrape(&cluster.nodes[2].address);
    assert_eq!(series(&metrics)["kotoba_snapshot_installed_total"], 1.0);
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lacks_less_than_the_state_gets_no_snapshot_from_a_new_leader() {
    let mut cluster = Cluster::prepare(3, 1);
    // The store flushes often, so the log could be purged.
    let settings = "[log]\nsegment_bytes = 4194304\ndisk_budget_bytes = 16777216\n[store]\npersist_interval = \"100ms\"\n";
    (0..3).for_each(|node| cluster.launch_with_settings(node, settings));
    cluster.until_serving().await;
    let client = cluster.client(Duration::from_secs(30)).await;
    let leader = cluster.leader_of(crate::harness::Group::Partition(0)).await;
    let away = (leader + 1) % 3;
    for nth in 0..116 {
        if nth == 70 {
            cluster.until_caught_up(away).await;
            assert_eq!(cluster.terminate(away).await, 0);
        }
        client.execute(texts::create(nth), None).await.expect("two of three nodes live");
    }
    // A node that starts compacts its log as a follower.
    assert_eq!(cluster.terminate(leader).await, 0);
    cluster.launch_with_settings(leader, settings);
    cluster.until_serving().await;
    cluster.launch_with_settings(away, settings);
    cluster.until_caught_up(away).await;
    let (_, metrics) = scrape(&cluster.nodes[away].address);
    assert_eq!(series(&metrics)["kotoba_snapshot_installed_total"], 0.0);
    cluster.finish();
}
