//! Servers on real ports and files. The simulator's machine `services` tests the protocol under faults.

use std::{fs, sync::Arc, time::Duration};

use kotoba_db_cluster_service::*;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};
use tokio::{sync::mpsc, time::sleep};

use crate::{
    machines::{Sum, UNREADABLE},
    ports::TestCluster,
};

#[tokio::test]
async fn a_new_directory_is_closed_to_other_accounts() {
    use std::os::unix::fs::PermissionsExt as _;

    let cluster = TestCluster::new(17_900, 1);
    let config = cluster.config(1);
    let server = Server::<Sum>::open(config.clone()).await.unwrap();
    assert_eq!(fs::metadata(&config.directory).unwrap().permissions().mode() & 0o777, 0o700);
    server.shut_down().await;
}

#[tokio::test]
async fn three_members_with_tls_become_five_and_refuse_strangers() {
    let cluster = TestCluster::new(17_100, 3);
    let [ca, certificate, key] = cluster.certificates("own", |_| {});
    let tls = Security::Tls { ca: ca.clone(), certificate, key };
    let mut servers = cluster.start_founders(&tls).await;
    let first = servers[0].propose_once("client", 1, vec![0; 5 << 20]).await.unwrap();
    for id in [4, 5] {
        let mut config = cluster.config(id);
        config.security = tls.clone();
        servers.push(Server::start(config, Start::Join, Sum(0)).await.unwrap());
        servers[id as usize - 3]
            .change(Change::AddVoter(ReplicaId(id), cluster.addresses[id as usize].clone()))
            .await
            .unwrap();
    }
    servers[1].change(Change::TransferLeadership(Some(ReplicaId(1)))).await.unwrap();
    servers[4].change(Change::Remove(ReplicaId(1))).await.unwrap();
    servers.remove(0).shut_down().await;
    assert_eq!(servers[3].propose_once("client", 1, vec![0; 5 << 20]).await.unwrap(), first);
    for (count, server) in (1..).zip(&servers) {
        assert_eq!(server.propose("x").await.unwrap().value, first.value + count);
        assert_eq!(servers[count % 4].read(()).await.unwrap().value, first.value + count);
    }

    let [both, certificate, key] = cluster.certificates("foreign", |_| {});
    fs::write(&both, [&ca, &both].map(|path| fs::read(path).unwrap()).concat()).unwrap();
    for (id, security) in [(6, Security::Loopback), (7, Security::Tls { ca: both, certificate, key })] {
        let (mut config, (events, mut seen)) = (cluster.config(id), mpsc::unbounded_channel());
        (config.security, config.on_event) =
            (security, Arc::new(move |event: &ServerEvent| _ = events.send(event.clone())));
        let _stranger = Server::start(config, Start::Join, Sum(0)).await.unwrap();
        let refused = async {
            while !matches!(seen.recv().await.unwrap(), ServerEvent::Unreachable(ReplicaId(2), _)) {}
        };
        tokio::time::timeout(Duration::from_secs(60), refused).await.unwrap();
        assert_eq!(servers[0].address(ReplicaId(id)).await, None);
    }
}

#[tokio::test]
async fn a_removal_waits_an_election_timeout_for_the_voters_that_would_remain() {
    let cluster = TestCluster::new(17_700, 3);
    let start = async |id| {
        let mut config = cluster.config(id);
        config.settings.host.timing.election = Duration::from_secs(4);
        config.settings.danger_found_with_majority = true;
        Server::start(config.clone(), config.settings.bootstrap(), Sum(0)).await.unwrap()
    };
    let (first, _second) = (start(1).await, start(2).await);
    first.propose("x").await.unwrap();
    let remove = || first.change(Change::Remove(ReplicaId(2)));
    assert!(matches!(remove().await, Err(ServiceError::Refused(_))));
    let (removed, _third) = tokio::join!(remove(), async {
        sleep(Duration::from_millis(200)).await;
        start(3).await
    });
    removed.unwrap();
}

#[tokio::test]
async fn a_survivor_becomes_a_new_cluster_beside_the_old_majority() {
    let cluster = TestCluster::new(17_200, 3);
    let servers = cluster.start_founders(&Security::Loopback).await;
    let first = servers[0].propose_once("client", 1, "one").await.unwrap();
    servers[0].read(()).await.unwrap();
    servers[0].shut_down().await;
    assert_eq!(servers[0].propose("late").await, Err(ServiceError::NotHere));

    let (old, mut new) = (cluster.config(1), cluster.config(1));
    new.directory.set_file_name("recovered");
    new.settings = Settings::new("recovered", ReplicaId(1), old.settings.addresses.clone());
    let mut survivor =
        Survivor::open(&old.settings.host, PeerId(1), Disks::directory(&old.directory).unwrap()).unwrap();
    let mut recover = |config: &ServerConfig, group| {
        let target = Disks::directory(&new.directory).unwrap();
        survivor
            .danger_recover(&config.settings.host, &[(GroupId(group), ReplicaId(1))], target)
            .map(drop)
            .map_err(|it| it.to_string())
    };
    assert!(recover(&old, 1).unwrap_err().contains("new name"));
    assert!(recover(&new, 2).unwrap_err().contains("no such group"));
    assert!(recover(&new, 1).unwrap_err().contains("must be empty"));
    assert!(Server::<Sum>::open(new.clone()).await.unwrap_err().to_string().contains("unfinished recovery"));
    fs::remove_dir_all(&new.directory).unwrap();
    recover(&new, 1).unwrap();

    let recovered = Server::start(new, Start::Resume, Sum(0)).await.unwrap();
    assert_eq!(servers[1].propose("elsewhere").await.unwrap().value, 12);
    assert_eq!(recovered.propose_once("client", 1, "one").await.unwrap(), first);
    assert_eq!(recovered.propose("two").await.unwrap().value, 6);
}

#[tokio::test]
async fn a_bad_start_names_its_cause_and_frees_the_port_and_the_directory() {
    let cluster = TestCluster::new(17_300, 1);
    type Mistake = fn(&mut ServerConfig);
    let mistakes: [(Mistake, &str); 9] = [
        (|_| {}, "log is missing"),
        (|it| it.settings.id = ReplicaId(9), "must include this member's"),
        (|it| _ = it.settings.addresses.insert(ReplicaId(2), "localhost".into()), "host:port"),
        (|it| it.listen = Some("0.0.0.0:0".into()), "not a loopback address"),
        (|it| it.settings.host = kotoba_host::Config::new("test"), "do not replace"),
        (|it| it.settings.host = Settings::new("other", ReplicaId(1), []).host, "another cluster"),
        (|it| _ = it.settings.addresses.insert(ReplicaId(1), "0.0.0.0:17399".into()), "wildcard"),
        (|it| it.settings.session_timeout = Duration::ZERO, "session_timeout"),
        (
            |it| {
                it.security =
                    Security::Tls { ca: "Cargo.toml".into(), certificate: "c".into(), key: "k".into() }
            },
            "Cargo.toml is not a PEM",
        ),
    ];
    for (mistake, expected) in mistakes {
        let mut config = cluster.config(1);
        mistake(&mut config);
        let error = Server::start(config, Start::Resume, Sum(0)).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(cluster.start_founders(&Security::Loopback).await[0].read(()).await.unwrap().value, 0);
}

#[tokio::test]
async fn a_certificate_that_others_would_refuse_stops_the_start() {
    let cluster = TestCluster::new(17_500, 1);
    let mistakes: [fn(&mut CertificateParams); 4] = [
        |it| it.subject_alt_names.clear(),
        |it| it.not_after = rcgen::date_time_ymd(2001, 1, 1),
        |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
        |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
    ];
    let mut config = cluster.config(1);
    config.listen = Some(cluster.addresses[1].replace("127.0.0.1", "0.0.0.0"));
    let mut open = |edit| {
        let [ca, certificate, key] = cluster.certificates("own", edit);
        config.security = Security::Tls { ca, certificate, key };
        Server::<Sum>::open(config.clone())
    };
    for mistake in mistakes {
        let error = open(mistake).await.unwrap_err().to_string();
        assert!(error.contains("would refuse") && error.contains("own.crt"), "{error}");
    }
    open(|_| {}).await.unwrap();
}

#[tokio::test]
async fn a_command_may_await_and_a_query_that_panics_fails_alone() {
    let cluster = TestCluster::new(17_600, 1);
    let server = cluster.start_founders(&Security::Loopback).await.remove(0);
    server.propose([0; UNREADABLE]).await.unwrap();
    assert!(
        matches!(server.read(()).await, Err(ServiceError::Refused(reason)) if reason.contains("panicked"))
    );
    assert_eq!(server.propose("await").await.unwrap().value, UNREADABLE + 5);
    assert_eq!(server.read(()).await.unwrap().value, UNREADABLE + 5);
}

#[tokio::test]
async fn bad_requests_are_refused_and_a_panic_stops_only_its_group() {
    let cluster = TestCluster::new(17_400, 1);
    let server = cluster.start_founders(&Security::Loopback).await.remove(0);
    for (client, sequence, bytes) in
        [("", 1, 1), (&"x".repeat(257), 1, 1), ("client", u64::MAX, 1), ("client", 1, 32 << 20)]
    {
        assert!(matches!(
            server.propose_once(client, sequence, vec![0; bytes]).await,
            Err(ServiceError::Refused(_))
        ));
    }
    for change in [
        Change::Remove(ReplicaId(1)),
        Change::AddLearner(ReplicaId(1), cluster.addresses[1].clone()),
        Change::AddVoter(ReplicaId(2), "no port".into()),
        Change::TransferLeadership(None),
    ] {
        assert!(matches!(server.change(change).await, Err(ServiceError::Refused(_))));
    }
    let other = server.group(GroupId(2));
    assert_eq!(other.read(()).await, Err(ServiceError::NotHere));
    server.add_group(GroupId(2), cluster.config(1).settings.bootstrap(), Sum(0)).await.unwrap();
    assert_eq!(other.propose("panic").await, Err(ServiceError::Unknown));
    assert!(server.failure().await.to_string().contains("panicked"));
    server.remove_group(GroupId(2)).await.unwrap();
    assert_eq!(server.propose("x").await.unwrap().value, 1);

    drop((server, other));
    for _ in 0..6000 {
        if Disks::directory(cluster.config(1).directory).is_ok() {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
    panic!("a dropped server keeps its directory");
}
