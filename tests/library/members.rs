//! Membership changes, as an application with an embedded node sees them. Under mutual TLS only a node with a certificate can join.

use std::{fs, path::Path, time::Duration};

use kotoba_db_cluster::{
    client::{Client, ClientOptions, v1},
    error::ErrorCode,
    *,
};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tempfile::TempDir;
use tokio::time::timeout;

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::<String>::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let pem = params.self_signed(&key).expect("signs itself").pem();
        Self { pem, issuer: Issuer::new(params, key) }
    }

    /// The files of a party with a certificate from this authority, which also trusts `trusts`.
    fn files(&self, dir: &Path, trusts: &Self) -> TlsConfig {
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("names");
        let cert = params.signed_by(&key, &self.issuer).expect("signs").pem();
        let config = TlsConfig { cert: dir.join("cert"), key: dir.join("key"), ca: dir.join("ca") };
        fs::create_dir_all(dir).expect("creates");
        fs::write(&config.cert, cert).expect("writes");
        fs::write(&config.key, key.serialize_pem()).expect("writes");
        fs::write(&config.ca, format!("{}{}", self.pem, trusts.pem)).expect("writes");
        config
    }
}

async fn start(dir: &TempDir, name: &str, tls: TlsConfig, peers: &[String]) -> KotobaCluster {
    let config = ClusterConfig { partition_count: 8, ..ClusterConfig::default() };
    let builder = KotobaCluster::builder(NodeId(name.into())).config(config).tls(tls);
    let mut node =
        builder.data_dir(dir.path().join(name)).peers(peers).build().await.expect("sound settings");
    node.start("127.0.0.1:0".parse().expect("an address")).await.expect("starts");
    node
}

async fn until(events: &mut ClusterEvents, wanted: ClusterEvent) {
    let heard = async { while events.recv().await.expect("the node runs") != wanted {} };
    timeout(WAIT_TIMEOUT, heard).await.unwrap_or_else(|_| panic!("no {wanted:?}"));
}

/// Waits until nothing is left to move.
async fn until_balanced(partitioning: &placement::manager::PartitionManager, wanted: &[(&str, usize)]) {
    let balanced = async {
        loop {
            let held = |(node, count): &(&str, usize)| {
                partitioning.get_partitions_for_node(&NodeId::from(*node)).len() == *count
            };
            if partitioning.rebalance().await.expect("there are nodes").is_empty() && wanted.iter().all(held)
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(WAIT_TIMEOUT, balanced).await.expect("it comes to rest");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_certificate_joins_and_leaves_and_one_without_does_neither() {
    let dir = TempDir::new().expect("a temporary directory");
    let (ours, others) = (Authority::new(), Authority::new());
    let tls = |name: &str| ours.files(&dir.path().join(name).join("tls"), &ours);
    let mut first = start(&dir, "a", tls("a"), &[]).await;
    let peers = [first.address().expect("it runs").to_string()];
    let (mut events, partitioning) = (first.subscribe_events().await, first.partitioning());

    let mut stranger = start(&dir, "x", others.files(&dir.path().join("x/tls"), &ours), &peers).await;
    let refused = stranger.execute_operation(Operation::CreateNode { properties: Default::default() }).await;
    let refused = refused.expect_err("it is in no cluster");
    assert!(refused.code() == ErrorCode::Unavailable && refused.what().contains("TLS"), "{refused}");
    stranger.stop().await.expect("stops");

    let mut second = start(&dir, "b", tls("b"), &peers).await;
    until(&mut events, ClusterEvent::NodeJoined("b".into())).await;
    until_balanced(&partitioning, &[("a", 8), ("b", 8), ("x", 0)]).await;
    second.ready().await.expect("it serves");
    let created = second.execute_operation(Operation::CreateNode { properties: Default::default() }).await;
    let created = created.expect("both have it on disk").cid;
    assert_eq!(first.get_status().await.membership.total_nodes, 2);

    let options = ClientOptions { tls: Some(tls("client")), ..ClientOptions::default() };
    let client = Client::connect(peers.to_vec(), options).await.expect("an address");
    let refused = client
        .assign_duty("b", v1::MemberRole::Leaving, 0)
        .await
        .expect_err("one copy of three would be left");
    assert_eq!(refused.code(), ErrorCode::MembersRefused, "{refused}");
    client.assign_duty("b", v1::MemberRole::Leaving, 1).await.expect("one copy is enough");
    until(&mut events, ClusterEvent::NodeLeft("b".into())).await;
    until_balanced(&partitioning, &[("a", 8), ("b", 0)]).await;
    timeout(WAIT_TIMEOUT, second.until_ended()).await.expect("it hears of it");
    assert_eq!(second.stop().await.expect_err("it had to end").code(), ErrorCode::Removed);
    assert!(first.get_node(&created).await.expect("it serves").is_some());
    first.stop().await.expect("stops");
}
