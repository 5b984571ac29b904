//! The cluster secret is introduced by rolling restarts, and required for all peer calls.

use std::fs;

use kotoba_db_cluster::client::v1;
use kotoba_db_cluster_proto::v1::transaction_service_client::TransactionServiceClient;
use tonic::Request;

use crate::{
    command::run,
    erasure::files_with,
    harness::{Cluster, channel, peer_service, service},
};

const WARNING: &str = "warning: on n1, n2, n3: peer calls are open";

/// The command line of a node with a secret.
fn with_secret(cluster: &Cluster, node: usize, secret: &str, mode: &str) -> Vec<String> {
    let file = cluster.path(&format!("secret-{node}"));
    fs::write(&file, format!("{secret}\n")).unwrap();
    let flags =
        [format!("--cluster-secret-file={}", file.display()), format!("--cluster-secret-mode={mode}")];
    [cluster.command_line(node), flags.into()].concat()
}

/// For each peer call, whether it is refused without the secret.
async fn refusals(address: &str) -> [bool; 5] {
    let mut as_member = Request::new(v1::ListMembersRequest {});
    as_member.metadata_mut().insert("authorization", "Member AAAAAAAAAAAAAAAAAAAAAA==".parse().unwrap());
    let join = v1::JoinRequest { incarnation: vec![7; 16].into(), ..Default::default() };
    let errors = [
        peer_service(address).handshake(v1::Hello::default()).await.err(),
        TransactionServiceClient::new(channel(address))
            .set_register(v1::SetRegisterRequest::default())
            .await
            .err(),
        service(address).heartbeat(v1::HeartbeatRequest::default()).await.err(),
        service(address).join_cluster(join).await.err(),
        service(address).list_members(as_member).await.err(),
    ];
    errors.map(|error| error.is_some_and(|error| error.message().contains("has no cluster secret")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_rolling_restarts_close_the_peer_calls() {
    const SECRET: &str = "a secret of this test";
    let mut cluster = Cluster::start(2).await;
    for mode in ["permissive", "strict"] {
        assert!(cluster.command(&["status"]).await.success().stdout.contains(WARNING), "before {mode}");
        assert_eq!(refusals(&cluster.nodes[0].address).await, [false; 5]);
        for node in 0..3 {
            assert_eq!(cluster.terminate(node).await, 0);
            // The two others need each other for this.
            cluster.command(&["query", "CREATE (:Step), (:Step), (:Step)"]).await.success();
            cluster.launch_with(node, &with_secret(&cluster, node, SECRET, mode));
            cluster.until_serving().await;
            cluster.until_caught_up(node).await;
        }
    }
    assert!(!cluster.command(&["status"]).await.success().stdout.contains("peer calls"));
    assert_eq!(refusals(&cluster.nodes[0].address).await, [true; 5]);

    // A node with an empty disk needs the secret to come back, and to receive its snapshots.
    cluster.kill(2);
    cluster.wipe(2);
    cluster.launch_with(2, &with_secret(&cluster, 2, "another secret than that", "strict"));
    cluster.until_logged(2, "has another cluster secret").await;
    cluster.kill(2);
    cluster.launch_with(2, &with_secret(&cluster, 2, SECRET, "strict"));
    cluster.until_serving().await;
    cluster.until_caught_up(2).await;
    assert!((0..3).all(|node| !cluster.log_of(node).contains(SECRET)));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_not_start_with_an_unusable_secret() {
    let cluster = Cluster::prepare(1, 1);
    let line = with_secret(&cluster, 0, "short", "strict");
    let line = Vec::from_iter(line.iter().map(String::as_str));
    run(&line).await.refused(2, "KDB-0002");
    fs::remove_file(cluster.path("secret-0")).unwrap();
    run(&line).await.refused(2, "KDB-0002");
    run(&["--node-id=n", "--cluster-secret-mode=strict"]).await.refused(2, "KDB-0001");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_lost_its_secret_is_sent_nothing() {
    const SECRET: &str = "a secret of this test";
    let mut cluster = Cluster::prepare(3, 2);
    (0..3).for_each(|node| cluster.launch_with(node, &with_secret(&cluster, node, SECRET, "strict")));
    cluster.until_serving().await;
    assert_eq!(cluster.terminate(2).await, 0);
    cluster.launch(2);
    for node in 0..2 {
        cluster.until_logged(node, "n3 has no cluster secret, and is sent nothing").await;
    }
    let first = format!("--endpoints={}", cluster.nodes[0].address);
    run(&["query", "CREATE (:Note {text: 'for members only'})", &first]).await.success();
    let holders =
        [0, 1, 2].map(|node| !files_with("for members only", &cluster.nodes[node].data_dir).is_empty());
    assert_eq!(holders, [true, true, false]);
    assert_eq!(crate::http::get(&cluster.nodes[2].address, "/readyz").0, 503);
    cluster.finish();
}
