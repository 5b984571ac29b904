//! A backup is taken while clients write and a node dies, and is restored as a new cluster.

use std::{
    fs,
    path::{Path, PathBuf},
};

use kotoba_db_cluster::client::ReadFrom;

use crate::{
    command::{Finished, run},
    harness::{Cluster, Group, WAIT_TIMEOUT, eventually},
    load::{Load, count_to, counter_named, seq_of},
};

const PARTITIONS: u32 = 8;

fn text(path: &Path) -> &str {
    path.to_str().expect("a path of ours")
}

/// Makes a node's data directory from a backup.
pub(crate) async fn restore(backup: &Path, cluster: &Cluster, node: usize) -> Finished {
    let node = &cluster.nodes[node];
    let line = ["restore", text(backup), "--node-id", &node.id, "--address", &node.address];
    run(&[&line[..], &["--data-dir", text(&node.data_dir)]].concat()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_continues_from_the_backup() {
    let mut cluster = Cluster::start(PARTITIONS).await;
    let graph = cluster.import_graph().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    let kept = client.execute(counter_named("kept"), None).await.expect("a serving cluster");
    let named = client.session(Some("a client that repeats itself".to_owned())).expect("a name");
    let update = count_to(&kept.cid.to_string(), 7);
    let first = named.execute_as(5, update.clone(), None).await.expect("an update");

    let load = Load::start(&cluster, 4, 4).await;
    load.until_more(None, 200).await;
    let before = load.reached();
    let leader = cluster.leader_of(Group::Partition(3)).await;
    cluster.kill(leader);
    let directory = cluster.path("backup");
    // An empty directory may be a mount point; a shell likes to end its name with a slash.
    fs::create_dir(&directory).expect("a directory of ours");
    cluster.command(&["backup", &format!("{}/", text(&directory))]).await.success();
    let again = cluster.command(&["backup", text(&directory)]).await;
    again.refused(2, "KDB-0002");
    load.stop().await;
    for node in cluster.running() {
        cluster.kill(node);
    }

    // The same names and addresses, other data directories.
    for node in &mut cluster.nodes {
        node.data_dir.set_extension("restored");
    }
    damage_is_noticed(&directory, &cluster).await;
    restore(&directory, &cluster, 0).await.success();
    restore(&directory, &cluster, 0).await.refused(2, "KDB-0002");
    for node in 0..3 {
        cluster.launch(node);
    }
    cluster.until_serving().await;
    let exported = cluster.export().await;
    assert!(graph.is_subset(&exported), "{} lines, {} exported", graph.len(), exported.len());
    cluster.check_reached(before).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    let named = client.session(Some("a client that repeats itself".to_owned())).expect("a name");
    let repeated = named.execute_as(5, update, None).await.expect("the same answer");
    assert_eq!(repeated, first, "an outcome is remembered across a restore");

    // The others joined, and receive everything.
    cluster.until_copied(PARTITIONS).await;
    cluster.check_digests().await;
    cluster.kill(0);
    let without_first = cluster.client(WAIT_TIMEOUT).await;
    without_first.execute(counter_named("later"), None).await.expect("two of three are enough");
    cluster.finish();
}

impl Cluster {
    /// Asserts that every counter has reached at least this value.
    pub(crate) async fn check_reached(&self, counters: Vec<(String, u64)>) {
        let client = self.client(WAIT_TIMEOUT).await;
        for (cid, acknowledged) in counters {
            let counter = client.entity(&cid, ReadFrom::default()).await.expect("an answer");
            let found = seq_of(&counter.expect("the counter").properties).expect("its number");
            assert!(found >= acknowledged, "{cid}: {found} of {acknowledged}");
        }
    }

    /// Waits until each of three nodes has a copy of every partition.
    pub(crate) async fn until_copied(&self, partitions: u32) {
        eventually("copies on all nodes", WAIT_TIMEOUT, async || {
            let nodes = self.status().await?.nodes;
            let copies: Vec<_> = nodes.iter().map(|node| node.partitions.len()).collect();
            if copies == [partitions as usize; 3] { Ok(()) } else { Err(format!("{copies:?}")) }
        })
        .await;
    }
}

/// A backup with a missing, damaged or foreign part is refused.
async fn damage_is_noticed(backup: &Path, cluster: &Cluster) {
    let partition = |number: u32| backup.join(format!("partition-{number:05}.snapshot"));
    let manifest = backup.join("backup.json");
    let refuse = async |path: PathBuf, bytes: Option<&[u8]>| {
        let sound = fs::read(&path).expect("a file of the backup");
        match bytes {
            Some(bytes) => fs::write(&path, bytes).expect("a file of ours"),
            None => fs::remove_file(&path).expect("a file of ours"),
        }
        let refused = restore(backup, cluster, 0).await;
        refused.refused(1, "KDB-0043");
        assert!(refused.stderr.contains(text(&path)), "{}", refused.stderr);
        assert!(!cluster.nodes[0].data_dir.join("identity.json").exists(), "nothing was begun");
        fs::write(&path, sound).expect("a file of ours");
    };
    let mut flipped = fs::read(partition(5)).expect("a file of the backup");
    let middle = flipped.len() / 2;
    flipped[middle] ^= 1;
    refuse(partition(5), Some(&flipped)).await;
    refuse(partition(5), Some(&fs::read(partition(4)).expect("a file of the backup"))).await;
    refuse(partition(7), None).await;
    refuse(manifest.clone(), None).await;
    refuse(manifest, Some(b"{}")).await;
}
