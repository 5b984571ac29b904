//! Authentication from the first user to the last. Nodes keep serving each other throughout.

use std::fs;

use kotoba_db_cluster::{
    ErrorCode, Parameters,
    client::{Client, ClientOptions, Credentials, v1},
};

use crate::{
    bolt::Driver,
    harness::{Cluster, WAIT_TIMEOUT, eventually, service},
};

const PASSWORD: &str = "open: sésame";

async fn client(cluster: &Cluster, user: &str, password: &str) -> Client {
    let options = ClientOptions { deadline: WAIT_TIMEOUT, ..ClientOptions::default() };
    Client::connect_as(cluster.addresses(), options, Credentials::new(user, password))
        .await
        .expect("addresses")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn once_there_are_users_only_they_are_served() {
    let mut cluster = Cluster::start(2).await;
    let bolt = cluster.status().await.expect("it serves").nodes[1].bolt.clone();
    let nobody = cluster.client(WAIT_TIMEOUT).await;
    let (mut stream, mut driver) =
        (nobody.statements().await.unwrap(), Driver::log_on(&bolt, "", "").unwrap());
    let file = cluster.path("password").display().to_string();
    fs::write(&file, format!("{PASSWORD}\r\n")).unwrap();
    cluster.command(&["user", "add", "ann"]).await.refused(1, "KDB-0049");
    cluster.command(&["user", "add", "ann", "--new-password-file", &file]).await.success();

    cluster.command(&["node", "create", "a=1"]).await.refused(1, "KDB-0048");
    let announced = nobody.announce("other", "127.0.0.1:1", v1::MemberRole::default()).await;
    assert_eq!(announced.unwrap_err().code(), ErrorCode::Unauthenticated);
    assert!(stream.run("RETURN 1", &Parameters::new()).await.and(stream.next().await).is_err());
    assert!(driver.run("RETURN 1", &[]).unwrap_err().contains("AuthorizationExpired"));
    let mut driver = Driver::log_on(&bolt, "ann", PASSWORD).unwrap();
    driver.run("UNWIND range(1, 9) AS i MERGE (:A {i: i})", &[]).unwrap();
    for (user, password) in [("ann", "another one"), ("bob", PASSWORD)] {
        assert!(Driver::log_on(&bolt, user, password).unwrap_err().contains("Unauthorized"));
    }
    cluster.command(&["verify", "--user", "ann", "--password-file", &file]).await.success();

    // A wiped node rejoins with an admin's approval, and never serves without authentication meanwhile.
    cluster.kill(2);
    cluster.wipe(2);
    cluster.launch(2);
    cluster.until_logged(2, "member add n3").await;
    let add = [
        "member",
        "add",
        "n3",
        &cluster.nodes[2].address,
        "--no-wait",
        "--user",
        "ann",
        "--password-file",
        &file,
    ];
    cluster.command(&add).await.success();
    eventually("the node asks for a password", WAIT_TIMEOUT, async || {
        let asked =
            service(&cluster.nodes[2].address).get_cluster_config(v1::GetClusterConfigRequest {}).await;
        let refused = asked.expect_err("nobody is served");
        if refused.code() == tonic::Code::Unauthenticated { Ok(()) } else { Err(refused.to_string()) }
    })
    .await;

    let ann = client(&cluster, "ann", PASSWORD).await;
    assert_eq!(ann.remove_user("ann").await.unwrap_err().code(), ErrorCode::UsersRefused);
    ann.set_password(Credentials::new("ann", "soon forgotten")).await.unwrap();
    assert_eq!(ann.users().await.unwrap_err().code(), ErrorCode::Unauthenticated);
    assert!(driver.run("RETURN 1", &[]).unwrap_err().contains("AuthorizationExpired"));

    let ann = client(&cluster, "ann", "soon forgotten").await;
    assert_eq!(ann.users().await.unwrap(), ["ann"]);
    ann.remove_last_user("ann").await.unwrap();
    assert!(nobody.users().await.unwrap().is_empty());
    cluster.finish();
}
