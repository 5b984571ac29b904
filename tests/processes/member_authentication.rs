//! Once there are users, members authenticate each other without any setting.

use std::fs;

use kotoba_db_cluster::client::v1;
use tonic::Request;

use crate::harness::{Cluster, WAIT_TIMEOUT, eventually, peer_service, service};

pub(crate) async fn as_admin(cluster: &Cluster, arguments: &[&str]) -> crate::command::Finished {
    let password = cluster.path("password").display().to_string();
    cluster.command(&[arguments, &["--user=neo4j", "--password-file", &password]].concat()).await
}

async fn until_verified(cluster: &Cluster) {
    eventually("three equal members that authenticate each other", WAIT_TIMEOUT, async || {
        let (status, verify) = (as_admin(cluster, &["status"]).await, as_admin(cluster, &["verify"]).await);
        let is_closed =
            status.code == 0 && !["are open", "joining"].iter().any(|word| status.stdout.contains(word));
        if is_closed && verify.code == 0 { Ok(()) } else { Err(format!("{status:?} {verify:?}")) }
    })
    .await;
}

pub(crate) fn launch_with_password(cluster: &mut Cluster, node: usize) {
    let mut line = cluster.command_line(node);
    line.push(format!("--admin-password-file={}", cluster.path("password").display()));
    cluster.launch_with(node, &line);
}

async fn start() -> Cluster {
    let mut cluster = Cluster::prepare(3, 1);
    fs::write(cluster.path("password"), "long enough").unwrap();
    (0..3).for_each(|node| launch_with_password(&mut cluster, node));
    until_verified(&cluster).await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_members_public_identity_is_no_credential() {
    let cluster = start().await;
    let (target, other) = (&cluster.nodes[0].address, &cluster.nodes[2].address);
    let hello = peer_service(other).handshake(v1::Hello::default()).await.unwrap().into_inner();

    let frame = v1::PeerFrame { hello: Some(hello.clone()), ..v1::PeerFrame::default() };
    let stream = peer_service(target).peer_stream(tokio_stream::once(frame)).await;
    assert!(stream.unwrap_err().message().contains("lacks the key"));

    let mut call = Request::new(v1::StatusRequest::default());
    let header = format!("Member {}", data_encoding::BASE64.encode(&hello.incarnation));
    call.metadata_mut().insert("authorization", header.parse().unwrap());
    assert!(service(target).status(call).await.unwrap_err().message().contains("lacks the key"));

    // The answer to a member's join has the password hashes.
    let (host, port) = other.split_once(':').unwrap();
    let node = v1::NodeId {
        id: hello.node_id,
        address: host.into(),
        port: port.parse().unwrap(),
        ..Default::default()
    };
    let join = v1::JoinRequest {
        node: Some(node),
        incarnation: hello.incarnation,
        protocol_version: hello.protocol_version,
        is_authorized: true,
        ..Default::default()
    };
    assert!(service(target).join_cluster(join).await.unwrap_err().message().contains("lacks the key"));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_wiped_member_rejoins_with_the_password_or_an_admins_approval() {
    let mut cluster = start().await;
    cluster.kill(2);
    cluster.wipe(2);
    cluster.launch(2);
    let (id, address) = (cluster.nodes[2].id.clone(), cluster.nodes[2].address.clone());
    cluster.until_logged(2, &format!("member add {id} {address}")).await;
    assert!(!cluster.nodes[2].data_dir.join("wal").exists());
    as_admin(&cluster, &["member", "add", &id, &address]).await.success();
    until_verified(&cluster).await;

    cluster.kill(1);
    cluster.wipe(1);
    launch_with_password(&mut cluster, 1);
    until_verified(&cluster).await;
    cluster.finish();
}
