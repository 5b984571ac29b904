//! Clients, upgrades, exports and certificates, on real ports and files.

use std::{
    fs,
    ops::RangeInclusive,
    sync::{Arc, Mutex},
    time::Duration,
};

use kotoba_db_cluster_service::*;
use kotoba_host::MemLogBackend;
use tokio::{sync::mpsc, task::JoinSet, time::timeout};

use crate::{
    machines::{ADD, Command, Counter},
    ports::TestCluster,
};

const PATIENCE: Duration = Duration::from_secs(60);

async fn start<const VERSION: u32>(config: ServerConfig) -> Server<Counter<VERSION>> {
    Server::start(config.clone(), config.settings.bootstrap(), Counter::default()).await.unwrap()
}

fn tls(cluster: &TestCluster, name: &str) -> Security {
    let [ca, certificate, key] = cluster.certificates(name, |_| {});
    Security::Tls { ca, certificate, key }
}

#[tokio::test]
async fn a_client_with_tls_outlives_its_only_seed_and_misses_no_event() {
    let cluster = TestCluster::new(18_100, 3);
    let (members, clients, mut servers) = (tls(&cluster, "members"), tls(&cluster, "clients"), Vec::new());
    for id in 1..=3 {
        let (mut config, address) = (cluster.config(id), &cluster.addresses[4 + id as usize]);
        config.security = members.clone();
        let server = start::<1>(config).await;
        let error = server.serve_clients(address, members.clone()).await.unwrap_err().to_string();
        assert!(error.contains("authority"), "{error}");
        server.serve_clients(address, clients.clone()).await.unwrap();
        servers.push(server);
    }
    let connect =
        async |security| Client::<Counter>::connect([&cluster.addresses[5]], security).await.unwrap();
    let client = connect(clients).await;
    let first = client.propose(ADD).await.unwrap();
    let stranger = connect(tls(&cluster, "strangers")).await.with_timeout(Duration::from_millis(300));
    assert!(matches!(stranger.propose(ADD).await, Err(ServiceError::Unreachable(_))));

    let (mut events, mut calls) = (client.subscribe(first.index), JoinSet::new());
    for client in vec![client.clone(); 100] {
        calls.spawn(async move { client.propose(ADD).await.unwrap().value });
    }
    for count in 2..=101 {
        assert_eq!(events.next().await.unwrap().value, count);
        if count == 20 {
            servers[0].shut_down().await;
        }
    }
    let mut replies = calls.join_all().await;
    replies.sort_unstable();
    assert_eq!(replies, Vec::from_iter(2..=101));
    let last = client.propose(ADD).await.unwrap();
    assert_eq!(client.read_with((), ReadConsistency::AtLeast(last.index)).await.unwrap().value, 102);
}

#[tokio::test]
async fn a_subscription_does_not_continue_into_a_group_that_was_founded_anew() {
    let cluster = TestCluster::new(18_700, 1);
    let (config, address) = (cluster.config(1), &cluster.addresses[5]);
    let mut events =
        Client::<Counter>::connect([address], Security::Loopback).await.unwrap().subscribe(Index(0));
    for (step, count, expected) in [(1, 1, Ok(1)), (2, 20, Err(ServiceError::Compacted))] {
        let machine = Counter::<1> { count: 0, step };
        let server = Server::start(config.clone(), config.settings.bootstrap(), machine).await.unwrap();
        server.serve_clients(address, Security::Loopback).await.unwrap();
        for _ in 0..count {
            server.propose(ADD).await.unwrap();
        }
        assert_eq!(events.next().await.map(|event| event.value), expected);
        server.shut_down().await;
        fs::remove_dir_all(&config.directory).unwrap();
    }
}

#[tokio::test]
async fn a_version_is_agreed_once_all_members_have_it() {
    let cluster = TestCluster::new(18_200, 3);
    let (upgraded, _other) = (start::<2>(cluster.config(1)).await, start::<2>(cluster.config(2)).await);
    let old = start::<1>(cluster.config(3)).await;
    assert_eq!(old.propose(ADD).await.unwrap().value, 1);
    assert!(matches!(upgraded.propose(Command::Double).await, Err(ServiceError::Refused(_))));

    let (mut config, (events, mut seen)) = (cluster.config(3), mpsc::unbounded_channel());
    config.on_event = Arc::new(move |event: &ServerEvent| _ = events.send(event.to_string()));
    let mut wait_for = async |event: Event| {
        let text = event.to_string();
        timeout(PATIENCE, async { while !seen.recv().await.unwrap().contains(&text) {} }).await.unwrap();
    };
    old.shut_down().await;
    let new = start::<2>(config.clone()).await;
    wait_for(Event::Upgraded(GroupId(1), 2)).await;
    assert_eq!(upgraded.propose(Command::Double).await.unwrap().value, 2);

    new.shut_down().await;
    let downgraded = start::<1>(config).await;
    wait_for(Event::VersionMissing(GroupId(1), 2)).await;
    assert!(matches!(downgraded.read(()).await, Err(ServiceError::Suspended(_))));
}

#[tokio::test]
async fn a_cluster_starts_from_an_export_with_its_sessions() {
    let (old, new) = (TestCluster::new(18_300, 1), TestCluster::new(18_350, 3));
    let (server, export) = (start::<1>(old.config(1)).await, old.directory.path().join("export"));
    server.propose_once("ann", 1, ADD).await.unwrap();
    server.export(&export).await.unwrap();
    assert!(matches!(server.export(&export).await, Err(ServiceError::Refused(_))));
    server.propose(ADD).await.unwrap();

    server.shut_down().await;
    let error = Server::import(old.config(1), &export, Counter::<1>::default()).await.unwrap_err();
    assert!(error.to_string().contains("did not come from this export"), "{error}");

    let (import, mut servers) =
        (|id| Server::import(new.config(id), &export, Counter::<1>::default()), Vec::new());
    for id in 1..=3 {
        servers.push(import(id).await.unwrap());
    }
    assert_eq!(servers[0].propose_once("ann", 1, ADD).await.unwrap().value, 1);
    assert_eq!(servers[1].propose(ADD).await.unwrap().value, 2);
    servers[2].shut_down().await;
    assert_eq!(import(3).await.unwrap().read(()).await.unwrap().value, 2);
}

#[tokio::test]
async fn a_leader_s_work_moves_with_the_leadership() {
    let cluster = TestCluster::new(18_400, 3);
    let ((terms, mut seen), mut servers) = (mpsc::unbounded_channel(), Vec::new());
    for id in 1..=3 {
        let (server, terms) = (start::<1>(cluster.config(id)).await, terms.clone());
        servers.push(server.clone());
        tokio::spawn(async move {
            let work = async move |leader: Leader<Counter>| {
                let (running, cancelled) = tokio::sync::oneshot::channel::<()>();
                if leader.propose(ADD).await.is_ok() {
                    terms.send((leader.term(), cancelled)).unwrap();
                }
                std::future::pending::<()>().await;
                drop(running);
            };
            server.while_leader(work).await
        });
    }
    let (first, cancelled) = seen.recv().await.unwrap();
    servers[0].change(Change::TransferLeadership(None)).await.unwrap();
    assert!(timeout(PATIENCE, cancelled).await.unwrap().is_err());
    assert!(timeout(PATIENCE, seen.recv()).await.unwrap().unwrap().0 > first);
}

#[tokio::test]
async fn certificates_of_a_new_authority_are_used_without_a_restart() {
    let cluster = TestCluster::new(18_500, 2);
    let config = |id| {
        let mut config = cluster.config(id);
        config.security = tls(&cluster, &id.to_string());
        config
    };
    let (first, _second) = (start::<1>(config(1)).await, start::<1>(config(2)).await);
    assert!(timeout(Duration::from_millis(500), first.read(())).await.is_err(), "their authorities differ");
    for extension in ["ca", "crt", "key"] {
        let path = |name| cluster.directory.path().join(name).with_extension(extension);
        fs::copy(path("1"), path("2")).unwrap();
    }
    assert_eq!(first.propose(ADD).await.unwrap().value, 1);
}

/// A store that outlives its server.
#[derive(Clone, Default)]
struct SharedLog(Arc<Mutex<MemLogBackend>>);

impl LogBackend for SharedLog {
    fn write(&mut self, changes: &[LogChange]) -> Result<(), DiskError> {
        self.0.lock().unwrap().write(changes)
    }

    fn read(
        &self,
        keys: RangeInclusive<LogKey>,
        visit: &mut dyn FnMut(LogKey, Bytes),
    ) -> Result<(), DiskError> {
        self.0.lock().unwrap().read(keys, visit)
    }
}

#[tokio::test]
async fn a_server_keeps_its_log_in_the_application_s_store() {
    let (cluster, log) = (TestCluster::new(18_600, 1), SharedLog::default());
    for count in 1..=3 {
        let config = cluster.config(1);
        let server = Server::<Counter>::open_with_log(config.clone(), log.clone()).await.unwrap();
        server.add_group(GroupId(1), config.settings.bootstrap(), Counter::default()).await.unwrap();
        assert_eq!(server.propose(ADD).await.unwrap().value, count);
        server.compact().await;
        server.shut_down().await;
    }
}
