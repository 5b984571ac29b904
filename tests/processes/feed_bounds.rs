//! The change feed fits gRPC's default limit, and the node's memory.

use kotoba_db_cluster::client::v1;
use kotoba_db_cluster_proto::v1::history_service_client::HistoryServiceClient;

use crate::{
    harness::channel,
    history::{rows, start_alone},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_fit_a_default_client_and_surplus_consumers_are_refused() {
    let (cluster, client) = start_alone(4, "[limits]\nmemory = \"256MiB\"").await;
    for _ in 0..10 {
        rows(&client, "UNWIND range(1, 100) AS i CREATE (:Item {bits: [b IN range(1, 1024) | -(b % 2)]})")
            .await;
    }
    let address = &cluster.nodes[0].address;
    let open = async || {
        let changes =
            HistoryServiceClient::new(channel(address)).changes(v1::ChangesRequest::default()).await;
        changes.unwrap().into_inner()
    };
    let (mut stream, mut changes) = (open().await, 0);
    while let Some(response) = stream.message().await.unwrap() {
        changes += response.changes.len();
    }
    assert_eq!(changes, 1000);

    let mut stalled = Vec::new();
    let refusal = loop {
        assert!(stalled.len() < 100, "consumers are not charged");
        let mut stream = open().await;
        match stream.message().await {
            Ok(_) => stalled.push(stream),
            Err(status) => break status,
        }
    };
    assert!(!stalled.is_empty() && refusal.message().contains("memory"), "{refusal}");
    rows(&client, "CREATE (:Item)").await;
    cluster.finish();
}
