//! Starting from what the disks hold.

use alloc::{
    collections::{BTreeMap, VecDeque},
    format,
    string::ToString as _,
    vec::Vec,
};

use kotoba_consensus::{
    multiraft::Node,
    raft::{Configuration, GroupId, Index, Now, PeerId, Position, Replica, Restored, Settings},
};
use kotoba_storage::{
    disk::{AppendDisk, DiskError, ReadDisk},
    wal::{GroupWrite, LogId, LogIndex, RecoveredGroup, Recovery, WalOptions, WalWriter},
};

use super::{
    Effects, Engine, FileName, Group, Origin, SnapshotFile, Staged, checkpoint::Snapshots, writes::Writes,
};
use crate::{
    ClusterId, Config, Disks, Event, GroupConfig, LogStore, ReplicaError, SnapshotReader, SnapshotStore,
    StartError, StateMachine, Storage,
};

/// Opened disks, and an engine that has no groups yet.
#[derive(Debug)]
pub struct Recovered<M: StateMachine, T, D> {
    /// The engine.
    pub engine: Engine<M, T>,
    /// Its storage.
    pub storage: Storage<D>,
    /// What the log holds.
    pub log: Recovery,
    /// What it held before new groups were written, if any were.
    pub log_before: Option<Recovery>,
    files: BTreeMap<GroupId, Vec<FileName>>,
}

/// Opens the disks, and writes the first state of new groups. `first_state` returns it, or `None` if the group must exist.
///
/// # Errors
/// If the disks fail, or belong to another host.
pub fn open<M: StateMachine, T, D: AppendDisk>(
    config: Config,
    peer: PeerId,
    Disks { log, mut snapshots }: Disks<D>,
    groups: &[GroupConfig<M>],
    first_state: impl Fn(&GroupConfig<M>) -> Option<Restored>,
) -> Result<Recovered<M, T, D>, StartError> {
    let cluster = config.cluster;
    let options = WalOptions {
        log_id: log_id(cluster, peer),
        segment_bytes: config.segment_bytes,
        rewrite_bytes_max: config.segment_bytes / 4,
    };
    let (mut writer, mut log) = WalWriter::open(log, options).map_err(StartError::Log)?;
    check_owner(log.log_id, cluster, peer)?;
    groups.iter().try_for_each(|group| check_replica(group, &log))?;
    let files = list_snapshots(&mut snapshots).map_err(StartError::Disk)?;
    // A replica that begins anew under its old id would break its promises, so any trace of an earlier life forbids it.
    let is_new = |group: &GroupConfig<M>| {
        let has_state = group.machine.as_ref().and_then(M::durable_index) > Some(Index::ZERO);
        let has_files = log.groups.contains_key(&group.group) || files.contains_key(&group.group);
        !has_state && !has_files && log.damage.is_empty()
    };
    let new = groups.iter().filter(|group| group.danger_discard || is_new(group));
    let writes: Vec<_> =
        new.filter_map(|group| Some(GroupWrite::beginning(group.group, &first_state(group)?))).collect();
    let mut log_before = None;
    if !writes.is_empty() {
        // Reopened, new groups take the same path as restarted ones.
        writer.write(&writes).map_err(StartError::Write)?;
        let disk = writer.close().map_err(StartError::Write)?;
        log_before = Some(log);
        (writer, log) = WalWriter::open(disk, options).map_err(StartError::Log)?;
    }
    let origin = Origin(peer, log.boot);
    let engine = Engine {
        node: Node::new(),
        log: LogIndex::of_recovery(&log, config.cache_bytes),
        groups: BTreeMap::new(),
        writes: Writes::default(),
        staged: Staged::Nothing,
        effects: Effects { origin, queue: VecDeque::new() },
        config,
    };
    let snapshots = SnapshotStore { disk: snapshots, cluster, origin };
    let storage = Storage { log: LogStore::new(writer, origin), snapshots };
    Ok(Recovered { engine, storage, log, log_before, files })
}

/// The id of a peer's log, which records whose it is.
#[must_use]
pub fn log_id(cluster: ClusterId, peer: PeerId) -> LogId {
    LogId((u128::from(cluster.0) << 64 | u128::from(peer.0)).to_be_bytes())
}

fn check_owner(log: LogId, cluster: ClusterId, peer: PeerId) -> Result<(), StartError> {
    let id = u128::from_be_bytes(log.0);
    match (ClusterId((id >> 64) as u64), PeerId(id as u64)) {
        (owner, _) if owner != cluster => Err(StartError::OtherCluster),
        (_, owner) if owner != peer => Err(StartError::OtherMember(owner)),
        _ => Ok(()),
    }
}

/// Refuses settings that would make a known member forget what it has stored.
fn check_replica<M>(group: &GroupConfig<M>, log: &Recovery) -> Result<(), StartError> {
    let mut stored = log.groups.get(&group.group).into_iter().flat_map(configurations);
    match stored.find(|members| members.is_member(group.replica)) {
        Some(_) if group.danger_discard => Err(StartError::Config(
            "danger_discard needs a new replica id, and must be set for one start only",
        )),
        Some(members) if members.is_witness(group.replica) != group.machine.is_none() => {
            Err(StartError::Config("a witness cannot become a full replica, nor a full replica a witness"))
        }
        _ => Ok(()),
    }
}

fn configurations(log: &RecoveredGroup) -> impl Iterator<Item = &Configuration> {
    [&log.start.configuration].into_iter().chain(log.configurations.iter().map(|entry| &entry.configuration))
}

fn list_snapshots(disk: &mut impl AppendDisk) -> Result<BTreeMap<GroupId, Vec<FileName>>, DiskError> {
    // A process that was killed right after a rename leaves a name that a power failure could still take back.
    if !mutant!(M241) {
        disk.sync_dir()?;
    }
    let mut files = BTreeMap::<_, Vec<_>>::new();
    for name in disk.list()?.iter().filter_map(|name| FileName::parse(name)) {
        files.entry(name.group).or_default().push(name);
    }
    Ok(files)
}

impl<M: StateMachine, T, D: AppendDisk> Recovered<M, T, D> {
    /// Restores a group's state and starts its replica.
    ///
    /// # Errors
    /// If its data is missing, damaged beyond repair or inconsistent. A replica with a damaged log is started all the same if
    /// possible: it neither votes nor stores anything, but directs clients to the leader.
    pub fn start(&mut self, now: Now, group: GroupConfig<M>, seed: u64) -> Result<(), ReplicaError> {
        let GroupConfig { group: id, replica, mut machine, routes, .. } = group;
        let found = self.log.groups.get(&id).ok_or(ReplicaError::LogMissing)?;
        let lacking = self.storage.log.writer.mend(id);
        let damage = lacking.is_none().then_some(ReplicaError::LogDamaged(found.damage));
        let engine = &mut self.engine;
        let mut snapshots = Snapshots::default();
        snapshots.files = self.files.remove(&id).unwrap_or_default();
        let applied = match &mut machine {
            Some(machine) => {
                engine.restore_state(&self.storage.snapshots.disk, found, &mut snapshots, machine)
            }
            None => Ok(found.start.position.index),
        };
        let applied = applied.map_err(|error| damage.clone().unwrap_or(error))?;
        let Config { timing, limits, .. } = engine.config;
        let settings =
            Settings { id: replica, boot: self.log.boot, seed, timing, limits, witness: machine.is_none() };
        let restored = Restored { damaged: damage.is_some(), ..found.restored(applied) };
        let lacking = lacking.filter(|_| !mutant!(M242)).unwrap_or_default();
        let own = Replica::recover_lacking(settings, restored, lacking, now)
            .map_err(|error| damage.clone().unwrap_or(ReplicaError::Inconsistent(error)))?;
        let members: Vec<_> = configurations(found).flat_map(Configuration::members).collect();
        if let Some(index) = own.lacking().next().filter(|_| members.iter().all(|member| *member == replica))
        {
            return Err(ReplicaError::LastCopyDamaged(index));
        }
        if let count @ 1.. = own.lacking().count() {
            engine.effects.event(Event::Repairing(id, count));
        }
        let term = found.index.term_at(applied).unwrap_or(found.start.position.term);
        let mut group = Group::new(machine, Position::new(applied, term), snapshots);
        (group.damaged, group.failed) = (damage.is_some(), damage.is_some());
        group.learned_routes = routes.is_none().then(Vec::new);
        engine.groups.insert(id, group);
        engine.node.add_group(id, own, routes.unwrap_or_default());
        engine.log.applied(id, applied);
        [replica].into_iter().chain(members).for_each(|member| engine.learn_route(id, member));
        damage.map_or(Ok(()), Err)?;
        engine.collect_garbage(id);
        Ok(())
    }
}

impl<M: StateMachine, T> Engine<M, T> {
    /// Restores the newest intact snapshot that the log continues, if the machine needs one. Returns the applied index.
    fn restore_state(
        &mut self,
        disk: &dyn ReadDisk,
        log: &RecoveredGroup,
        snapshots: &mut Snapshots,
        machine: &mut M,
    ) -> Result<Index, ReplicaError> {
        let (durable, start) = (machine.durable_index(), log.start.position.index);
        let applied = log.start.covering(durable.unwrap_or_default());
        if durable >= Some(start) {
            return Ok(applied);
        }
        let mut unreadable = Vec::new();
        let mut candidates = Vec::new();
        for &name in &snapshots.files {
            match SnapshotFile::open(disk, name, self.config.cluster) {
                // A received snapshot whose installation was not logged may lie beyond the log.
                Ok(file) if log.index.holds(file.position) || mutant!(M222) => candidates.push(file),
                Ok(_) | Err(DiskError::NotFound) => {}
                Err(error) => unreadable.push((name, error)),
            }
        }
        candidates.sort_by_key(|file| file.position.index);
        // Verified first, so that a damaged file leaves the machine as it is for an older one, or for the log.
        let intact = |file: &SnapshotFile| {
            file.verify(disk).map_err(|error| unreadable.push((file.name, error))).is_ok()
        };
        snapshots.checkpoint = candidates.into_iter().rfind(intact);
        let failed = |name: FileName, reason| ReplicaError::Restore { file: name.complete(), reason };
        for (name, error) in unreadable {
            if snapshots.checkpoint.is_none() && applied < start {
                return Err(failed(name, error.to_string()));
            }
            self.effects.warn(name.group, format!("recovering without {}: {error}", name.complete()));
        }
        let Some(file) = snapshots.checkpoint else {
            return Ok(if mutant!(M243) { start } else { applied });
        };
        SnapshotReader::restore(disk, file, machine).map_err(|error| failed(file.name, error.to_string()))?;
        snapshots.checkpoint.take_if(|file| machine.durable_index() >= Some(file.position.index));
        Ok(file.position.index)
    }
}
