//! Startup and crash recovery from the log and the snapshot files.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use kotoba_consensus::raft::{Now, PeerId, Restored};
use kotoba_storage::{
    disk::AppendDisk,
    wal::{
        GroupWrite, LogId, LogIndex, RecoveredGroup, Recovery, WalOptions, WalWriter, WriteError,
        WriteReceipt,
    },
};

use super::{Effects, Engine, Origin, Staged, lifecycle::Registry, writes::Writes};
use crate::{
    BackendLogStore, BackendStorage, ClusterId, Config, Disks, GroupConfig, LogBackend, LogStore,
    ReplicaError, SnapshotStore, StartError, StateMachine, Storage,
    replicas::{ReplicaSet, configurations, finish_removals, lost_records, removal, was_never_logged},
    storage::{Checkpoints, Listing},
};

/// Bytes of entries that a group loads ahead of its state machine.
const APPLY_WINDOW_BYTES: u64 = 4 << 20;

/// Opened disks, and an engine that has no groups yet.
#[derive(Debug)]
pub struct Recovered<M: StateMachine, T, D> {
    /// The engine.
    pub engine: Engine<M, T>,
    /// Its storage.
    pub storage: Storage<D>,
    /// The recovered log.
    pub log: Recovery,
    /// The log as it was before new groups were written, if there were any.
    pub log_before: Option<Recovery>,
}

/// Opens the disks, and writes the initial state of new groups. `initial_state` returns that state, or `None` if the group must exist.
///
/// # Errors
/// If the disks fail, or belong to another host.
pub fn open<M: StateMachine, T, D: AppendDisk>(
    config: Config,
    peer: PeerId,
    Disks { log, mut snapshots }: Disks<D>,
    groups: &[GroupConfig<M>],
    initial_state: impl Fn(&GroupConfig<M>) -> Option<Restored>,
) -> Result<Recovered<M, T, D>, StartError> {
    let cluster = config.cluster;
    let (mut writer, mut log, listing) = open_disks(&config, peer, log, &mut snapshots)?;
    let registry = Registry::new(listing, &log);
    let groups = groups.iter().filter(|group| !registry.is_removed(group));
    groups
        .clone()
        .try_for_each(|group| log.groups.get(&group.group).map_or(Ok(()), |log| check_replica(group, log)))?;
    let new = groups.filter(|group| {
        group.danger_discard || was_never_logged(&log, group.group) && !registry.has_state(group)
    });
    let writes: Vec<_> =
        new.filter_map(|group| Some(GroupWrite::beginning(group.group, &initial_state(group)?))).collect();
    let mut log_before = None;
    if !writes.is_empty() {
        // The log is reopened, so that new groups take the same path as restarted ones.
        writer.write(&writes).map_err(StartError::Write)?;
        let disk = writer.close().map_err(StartError::Write)?;
        log_before = Some(log);
        (writer, log) = WalWriter::open(disk, log_options(&config, peer)).map_err(StartError::Log)?;
    }
    let origin = Origin(peer, log.boot);
    let engine = Engine::new(config, origin, registry, &log);
    let snapshots = SnapshotStore { disk: snapshots, cluster, origin };
    let storage = Storage { log: LogStore::new(writer, origin), snapshots };
    Ok(Recovered { engine, storage, log, log_before })
}

type OpenedWithLog<M, T, L, D> = (Engine<M, T>, BackendStorage<L, D>);

/// Opens a log in a backend, and the snapshot directory. The stored groups wait for `add_group`.
pub(crate) fn open_with_log<M: StateMachine, T, L: LogBackend, D: AppendDisk>(
    config: Config,
    peer: PeerId,
    backend: L,
    mut snapshots: D,
) -> Result<OpenedWithLog<M, T, L, D>, StartError> {
    let (mut store, mut log) = BackendLogStore::open(backend, config.cluster, peer)?;
    let listing = open_snapshots(&mut snapshots, |removals| {
        removals.iter().for_each(|write| _ = log.groups.remove(&write.group));
        store.write(removals)
    })?;
    let snapshots = SnapshotStore { disk: snapshots, cluster: config.cluster, origin: store.origin };
    let mut engine = Engine::new(config, store.origin, Registry::new(listing, &log), &log);
    // A backend with any damage does not open, so no group has entries to repair.
    engine.registry.logs =
        log.groups.into_iter().map(|(id, log)| (id, (log, Some(BTreeSet::new())))).collect();
    Ok((engine, BackendStorage { log: store, snapshots }))
}

/// Opens the log, lists the snapshots, and finishes the removals that a crash has interrupted.
pub(crate) fn open_disks<D: AppendDisk>(
    config: &Config,
    peer: PeerId,
    log: D,
    snapshots: &mut D,
) -> Result<(WalWriter<D>, Recovery, Listing), StartError> {
    let (mut writer, mut log) = WalWriter::open(log, log_options(config, peer)).map_err(StartError::Log)?;
    check_owner(log.log_id, config.cluster, peer)?;
    let listing = open_snapshots(snapshots, |removals| finish_removals(&mut writer, &mut log, removals))?;
    Ok((writer, log, listing))
}

/// Lists the snapshots, and finishes the removals that a crash has interrupted. `write` makes those removals durable in the log.
fn open_snapshots(
    snapshots: &mut impl AppendDisk,
    write: impl FnOnce(&[GroupWrite]) -> Result<WriteReceipt, WriteError>,
) -> Result<Listing, StartError> {
    let mut listing = Listing::read(snapshots).map_err(StartError::Disk)?;
    if listing.is_incomplete {
        return Err(StartError::Config(
            "the directory is an unfinished recovery; delete it and recover again",
        ));
    }
    if !listing.removing.is_empty() {
        let removals: Vec<_> = listing.removing.iter().map(|it| removal(it.group)).collect();
        write(&removals).map_err(StartError::Write)?;
        listing.removing.iter().try_for_each(|it| it.finish(snapshots)).map_err(StartError::Disk)?;
        listing = Listing::read(snapshots).map_err(StartError::Disk)?;
    }
    Ok(listing)
}

fn log_options(config: &Config, peer: PeerId) -> WalOptions {
    let segment_bytes = config.segment_bytes;
    WalOptions { log_id: log_id(config.cluster, peer), segment_bytes, rewrite_bytes_max: segment_bytes / 4 }
}

/// The id of a peer's log, which encodes the cluster and the peer.
#[must_use]
pub fn log_id(cluster: ClusterId, peer: PeerId) -> LogId {
    LogId((u128::from(cluster.0) << 64 | u128::from(peer.0)).to_be_bytes())
}

pub(crate) fn check_owner(log: LogId, cluster: ClusterId, peer: PeerId) -> Result<(), StartError> {
    let id = u128::from_be_bytes(log.0);
    match (ClusterId((id >> 64) as u64), PeerId(id as u64)) {
        (owner, _) if owner != cluster => Err(StartError::OtherCluster),
        (_, owner) if owner != peer => Err(StartError::OtherMember(owner)),
        _ => Ok(()),
    }
}

/// Rejects settings that would make a known member forget what it has stored.
pub(super) fn check_replica<M>(group: &GroupConfig<M>, log: &RecoveredGroup) -> Result<(), StartError> {
    match configurations(log).find(|members| members.is_member(group.replica)) {
        Some(_) if group.danger_discard => Err(StartError::Config(
            "danger_discard needs a new replica id, and must be set for one start only",
        )),
        Some(members) if members.is_witness(group.replica) != group.machine.is_none() => {
            Err(StartError::Config("a witness cannot become a full replica, nor a full replica a witness"))
        }
        _ => Ok(()),
    }
}

impl<M> Registry<M> {
    fn new(listing: Listing, log: &Recovery) -> Self {
        Self {
            logs: BTreeMap::new(),
            files: listing.files,
            tombstones: listing.removed,
            damage: lost_records(log),
            cleared: BTreeSet::new(),
            owners: BTreeMap::new(),
            starting: BTreeMap::new(),
            removals: BTreeMap::new(),
            is_shut_down: false,
        }
    }
}

impl<M: StateMachine, T> Engine<M, T> {
    fn new(config: Config, origin: Origin, registry: Registry<M>, log: &Recovery) -> Self {
        Self {
            replicas: ReplicaSet::new(LogIndex::of_recovery(log, config.cache_bytes), APPLY_WINDOW_BYTES),
            registry,
            groups: BTreeMap::new(),
            writes: Writes::default(),
            staged: Staged::Nothing,
            effects: Effects::new(origin),
            config,
        }
    }
}

impl<M: StateMachine, T, D: AppendDisk> Recovered<M, T, D> {
    /// Restores a group's state and starts its replica.
    ///
    /// # Errors
    /// If the group's data is missing, and the errors of [`ReplicaSet::recover`].
    pub fn start(&mut self, now: Now, mut group: GroupConfig<M>, seed: u64) -> Result<(), ReplicaError> {
        let (id, engine) = (group.group, &mut self.engine);
        if engine.registry.is_removed(&group) {
            return Err(ReplicaError::Removed);
        }
        let log = self.log.groups.get(&id).ok_or(ReplicaError::LogMissing)?;
        let files = engine.registry.files.get(&id).map_or(&[][..], Vec::as_slice);
        let checkpoints =
            Checkpoints { disk: &self.storage.snapshots.disk, cluster: engine.config.cluster, log, files };
        let state = checkpoints.recover(group.machine.as_mut());
        engine.resume(now, (group, seed), (log, self.storage.log.writer.begin_repair(id)), state)
    }

    /// Keeps the groups that were not started for `add_group`.
    pub(crate) fn finish(self) -> (Engine<M, T>, Storage<D>) {
        let Self { mut engine, mut storage, log, .. } = self;
        for (id, log) in log.groups.into_iter().filter(|(id, _)| !engine.groups.contains_key(id)) {
            engine.registry.logs.insert(id, (log, storage.log.writer.begin_repair(id)));
        }
        (engine, storage)
    }
}
