//! A node whose threads have died fails its liveness probes.

use std::{net::SocketAddr, path::Path, time::Duration};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::GroupId;
use kotoba_db_cluster_server::{
    service::audit::Logs,
    start::{NodeConfig, start},
};
use kotoba_node::{
    handle::{Command, NodeHandle, status::GroupFault},
    launch::default_loader,
};
use kotoba_rpc::{
    error::ErrorCode,
    types::{MembershipConfig, ReplicationConfig, ResourceLimits, Tuning},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::oneshot,
    time::{sleep, timeout},
};
use tonic::transport::Endpoint;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

fn alone_in(directory: &Path) -> NodeConfig {
    NodeConfig {
        node_id: "n".into(),
        listen: ([127, 0, 0, 1], 0).into(),
        address: None,
        data_dir: directory.into(),
        peers: Vec::new(),
        expected: Vec::new(),
        partition_count: Some(1),
        replication_factor: None,
        tuning: Tuning::default(),
        limits: ResourceLimits::default(),
        tls: None,
        cluster_secret: None,
        zone: String::new(),
        tie_breaker: false,
        replication: ReplicationConfig::default(),
        membership: MembershipConfig::default(),
        rebuild_after: kotoba_rpc::types::settings::Setting::Node(None),
        max_feature_level: FeatureLevel::CURRENT,
        bolt: None,
        first_admin: None,
        archive: None,
        logs: Logs::default(),
        without_passwords: false,
        insecure: false,
    }
}

/// Waits until both probes report this status, over HTTP and gRPC.
async fn until_probes(address: SocketAddr, http: &str, grpc: ServingStatus) {
    let channel = Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy();
    for (path, service) in [("/livez", "liveness"), ("/readyz", "readiness")] {
        loop {
            let (mut stream, mut answer) = (TcpStream::connect(address).await.unwrap(), String::new());
            stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
            stream.read_to_string(&mut answer).await.unwrap();
            let response = HealthClient::new(channel.clone())
                .check(HealthCheckRequest { service: service.into() })
                .await;
            if answer.split(' ').nth(1) == Some(http) && response.unwrap().into_inner().status() == grpc {
                break;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

async fn is_not_live_after(inject: impl FnOnce(&NodeHandle) -> Command) {
    let (directory, time_limit) = (tempfile::tempdir().unwrap(), Duration::from_secs(60));
    let node = start(alone_in(directory.path()), default_loader()).await.unwrap();
    timeout(time_limit, until_probes(node.address, "200", ServingStatus::Serving)).await.expect("ready");
    let handle = &node.services.serving().unwrap().router.handle;
    handle.send(inject(handle)).await.unwrap();
    timeout(time_limit, until_probes(node.address, "503", ServingStatus::NotServing))
        .await
        .expect("not live");
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_node_whose_driver_has_ended_is_not_live() {
    is_not_live_after(|_| Command::Stop(oneshot::channel().0)).await;
}

#[tokio::test]
async fn a_node_with_the_fault_of_a_dead_thread_is_not_live() {
    is_not_live_after(|handle| Command::TakeOutOfService {
        group: GroupId::META,
        replica: handle.meta().map.groups[0].replicas[0].replica,
        fault: GroupFault::new(ErrorCode::Internal, "a thread panicked"),
    })
    .await;
}
