//! What the `backup` of each release gets, requested as that release does. From feature level 11 on
//! only the current formats hold the data. `tests/operations/released_backups.py` runs the real programs.

use std::io::Cursor;

use kotoba_db_cluster::{
    client::v1,
    graph::{level_of, snapshot},
    placement::PartitionId,
    storage::graph_store::MemoryStore,
};
use kotoba_db_cluster_proto::v1::{
    cluster_service_client::ClusterServiceClient, transaction_service_client::TransactionServiceClient,
};
use tonic::{Request, transport::Channel};

use crate::harness::{Cluster, WAIT_TIMEOUT, channel, eventually};

/// A snapshot's version and feature level.
type Format = (u8, u32);
const RELEASE_0_1: Format = (1, 1);
const RELEASE_0_2: Format = (2, 6);
/// The registers with one index, in the format of release 0.2, between the count of all changes and that of the index's change. The claim
/// of ids, the schema's history and the members' keys are left out.
const REGISTERS: &str = "01000e000001016900014c010178000001";

async fn fetch(node: &Channel, stated: Option<&str>) -> Result<Format, String> {
    let mut request = Request::new(v1::BackupPartitionRequest { partition: 0 });
    if let Some(level) = stated {
        request.metadata_mut().insert("kdb-backup-level", level.parse().unwrap());
    }
    let answer = ClusterServiceClient::new(node.clone()).backup_partition(request).await;
    let (mut parts, mut bytes) =
        (answer.map_err(|status| status.message().to_owned())?.into_inner(), Vec::new());
    while let Some(part) = parts.message().await.unwrap() {
        bytes.extend(part.data);
    }
    let (store, group) = (MemoryStore::new(), PartitionId(0).group());
    snapshot::import(&store, group, &mut Cursor::new(&bytes)).unwrap();
    Ok((bytes[7], level_of(&store, group).unwrap().number()))
}

/// Release 0.1 makes six attempts, and reports the last.
async fn as_release_0_1(cluster: &Cluster) -> Result<Format, String> {
    let nodes: Vec<_> = cluster.addresses().iter().map(|address| channel(address)).collect();
    for node in nodes.iter().cycle().take(5) {
        if fetch(node, None).await == Ok(RELEASE_0_1) {
            return Ok(RELEASE_0_1);
        }
    }
    fetch(&nodes[5 % nodes.len()], None).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_gets_a_format_that_it_reads_or_the_version_that_it_needs() {
    let mut cluster = Cluster::prepare(3, 1);
    (0..3).for_each(|node| cluster.launch_with_settings(node, "max_feature_level = 10"));
    cluster.until_serving().await;
    let is_raised = async || {
        cluster.levels().await.and_then(|levels| (levels == [10]).then_some(()).ok_or(format!("{levels:?}")))
    };
    eventually("feature level 10", WAIT_TIMEOUT, is_raised).await;
    let connect = |node: usize| channel(&cluster.nodes[node].address);
    for (statement, obstacle) in [
        ("CREATE ({x: 1})", None),
        ("CREATE INDEX i FOR (n:L) ON (n.x)", Some("indexes")),
        ("DROP INDEX i", None),
        ("CREATE (:L {on: date()})-[:R]->()", Some("labels")),
    ] {
        cluster.command(&["query", statement]).await.success();
        // Release 0.2 begins at one node, and may fetch from another.
        let begun = TransactionServiceClient::new(connect(0)).begin_backup(v1::BeginBackupRequest {}).await;
        let registers = begun.unwrap().into_inner().registers;
        if obstacle == Some("indexes") {
            assert_eq!(&hex::encode(&registers[1..])[..REGISTERS.len()], REGISTERS);
        }
        assert_eq!(fetch(&connect(1), None).await, Ok(RELEASE_0_2), "{statement}");
        match (as_release_0_1(&cluster).await, obstacle) {
            (Ok(RELEASE_0_1), None) => {}
            (Err(refusal), Some(why)) if refusal.contains(why) && refusal.contains("0.2.0 or later") => {}
            (other, _) => panic!("{statement}: {other:?}"),
        }
    }
    let node = connect(2);
    for _ in 0..2 {
        assert_eq!(fetch(&node, Some("6")).await, Ok(RELEASE_0_2), "a stated level holds for retries");
    }
    assert!(fetch(&node, Some("999")).await.is_ok());
    for (stated, refusal) in [("1", "labels"), ("5", "or later"), ("six", "not a number")] {
        assert!(fetch(&node, Some(stated)).await.unwrap_err().contains(refusal), "{stated}");
    }
    cluster.finish();
}
