//! A rolling upgrade while clients write.
//!
//! `KOTOBA_OLD_PROGRAM` names the older program. Without it this version stands in, held at the previous release's feature
//! level, where it speaks the same protocol. The test itself checks the format in `identity.json`, as that release does at start-up.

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
const PREVIOUS_LEVEL: u32 = 10;
const HIGHEST_LEVEL: u32 = 11;
/// Writes that show that the load goes on.
const SOME: u64 = 20;

impl Cluster {
    /// Starts a node with the older version, on an empty directory if that version cannot open the current one.
    fn launch_old(&mut self, node: usize) {
        if self.format(node) > Some(PREVIOUS_LEVEL.into()) {
            self.wipe(node);
        }
        let mut line = self.command_line(node);
        let old = env::var_os("KOTOBA_OLD_PROGRAM").map(PathBuf::from).unwrap_or_else(|| {
            line.push(format!("--max-feature-level={PREVIOUS_LEVEL}"));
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
            levels.push(status.feature_level);
            let of_groups = |node: &v1::NodeStatus| rows(node).map(|(_, row)| row.feature_level).collect();
            levels.extend(status.nodes.iter().flat_map::<Vec<u32>, _>(of_groups));
        }
        levels.sort_unstable();
        levels.dedup();
        Ok(levels)
    }

    /// Waits until all nodes and replicas have the highest level.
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
    assert_eq!(cluster.levels().await, Ok(vec![PREVIOUS_LEVEL]));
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
    let refusal = begin_backup(&cluster, 0, PREVIOUS_LEVEL).await.expect_err("the previous release's client");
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
async fn a_new_cluster_has_the_highest_level_that_all_founders_support() {
    for level in [PREVIOUS_LEVEL, HIGHEST_LEVEL] {
        let mut cluster = Cluster::prepare(3, 1);
        cluster.launch_with_settings(0, &format!("max_feature_level = {level}"));
        (1..3).for_each(|node| cluster.launch(node));
        cluster.until_serving().await;
        assert_eq!(cluster.status_of(1).await.unwrap().feature_level, level);
        assert_eq!(
            cluster.log_of(1).contains("every member supports feature level"),
            level == PREVIOUS_LEVEL
        );
        cluster.kill(0);
        cluster.command(&["query", "CREATE ()"]).await.success();
        cluster.finish();
    }
    let cluster = Cluster::prepare(1, 1);
    let line = [cluster.command_line(0), vec!["--max-feature-level=9".to_owned()]].concat();
    let refused = run(&Vec::from_iter(line.iter().map(String::as_str))).await;
    assert!(refused.stderr.contains("serves no cluster below level 10"), "{refused:?}");
    assert!(!cluster.nodes[0].data_dir.exists());
}
