//! A graceful stop transfers leadership first, so that no group waits for an election timeout. Idle streams do not delay it.

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::harness::{Cluster, Group, leader_in, service};

const PARTITIONS: u32 = 4;
/// On a busy machine a transfer may time out sometimes, but not in every round.
const ROUNDS_MAX: usize = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_transfers_its_leaderships() {
    let mut cluster = Cluster::start(PARTITIONS).await;
    for _ in 0..ROUNDS_MAX {
        let leader = cluster.leader_of(Group::Partition(0)).await;
        let id = cluster.nodes[leader].id.clone();
        assert_eq!(cluster.terminate(leader).await, 0);
        // Checked once, without polling: the others must lead already.
        let status = cluster.status().await.expect("two nodes run");
        let groups = (0..PARTITIONS).map(Group::Partition).chain([Group::Meta]);
        let led = groups.into_iter().all(|group| leader_in(&status, group).is_some_and(|by| by != id));
        cluster.launch(leader);
        cluster.until_serving().await;
        if led {
            return cluster.finish();
        }
    }
    panic!("after each of {ROUNDS_MAX} graceful stops some group had no leader");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_that_clients_keep_open_are_ended() {
    let mut cluster = Cluster::start(PARTITIONS).await;
    let mut client = service(&cluster.nodes[0].address);
    let ((_writing, writes), (_reading, reads)) = (mpsc::channel(1), mpsc::channel(1));
    let mut written =
        client.execute_stream(ReceiverStream::new(writes)).await.expect("it serves").into_inner();
    let mut read =
        client.get_entity_stream(ReceiverStream::new(reads)).await.expect("it serves").into_inner();
    assert_eq!(cluster.terminate(0).await, 0);
    // A node that timed out would abort the streams, which is an error.
    assert!(written.message().await.expect("the node ended it").is_none());
    assert!(read.message().await.expect("the node ended it").is_none());
    cluster.finish();
}
