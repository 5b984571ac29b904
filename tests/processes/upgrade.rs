//! A rolling upgrade while clients write.
//!
//! `KOTOBA_OLD_PROGRAM` names the older program. Without it this version stands in, held at the first feature level, where it speaks the
//! same protocol. The test itself checks the format in `identity.json`, as the first release does at start-up.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use kotoba_db_cluster::client::v1;
use kotoba_db_cluster_proto::v1::transaction_service_client::TransactionServiceClient;

use crate::{
    command::run,
    harness::{Cluster, WAIT_TIMEOUT, channel, eventually, rows},
    load::Load,
    program,
};

const PARTITIONS: u32 = 8;
const HIGHEST_LEVEL: u32 = 11;
/// Writes that show that the load goes on.
const SOME: u64 = 20;

impl Cluster {
    /// Starts a node with the older version, on an empty directory if that version cannot open the current one.
    fn launch_old(&mut self, node: usize) {
        if self.format(node) > Some(1) {
            self.wipe(node);
        }
        let mut line = self.command_line(node);
        let old = env::var_os("KOTOBA_OLD_PROGRAM").map(PathBuf::from).unwrap_or_else(|| {
            line.push("--max-feature-level=1".to_owned());
            program()
        });
        self.launch_by(node, Command::new(old), &line);
    }

    /// The format of a node's data directory; `None` where there is none yet.
    fn format(&self, node: usize) -> Option<u64> {
        format_of(&self.nodes[node].data_dir.join("identity.json"))
    }

    /// Restarts a node, checks that the others continue meanwhile, and waits until it has rejoined.
    async fn restart(&mut self, node: usize, load: &Load, launch: fn(&mut Self, usize)) {
        assert_eq!(self.terminate(node).await, 0);
        load.until_more(None, SOME).await;
        launch(self, node);
        self.until_caught_up(node).await;
        load.until_more(None, SOME).await;
    }

    /// The feature levels that the running nodes report for the cluster and its partitions.
    pub(crate) async fn levels(&self) -> Result<Vec<u32>, String> {
        let mut levels = Vec::new();
        for node in self.running() {
            let status = self.status_of(node).await?;
            levels.push(status.feature_level.max(1));
            let of_groups =
                |node: &v1::NodeStatus| rows(node).map(|(_, row)| row.feature_level.max(1)).collect();
            levels.extend(status.nodes.iter().flat_map::<Vec<u32>, _>(of_groups));
        }
        levels.sort_unstable();
        levels.dedup();
        Ok(levels)
    }

    /// Waits until all nodes and replicas have the highest level, which a new cluster gets only after it has begun to serve.
    pub(crate) async fn until_raised(&self) {
        eventually("raised feature level", WAIT_TIMEOUT, async || match self.levels().await? {
            levels if levels == [HIGHEST_LEVEL] => Ok(()),
            levels => Err(format!("there are {levels:?}")),
        })
        .await;
    }
}

/// The format version of a file, which is all that an older release has to understand.
fn format_of(file: &Path) -> Option<u64> {
    let json: serde_json::Value = serde_json::from_slice(&fs::read(file).ok()?).expect("a JSON text");
    json["format"].as_u64()
}

/// Returns the timestamp of a backup that a client of this feature level begins at a node.
async fn begin_backup(cluster: &Cluster, node: usize, level: u32) -> Result<u64, String> {
    let mut request = tonic::Request::new(v1::BeginBackupRequest {});
    request.metadata_mut().insert("kdb-backup-level", level.into());
    let begun =
        TransactionServiceClient::new(channel(&cluster.nodes[node].address)).begin_backup(request).await;
    begun.map(|begun| begun.into_inner().number).map_err(|status| status.to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_upgraded_node_by_node_under_load() {
    let mut cluster = Cluster::prepare(3, PARTITIONS);
    (0..3).for_each(|node| cluster.launch_old(node));
    cluster.until_serving().await;
    let load = Load::start(&cluster, 4, 2).await;

    cluster.restart(0, &load, Cluster::launch).await;
    cluster.restart(1, &load, Cluster::launch).await;
    // Any node may be downgraded until the last one is upgraded.
    cluster.restart(1, &load, Cluster::launch_old).await;
    cluster.restart(1, &load, Cluster::launch).await;
    assert_eq!(cluster.levels().await, Ok(vec![1]));
    cluster.check_digests().await;

    cluster.restart(2, &load, Cluster::launch).await;
    cluster.until_raised().await;
    load.until_more(None, SOME).await;
    for node in 0..3 {
        assert_eq!(
            cluster.format(node),
            Some(HIGHEST_LEVEL.into()),
            "the older version must not open this directory"
        );
    }

    let text = |path: &Path| path.to_str().expect("a path of ours").to_owned();
    let [backup, restored] = ["backup", "restored"].map(|name| cluster.path(name));
    let refusal = begin_backup(&cluster, 0, 10).await.expect_err("the previous release's client");
    assert!(refusal.contains("feature level 11"), "{refusal}");
    // An assigned id needs the newest backup format.
    cluster.command(&["node", "create", "name=Ann"]).await.success();
    cluster.command(&["backup", &text(&backup)]).await.success();
    let into = ["--node-id=r", "--address=127.0.0.1:1", &format!("--data-dir={}", text(&restored))];
    run(&[&["restore", &text(&backup)], &into[..]].concat()).await.success();
    let files = [backup.join("backup.json"), restored.join("identity.json")];
    assert_eq!(files.map(|file| format_of(&file)), [5, HIGHEST_LEVEL.into()].map(Some));

    // A node that joins now must support the level.
    let late = cluster.add_node("late");
    cluster.launch_old(late);
    eventually("refusal", WAIT_TIMEOUT, async || {
        let log = cluster.log_of(late);
        if log.contains("KDB-0030") { Ok(()) } else { Err(log) }
    })
    .await;
    cluster.kill(late);
    cluster.take_node(late);

    let ledgers = load.stop().await;
    cluster.check_all(&ledgers).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_alone_keeps_its_level_and_vouches_for_no_lower_one() {
    let mut cluster = Cluster::prepare(3, 1);
    let mut held = cluster.command_line(0);
    held.push("--max-feature-level=1".to_owned());
    cluster.launch_with(0, &held);
    (1..3).for_each(|node| cluster.launch(node));
    cluster.until_serving().await;

    // The others may have raised the level meanwhile, and a backup without a timestamp would hold partial transactions.
    [0, 1].into_iter().for_each(|node| cluster.kill(node));
    let refusal = begin_backup(&cluster, 2, HIGHEST_LEVEL).await.expect_err("it cannot know");
    assert!(refusal.contains("whether the cluster has transactions"), "{refusal}");
    cluster.kill(2);
    cluster.launch_with(0, &held);
    assert_eq!(
        eventually("answer", WAIT_TIMEOUT, async || begin_backup(&cluster, 0, HIGHEST_LEVEL).await).await,
        0
    );

    cluster.kill(0);
    (0..3).for_each(|node| cluster.launch(node));
    cluster.until_raised().await;
    (0..3).for_each(|node| cluster.kill(node));
    cluster.launch(0);
    let level = eventually("start", WAIT_TIMEOUT, async || match cluster.status_of(0).await?.feature_level {
        0 => Err("it has not read its state yet".to_owned()),
        level => Ok(level),
    });
    assert_eq!(level.await, HIGHEST_LEVEL);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_runs_statements_without_a_node_as_soon_as_it_serves() {
    let mut cluster = Cluster::prepare(3, 1);
    (0..3).for_each(|node| cluster.launch(node));
    let first = eventually("serving cluster", WAIT_TIMEOUT, async || {
        cluster.status_of(1).await.and_then(|status| status.serving.then_some(status).ok_or_else(String::new))
    })
    .await;
    assert_eq!(first.feature_level, HIGHEST_LEVEL);
    cluster.kill(0);
    cluster.command(&["query", "CREATE ()"]).await.success();
    cluster.finish();
}
