//! Three hosts whose logs are in backends.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster::{
    host::{engine::LogJob, *},
    raft::{RoleKind, WriteFault},
    storage::wal::{Disk as _, MemDisk, ReadDisk as _},
};

use super::{
    cluster::{Journal, config},
    conformance::items,
};

const GROUP: GroupId = GroupId(1);
const PEERS: [u64; 3] = [1, 2, 3];

type Parts = (MemLogBackend, MemDisk);
type Opened = (Host<Journal, ()>, BackendStorage<MemLogBackend, MemDisk>);

fn open(peer: u64, (log, snapshots): Parts, now: Duration) -> Result<Opened, StartError> {
    let mut config = config();
    config.cache_bytes = 0;
    Host::open_with_log(config, PeerId(peer), log, snapshots, now)
}

fn group(id: GroupId, peer: u64, start: Start) -> GroupConfig<Journal> {
    GroupConfig::new(id, ReplicaId(peer), start, Journal::default())
}

#[derive(Default)]
struct Cluster {
    hosts: BTreeMap<u64, Opened>,
    now: Duration,
    isolated: Option<u64>,
    events: Vec<(u64, Event)>,
    reads: usize,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self::default();
        for peer in PEERS {
            cluster.hosts.insert(peer, open(peer, Parts::default(), cluster.now).unwrap());
        }
        cluster.found(GROUP);
        cluster
    }

    fn found(&mut self, id: GroupId) {
        for peer in PEERS {
            self.host(peer)
                .add_group(group(id, peer, Start::Bootstrap(PEERS.map(ReplicaId).into())))
                .unwrap();
        }
        self.run_until(|cluster| cluster.hosts.values().all(|(host, _)| host.replica(id).is_some()));
    }

    fn host(&mut self, peer: u64) -> &mut Host<Journal, ()> {
        &mut self.hosts.get_mut(&peer).unwrap().0
    }

    fn backend(&mut self, peer: u64) -> &mut MemLogBackend {
        self.hosts.get_mut(&peer).unwrap().1.log.backend_mut()
    }

    fn stop(&mut self, peer: u64) -> Parts {
        self.hosts.remove(&peer).unwrap().1.into_parts()
    }

    fn resume(&mut self, peer: u64, parts: Parts) {
        let (mut host, storage) = open(peer, parts, self.now).unwrap();
        host.groups().into_iter().for_each(|id| host.add_group(group(id, peer, Start::Resume)).unwrap());
        self.hosts.insert(peer, (host, storage));
    }

    fn restart(&mut self, peer: u64) {
        let parts = self.stop(peer);
        self.resume(peer, parts);
    }

    #[track_caller]
    fn run_until(&mut self, done: impl Fn(&Self) -> bool) {
        let limit = self.now + Duration::from_secs(60);
        while !done(self) {
            self.now += Duration::from_millis(10);
            assert!(self.now < limit, "{:#?}", self.events);
            PEERS.into_iter().for_each(|peer| self.turn(peer));
        }
    }

    fn turn(&mut self, peer: u64) {
        while let Some((host, storage)) = self.hosts.get_mut(&peer)
            && let Some(action) = host.poll(self.now)
        {
            match action {
                Action::Send { to, .. } if [Some(peer), Some(to.0)].contains(&self.isolated) => {}
                Action::Send { to, packet } => _ = self.host(to.0).receive(packet).unwrap(),
                Action::Task(task) => {
                    self.reads +=
                        usize::from(matches!(task, Task::Log(LogTask { job: LogJob::Read(..), .. })));
                    host.complete(storage.run(task));
                }
                Action::Event(event) => self.events.push((peer, *event)),
                Action::Reply { .. } | Action::Reconfigured { .. } => {}
            }
        }
    }

    fn connected(&self) -> impl Iterator<Item = (u64, &Host<Journal, ()>)> {
        self.hosts
            .iter()
            .map(|(peer, (host, _))| (*peer, host))
            .filter(|(peer, _)| self.isolated != Some(*peer))
    }

    fn leader(&mut self) -> u64 {
        let find = |cluster: &Self| {
            let leads =
                |host: &Host<_, _>| host.replica(GROUP).is_some_and(|it| it.role().role == RoleKind::Leader);
            cluster.connected().find(|(_, host)| leads(host)).map(|(peer, _)| peer)
        };
        self.run_until(|cluster| find(cluster).is_some());
        find(self).unwrap()
    }

    fn follower(&mut self) -> u64 {
        self.leader() % 3 + 1
    }

    /// Proposes the last of `commands`, and waits until the connected hosts have applied exactly these.
    #[track_caller]
    fn extend_to(&mut self, commands: &[&'static str]) {
        let leader = self.leader();
        self.host(leader).propose(GROUP, *commands.last().unwrap(), ());
        self.converge(commands);
    }

    #[track_caller]
    fn converge(&mut self, commands: &[&str]) {
        self.run_until(|cluster| {
            cluster.connected().all(|(_, host)| host.machine(GROUP).is_some_and(|it| it.commands == commands))
        });
    }

    #[track_caller]
    fn await_event(&mut self, peer: u64, wanted: impl Fn(&Event) -> bool) {
        self.run_until(|cluster| cluster.events.iter().any(|(at, event)| *at == peer && wanted(event)));
    }
}

/// The key of the entry that holds a command.
fn key_of(backend: &MemLogBackend, command: &str) -> Option<LogKey> {
    let holds = |value: &Bytes| value.windows(command.len()).any(|bytes| bytes == command.as_bytes());
    items(backend, LogKey::MIN..=LogKey::MAX).into_iter().find(|(_, value)| holds(value)).map(|(key, _)| key)
}

fn keys_of(id: GroupId) -> std::ops::RangeInclusive<LogKey> {
    LogKey::new(id, Index::ZERO)..=LogKey::new(id, Index(u64::MAX))
}

#[test]
fn a_restart_keeps_votes_and_entries_and_raises_the_boot_epoch() {
    let mut cluster = Cluster::new();
    cluster.extend_to(&["first"]);
    let state = |cluster: &mut Cluster, peer| {
        let replica = cluster.host(peer).replica(GROUP).unwrap();
        (replica.boot().0, (replica.role().term, replica.vote(), replica.last()))
    };
    let before = PEERS.map(|peer| state(&mut cluster, peer));
    PEERS.into_iter().for_each(|peer| cluster.restart(peer));
    cluster.run_until(|cluster| cluster.connected().all(|(_, host)| host.replica(GROUP).is_some()));
    assert_eq!(PEERS.map(|peer| state(&mut cluster, peer)), before.map(|(boot, rest)| (boot + 1, rest)));
    cluster.extend_to(&["first", "second"]);
}

#[test]
fn a_conflicting_suffix_is_replaced_for_good() {
    let mut cluster = Cluster::new();
    cluster.extend_to(&["first"]);
    let deposed = cluster.leader();
    cluster.isolated = Some(deposed);
    (0..5).for_each(|_| cluster.host(deposed).propose(GROUP, "uncommitted", ()));
    cluster.extend_to(&["first", "second"]);
    assert!(key_of(cluster.backend(deposed), "uncommitted").is_some());
    cluster.isolated = None;
    cluster.converge(&["first", "second"]);
    assert_eq!(key_of(cluster.backend(deposed), "uncommitted"), None);
    cluster.restart(deposed);
    cluster.extend_to(&["first", "second", "third"]);
}

#[test]
fn a_lagging_follower_gets_entries_that_are_no_longer_cached() {
    let mut cluster = Cluster::new();
    cluster.isolated = Some(cluster.follower());
    cluster.extend_to(&["first"]);
    cluster.extend_to(&["first", "second"]);
    (cluster.isolated, cluster.reads) = (None, 0);
    cluster.converge(&["first", "second"]);
    assert!(cluster.reads > 0);
    assert!(!cluster.events.iter().any(|(_, event)| matches!(event, Event::SnapshotInstalled(..))));
}

#[test]
fn compaction_deletes_entries_and_a_lagging_follower_installs_a_snapshot() {
    let mut cluster = Cluster::new();
    cluster.extend_to(&["first"]);
    let (leader, lagging) = (cluster.leader(), cluster.follower());
    cluster.isolated = Some(lagging);
    cluster.extend_to(&["first", "second"]);
    cluster.host(leader).compact(GROUP);
    cluster.await_event(leader, |event| matches!(event, Event::Compacted(..)));
    cluster.isolated = None;
    cluster.await_event(lagging, |event| matches!(event, Event::SnapshotInstalled(..)));
    for peer in [leader, lagging] {
        assert_eq!(items(cluster.backend(peer), keys_of(GROUP)).len(), 1, "only the hard state is left");
    }
    cluster.extend_to(&["first", "second", "third"]);
    PEERS.into_iter().for_each(|peer| cluster.restart(peer));
    cluster.extend_to(&["first", "second", "third", "fourth"]);
}

#[test]
fn a_write_to_a_full_disk_is_retried_and_any_other_failure_stops_the_replica() {
    let mut cluster = Cluster::new();
    cluster.extend_to(&["first"]);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.backend(follower).fail_writes(Some(DiskError::Full));
    cluster.host(leader).propose(GROUP, "second", ());
    cluster.await_event(follower, |event| matches!(event, Event::DiskFull(true)));
    cluster.backend(follower).fail_writes(None);
    cluster.converge(&["first", "second"]);

    cluster.backend(follower).fail_writes(Some(DiskError::Failed("broken".into())));
    cluster.host(leader).propose(GROUP, "third", ());
    cluster.await_event(follower, |event| {
        matches!(event, Event::Failed(GROUP, ReplicaError::Write(WriteFault::WriteFailed)))
    });
    let mut parts = cluster.stop(follower);
    assert!(open(follower, parts.clone(), cluster.now).unwrap_err().to_string().ends_with("broken"));
    parts.0.fail_writes(None);
    cluster.resume(follower, parts);
    cluster.converge(&["first", "second", "third"]);
}

#[test]
fn a_removal_deletes_only_its_group_even_if_a_crash_interrupts_it() {
    let (mut cluster, other) = (Cluster::new(), GroupId(2));
    cluster.found(other);
    cluster.extend_to(&["first"]);
    cluster.host(1).remove_group(other, ReplicaId(1)).unwrap();
    cluster.await_event(1, |event| matches!(event, Event::GroupRemoved(_)));

    // The full disk holds the removal between its tombstone and its write to the log.
    cluster.backend(2).fail_writes(Some(DiskError::Full));
    cluster.host(2).remove_group(other, ReplicaId(2)).unwrap();
    cluster.await_event(2, |event| matches!(event, Event::DiskFull(true)));
    cluster.turn(2);
    cluster.backend(2).fail_writes(None);
    assert!(!items(cluster.backend(2), keys_of(other)).is_empty());

    for peer in [1, 2, 2] {
        cluster.restart(peer);
        assert_eq!(items(cluster.backend(peer), keys_of(other)), []);
        assert_eq!(cluster.host(peer).groups(), [GROUP]);
        let added = cluster.host(peer).add_group(group(other, peer, Start::Join));
        assert_eq!(added, Err(StartError::Replica(ReplicaError::Removed)));
    }
    cluster.extend_to(&["first", "second"]);
}

#[test]
fn another_owner_an_unfinished_recovery_and_a_lost_log_are_refused() {
    let mut cluster = Cluster::new();
    cluster.extend_to(&["first"]);
    cluster.host(1).compact(GROUP);
    cluster.run_until(|cluster| !cluster.hosts[&1].1.snapshots.disk.list().unwrap().is_empty());
    let ((log, snapshots), now) = (cluster.stop(1), cluster.now);
    assert_eq!(
        open(2, (log.clone(), snapshots.clone()), now).unwrap_err(),
        StartError::OtherMember(PeerId(1))
    );
    let foreign = Host::<Journal, ()>::open_with_log(
        Config::new("other"),
        PeerId(1),
        log.clone(),
        snapshots.clone(),
        now,
    );
    assert_eq!(foreign.unwrap_err(), StartError::OtherCluster);

    let mut unfinished = snapshots.clone();
    unfinished.create_zeroed("incomplete", 0).unwrap();
    assert!(open(1, (log, unfinished), now).unwrap_err().to_string().contains("unfinished recovery"));

    let (mut host, _) = open(1, (MemLogBackend::new(), snapshots), now).unwrap();
    assert_eq!(
        host.add_group(group(GROUP, 1, Start::Join)),
        Err(StartError::Replica(ReplicaError::LogMissing))
    );
}

/// Alters the stored copy of a command, and returns its index.
fn corrupt(backend: &mut MemLogBackend, command: &str) -> u64 {
    let key = key_of(backend, command).unwrap();
    let mut value = items(backend, key..=key)[0].1.to_vec();
    let middle = value.len() / 2;
    value[middle] ^= 1;
    backend.write(&[LogChange::Put(key, value.into())]).unwrap();
    key.index.0
}

#[test]
fn a_corrupt_entry_fails_the_start() {
    let mut cluster = Cluster::new();
    cluster.extend_to(&["first"]);
    let index = corrupt(cluster.backend(1), "first");
    let error = open(1, cluster.stop(1), cluster.now).unwrap_err().to_string();
    assert!(
        error.contains(&format!("entry {index} of group 1 is corrupt; next: delete this member's data")),
        "{error}"
    );
}

#[test]
fn a_leader_sends_a_snapshot_in_place_of_a_corrupt_entry() {
    let mut cluster = Cluster::new();
    let leader = cluster.leader();
    cluster.isolated = Some(cluster.follower());
    cluster.extend_to(&["first"]);
    corrupt(cluster.backend(leader), "first");
    cluster.isolated = None;
    cluster
        .await_event(leader, |event| matches!(event, Event::Warning(_, text) if text.contains("is corrupt")));
    cluster.converge(&["first"]);
    cluster.restart(leader);
    cluster.extend_to(&["first", "second"]);
}

#[cfg(feature = "disk")]
#[test]
fn other_threads_run_the_tasks_of_a_boxed_backend() {
    let directory = tempfile::tempdir().unwrap();
    let log: Box<dyn LogBackend + Send> = Box::new(MemLogBackend::new());
    let snapshots = Disks::directory(directory.path()).unwrap().snapshots;
    let (mut host, storage) =
        Host::open_with_log(config(), PeerId(1), log, snapshots, Duration::ZERO).unwrap();
    let (storage, mut replies): (SharedStorage, _) = (storage.shared(), Vec::new());
    host.add_group(group(GROUP, 1, Start::Bootstrap(vec![ReplicaId(1)]))).unwrap();
    for now in (0..200).map(|step| Duration::from_millis(10 * step)) {
        while let Some(action) = host.poll(now) {
            match action {
                Action::Task(task) => {
                    host.complete(std::thread::scope(|scope| {
                        scope.spawn(|| storage.run(task)).join().unwrap()
                    }));
                }
                Action::Reply { result, .. } => {
                    replies.push(result.map(|response| response.value));
                    host.compact(GROUP);
                }
                Action::Event(event) => {
                    if matches!(*event, Event::Role(_, report) if report.role == RoleKind::Leader) {
                        host.propose(GROUP, "first", ());
                    }
                }
                other => panic!("{other:?}"),
            }
        }
    }
    let status = host.replica(GROUP).unwrap().status();
    assert_eq!((replies, status.start), (vec![Ok(1)], status.last));
}
