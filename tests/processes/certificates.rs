//! Certificates from `cert`: authentication, validation at start-up, and renewal.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use kotoba_db_cluster::{
    FeatureLevel, TlsConfig,
    client::{Client, ClientOptions, v1},
};
use kotoba_db_cluster_proto::v1::{
    cluster_service_client::ClusterServiceClient, peer_service_client::PeerServiceClient,
    transaction_service_client::TransactionServiceClient,
};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::{
    command::{Finished, run},
    harness::{Cluster, WAIT_TIMEOUT, eventually},
};

/// Runs `cert`, and returns the flags that it prints.
async fn cert(dir: &Path, what: &str) -> Vec<String> {
    let made = with(&format!("cert {what}"), &[format!("--dir={}", dir.display())]).await.success();
    made.stdout.split_whitespace().map(str::to_owned).collect()
}

async fn with(command: &str, flags: &[String]) -> Finished {
    run(&command.split_whitespace().chain(flags.iter().map(String::as_str)).collect::<Vec<_>>()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_certificates_are_refused_at_the_start() {
    let cluster = Cluster::prepare(1, 1);
    let (ours, theirs) = (cluster.path("ours"), cluster.path("theirs"));
    let dir = [format!("--dir={}", ours.display())];
    with("cert client early", &dir).await.refused(2, "KDB-0001");
    cert(&ours, "authority").await;
    cert(&theirs, "authority").await;
    for wrong in ["authority", "node n1 127.0.0.1:8080", "client ../a"] {
        with(&format!("cert {wrong}"), &dir).await.refused(2, "KDB-0001");
    }
    let (good, foreign) = (cert(&ours, "node n1 127.0.0.1").await, cert(&theirs, "node n1 127.0.0.1").await);
    for key in ["ca.key", "node-n1.key"] {
        assert_eq!(fs::metadata(ours.join(key)).unwrap().permissions().mode() & 0o777, 0o600);
    }
    let of_year = |year, flags: &[&str]| {
        let (mut params, key) = (rcgen::CertificateParams::default(), rcgen::KeyPair::generate().unwrap());
        (params.not_before, params.not_after) =
            (rcgen::date_time_ymd(year, 1, 1), rcgen::date_time_ymd(year, 2, 1));
        let file = cluster.path(&format!("{year}.pem"));
        fs::write(&file, params.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap();
        flags.iter().map(|flag| format!("--{flag}={}", file.display())).collect::<Vec<_>>()
    };
    for (flags, words) in [
        ([&of_year(2001, &["tls-cert", "tls-key"]), &good[2..]].concat(), "2001.pem expired at 2001-02-01"),
        ([&of_year(2999, &["tls-cert", "tls-key"]), &good[2..]].concat(), "not valid before 2999-01-01"),
        ([&good[..2], &of_year(2002, &["tls-ca"])].concat(), "2002.pem expired"),
        (of_year(2003, &["bolt-tls-cert", "bolt-tls-key"]), "2003.pem expired"),
        ([&foreign[..2], &good[2..]].concat(), "is not signed by an authority in"),
        ([&good[..1], &foreign[1..2], &good[2..]].concat(), "the key is that of another certificate"),
        (cert(&ours, "node n2 localhost").await, "does not name 127.0.0.1"),
        (cert(&ours, "client app").await, "is not one for a node"),
    ] {
        let started = with("", &[cluster.command_line(0), flags].concat()).await;
        started.refused(1, "KDB-0038");
        assert!(started.stderr.contains(words), "{words}: {started:?}");
    }
    assert!(!cluster.nodes[0].data_dir.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewed_files_are_taken_up_and_users_log_on_by_certificate() {
    let mut cluster = Cluster::prepare(2, 1);
    let (dir, old) = (cluster.path("certs"), cluster.path("old"));
    let make_all = async || {
        cert(&dir, "authority").await;
        (cert(&dir, "node any 127.0.0.1").await, cert(&dir, "client app").await)
    };
    let (node, app) = make_all().await;
    let lines = [0, 1].map(|number| [cluster.command_line(number), node.clone()].concat());
    cluster.launch_with(0, &lines[0]);
    cluster.launch_with(1, &lines[1]);
    let first = cluster.nodes[0].address.clone();
    let ask =
        async |command: &str, flags: &[String]| with(&format!("{command} --endpoints={first}"), flags).await;
    let all_up = async || {
        let status = ask("status", &app).await;
        let level = format!("feature level {}", FeatureLevel::CURRENT);
        let is_well = status.stdout.matches(" up ").count() == 2 && status.stdout.contains(&level);
        if status.code == 0 && is_well { Ok(status.stdout) } else { Err(format!("{status:?}")) }
    };
    assert!(!eventually("cluster", WAIT_TIMEOUT, all_up).await.contains("warning"));
    let files = TlsConfig {
        cert: dir.join("client-app.pem"),
        key: dir.join("client-app.key"),
        ca: dir.join("ca.pem"),
    };
    let options = ClientOptions { tls: Some(files), deadline: WAIT_TIMEOUT, ..ClientOptions::default() };
    let unused = Client::connect(cluster.addresses(), options).await.unwrap();

    cert(&dir, "node any localhost").await;
    cluster.until_logged(0, "does not name 127.0.0.1").await;
    assert!(
        eventually("cluster", WAIT_TIMEOUT, all_up)
            .await
            .contains("n1: the earlier certificate stays in use")
    );

    // Another authority. The first node, never restarted, has to accept and to call a node that knows only that one.
    fs::rename(&dir, &old).unwrap();
    make_all().await;
    cluster.until_logged(0, "renewed files").await;
    cluster.kill(1);
    cluster.launch_with(1, &lines[1]);
    assert!(!eventually("renewed cluster", WAIT_TIMEOUT, all_up).await.contains("warning"));
    unused.partitions().await.expect("a client takes them up too");
    ask("user list", &[&cert(&old, "client app").await[..2], &app[2..]].concat())
        .await
        .refused(1, "KDB-0038");

    let password = cluster.path("password");
    fs::write(&password, "a long password").unwrap();
    ask(&format!("user add ann --new-password-file={}", password.display()), &app).await.success();
    ask("user list", &cert(&dir, "user ann").await).await.success();
    let announce = "member add n3 127.0.0.1:1 --no-wait";
    ask(announce, &cert(&dir, "user ann").await).await.success();
    let add_reader = format!("user add cy --role=reader --new-password-file={}", password.display());
    ask(&add_reader, &cert(&dir, "user ann").await).await.success();
    ask(announce, &cert(&dir, "user cy").await).await.refused(1, "KDB-0050");
    for nobody in ["client ann", "user bob"] {
        ask("user list", &cert(&dir, nobody).await).await.refused(1, "KDB-0048");
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_calls_need_a_node_certificate() {
    let mut cluster = Cluster::prepare(1, 1);
    let dir = cluster.path("certs");
    for what in ["authority", "client app", "user ann"] {
        cert(&dir, what).await;
    }
    cluster.launch_with(0, &[cluster.command_line(0), cert(&dir, "node n1 127.0.0.1").await].concat());
    let read = |name: &str, ending: &str| fs::read(dir.join(name).with_extension(ending)).unwrap();
    for (name, is_refused) in [("node-n1", false), ("client-app", true), ("user-ann", true)] {
        let tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(read("ca", "pem")))
            .identity(Identity::from_pem(read(name, "pem"), read(name, "key")));
        let endpoint = Endpoint::from_shared(format!("https://{}", cluster.nodes[0].address)).unwrap();
        let channel = endpoint.tls_config(tls).unwrap().connect_lazy();
        let mut service = ClusterServiceClient::new(channel.clone());
        eventually("answer to a client's call", WAIT_TIMEOUT, async || {
            service.list_members(v1::ListMembersRequest {}).await.map_err(|status| status.to_string())
        })
        .await;
        let mut signed = tonic::Request::new(v1::ListMembersRequest {});
        signed.metadata_mut().insert("authorization", "Member AAAAAAAAAAAAAAAAAAAAAA==".parse().unwrap());
        let join = v1::JoinRequest { incarnation: vec![7; 16].into(), ..Default::default() };
        let errors = [
            PeerServiceClient::new(channel.clone()).handshake(v1::Hello::default()).await.err(),
            TransactionServiceClient::new(channel)
                .set_register(v1::SetRegisterRequest::default())
                .await
                .err(),
            service.append_entries(v1::AppendEntriesRequest::default()).await.err(),
            service.join_cluster(join).await.err(),
            service.list_members(signed).await.err(),
        ];
        let refused = errors.map(|error| error.is_some_and(|error| error.message().contains("only a node")));
        assert_eq!(refused, [is_refused; 5], "{name}");
    }
    cluster.finish();
}
