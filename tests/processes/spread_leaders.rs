//! Leadership returns to the preferred replicas once the cluster has been quiet for a while, or follows the workload.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use crate::{
    bolt::Driver,
    exclusive::draining::bolt_address,
    harness::{Cluster, Group, eventually, leader_in},
};

const PARTITIONS: u32 = 6;
/// The cluster must be quiet for fifty election timeouts.
const SETTINGS: &str = "[raft]\nelection_timeout = \"300ms\"\n";
const STABLE: Duration = Duration::from_secs(15);
/// Far more than that takes, even if a busy machine causes elections.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

type Leaders = BTreeMap<u32, String>;

impl Cluster {
    /// Each partition's preferred leader: its first replica.
    async fn rightful_leaders(&self) -> Leaders {
        let client = self.client(WAIT_TIMEOUT).await;
        let map = client.refresh().await.expect("a cluster that serves");
        map.partitions
            .into_iter()
            .map(|partition| (partition.partition, partition.nodes[0].clone()))
            .collect()
    }

    async fn until_leaders(&self, what: &str, fit: impl Fn(&Leaders) -> bool) {
        eventually(what, WAIT_TIMEOUT, async || {
            let status = self.status().await?;
            let leader = |partition| Some((partition, leader_in(&status, Group::Partition(partition))?));
            let leaders: Leaders = (0..PARTITIONS).filter_map(leader).collect();
            if fit(&leaders) { Ok(()) } else { Err(format!("{leaders:?}")) }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_restarted_node_regains_its_preferred_leaderships() {
    let mut cluster = Cluster::prepare(3, PARTITIONS);
    for node in 0..3 {
        cluster.launch_with_settings(node, SETTINGS);
    }
    cluster.until_serving().await;
    let rightful = cluster.rightful_leaders().await;
    let first = rightful[&0].clone();
    let node = cluster.nodes.iter().position(|node| node.id == first).expect("one of the three");
    cluster.until_leaders("leader as the map wants it", |leaders| *leaders == rightful).await;
    cluster.kill(node);
    let others_lead =
        |leaders: &Leaders| leaders.len() == rightful.len() && !leaders.values().any(|by| *by == first);
    cluster.until_leaders("leader in its place", others_lead).await;
    cluster.launch_with_settings(node, SETTINGS);
    cluster.until_leaders("leader as before", |leaders| *leaders == rightful).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_election_delay_leads_nothing_while_others_can() {
    let mut cluster = Cluster::prepare(3, PARTITIONS);
    for node in 0..3 {
        let election_delay = if node == 0 { "election_delay = \"300ms\"\n" } else { "" };
        cluster.launch_with_settings(node, &format!("{SETTINGS}{election_delay}"));
    }
    cluster.until_serving().await;
    let rightful = cluster.rightful_leaders().await;
    let hesitant = cluster.nodes[0].id.clone();
    assert!(rightful.values().any(|by| *by == hesitant), "the map would have it lead some");
    let by_others =
        |leaders: &Leaders| leaders.len() == rightful.len() && !leaders.values().any(|by| *by == hesitant);
    cluster.until_leaders("leader without an election delay", by_others).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn the_leaders_of_one_partition_move_to_the_busy_coordinator_and_stay_through_a_pause() {
    let mut cluster = Cluster::prepare(3, 1);
    for node in 0..3 {
        cluster.launch_with_settings(node, SETTINGS);
    }
    cluster.until_serving().await;
    let preferred = cluster.leader_of(Group::Meta).await;
    let busy = (preferred + 1) % 3;
    let mut driver = Driver::log_on(&bolt_address(&cluster, busy).await, "", "").expect("there are no users");
    let leaders =
        async || [cluster.leader_of(Group::Meta).await, cluster.leader_of(Group::Partition(0)).await];
    let (began, mut commits) = (Instant::now(), 0);
    // The new leader needs a window of its own, a third of the stable time.
    let mut has_led_since = None;
    while has_led_since.is_none_or(|since: Instant| since.elapsed() < STABLE / 2) {
        assert!(began.elapsed() < WAIT_TIMEOUT, "{:?} lead after {commits} commits", leaders().await);
        (0..50).for_each(|_| _ = driver.run("CREATE (:Order)", &[]).expect("a transfer fails no commit"));
        commits += 50;
        has_led_since = (leaders().await == [busy; 2]).then(|| has_led_since.unwrap_or_else(Instant::now));
    }
    tokio::time::sleep(STABLE).await;
    assert_eq!(leaders().await, [busy; 2]);
    let count = driver.run("MATCH (o:Order) RETURN '<' + toString(count(o)) + '>'", &[]).unwrap();
    assert!(count.contains(&format!("<{commits}>")), "{count}");
    cluster.finish();
}
