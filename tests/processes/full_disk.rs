//! Full disks: a node refuses to start on one, and full members keep serving everything but new data.

use crate::{
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    history::{integer, rows, start, until_ok},
};

/// A reserve larger than any disk, so the node has no room.
const NO_ROOM: &str = "1125899906842624";

fn reserve(bytes: &str) -> String {
    format!("[log]\ndisk_reserve_bytes = {bytes}\ndisk_full_poll_interval = \"50ms\"\n")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_not_begin_on_a_full_disk() {
    let mut cluster = Cluster::prepare(1, 4);
    cluster.launch_with_settings(0, &reserve(NO_ROOM));
    assert_eq!(cluster.ended(0).await, 3);
    assert!(cluster.log_of(0).contains("error[KDB-0025]"), "{}", cluster.log_of(0));
    cluster.launch_with_settings(0, &reserve("0"));
    cluster.until_serving().await;
    cluster.finish();
}

/// Settings with a reserve of which only half is left.
pub(crate) fn half_of_the_reserve(cluster: &Cluster) -> String {
    let disk = rustix::fs::statvfs(cluster.path("")).unwrap();
    reserve(&(2 * disk.f_bavail * disk.f_frsize).to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn members_at_their_reserves_serve_reads_backups_retention_and_a_new_node() {
    let (mut cluster, client) = start(2).await;
    rows(&client, "UNWIND range(1, 20) AS i CREATE (:Doc {i: i})").await;
    let settings = half_of_the_reserve(&cluster);
    for node in 0..3 {
        assert_eq!(cluster.terminate(node).await, 0);
        cluster.launch_with_settings(node, &settings);
    }
    until_ok(&client, "MATCH (d:Doc) RETURN count(d)").await;
    for line in [["query", "CREATE (:Doc)"], ["node", "create"]] {
        eventually("refusal", WAIT_TIMEOUT, async || match cluster.command(&line).await {
            refused if refused.stderr.contains("KDB-0025") && refused.stderr.contains("n1, n2, n3") => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    }
    assert_eq!(integer(&client, "MATCH (d:Doc) RETURN count(d.i)").await, 20);
    cluster.command(&["backup", cluster.path("backup").to_str().unwrap()]).await.success();
    cluster.command(&["retention", "1h"]).await.success();
    cluster.join("n4").await;
    cluster.finish();
}
