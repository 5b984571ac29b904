//! Starting and removing groups.
//!
//! A removal first stores a [tombstone](Tombstone), so that a restart finishes it and the replica never restarts without its votes.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    format,
    vec::Vec,
};
use core::time::Duration;

use kotoba_consensus::raft::{Configuration, GroupId, Index, Now, Position, ReplicaId, Restored, Settings};
use kotoba_storage::wal::{Damage, DiskError, RecoveredGroup};

use super::{Engine, FileName, Group, SnapshotJob, Step, checkpoint::Snapshots, recovery::check_replica};
use crate::{
    Event, GroupConfig, ReplicaError, StartError, StateMachine,
    replicas::{StoredReplica, configurations},
    storage::{RecoveredState, Tombstone},
};

/// How long a removal waits after a disk error.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const BUSY: StartError = StartError::Config(
    "the group is being added or removed; wait for its event, and restart after a failure",
);

/// The groups that are not running: stored, starting, being removed or removed.
#[derive(Clone, Debug)]
pub(super) struct Registry<M> {
    /// Logs whose replica was not started, with the entries to repair.
    pub(super) logs: BTreeMap<GroupId, (RecoveredGroup, Option<BTreeSet<Index>>)>,
    /// The snapshot files of such groups.
    pub(super) files: BTreeMap<GroupId, Vec<FileName>>,
    pub(super) tombstones: BTreeSet<Tombstone>,
    /// Lost log records, which may have belonged to any group.
    pub(super) damage: Option<Damage>,
    /// Groups that were removed since this start, so `damage` cannot hide any state of theirs.
    pub(super) cleared: BTreeSet<GroupId>,
    /// The replica ids passed to attempted starts, successful or not. The log does not store replica ids.
    pub(super) owners: BTreeMap<GroupId, ReplicaId>,
    /// Groups that are starting, with the initial state of new ones.
    pub(super) starting: BTreeMap<GroupId, (GroupConfig<M>, Option<Restored>)>,
    pub(super) removals: BTreeMap<GroupId, (Tombstone, Phase)>,
    pub(super) is_shut_down: bool,
}

/// What a removal waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Tombstone,
    Log,
    Tasks,
    Files,
}

impl<M: StateMachine> Registry<M> {
    pub(super) fn is_removed(&self, group: &GroupConfig<M>) -> bool {
        self.tombstones.contains(&Tombstone { group: group.group, replica: group.replica })
            && !mutant!(RemovedReplicaRestarts)
    }

    /// Whether a snapshot file or the state machine's storage shows that the group has run here before.
    pub(super) fn has_state(&self, group: &GroupConfig<M>) -> bool {
        group.machine.as_ref().and_then(M::durable_index) > Some(Index::ZERO)
            || self.files.contains_key(&group.group)
    }

    fn check_idle(&self, id: GroupId) -> Result<(), StartError> {
        if self.is_shut_down {
            return Err(StartError::Config("the host is shut down"));
        }
        if self.starting.contains_key(&id) || self.removals.contains_key(&id) { Err(BUSY) } else { Ok(()) }
    }
}

impl<M: StateMachine, T> Engine<M, T> {
    pub(crate) fn stored_groups(&self) -> Vec<GroupId> {
        let all: BTreeSet<_> = self.groups.keys().chain(self.registry.logs.keys()).copied().collect();
        all.into_iter().filter(|id| !self.registry.removals.contains_key(id)).collect()
    }

    /// The groups that are removed or being removed.
    pub fn removed_groups(&self) -> impl Iterator<Item = GroupId> {
        let removed = self.registry.tombstones.iter().map(|tombstone| tombstone.group);
        removed.chain(self.registry.removals.keys().copied())
    }

    pub(crate) fn add_group(
        &mut self,
        mut group: GroupConfig<M>,
        first: Option<Restored>,
    ) -> Result<(), StartError> {
        let (id, registry) = (group.group, &mut self.registry);
        registry.check_idle(id)?;
        if self.groups.contains_key(&id) {
            return Err(StartError::Config("the group was started already"));
        } else if group.danger_discard {
            return Err(StartError::Config("danger_discard works only in open; call remove_group instead"));
        } else if registry.is_removed(&group) {
            return Err(StartError::Replica(ReplicaError::Removed));
        }
        if let Some((log, _)) = registry.logs.get(&id) {
            check_replica(&group, log)?;
            let files = registry.files.get(&id).cloned().unwrap_or_default();
            self.effects
                .snapshot_task(id, SnapshotJob::Recover(Box::new(log.clone()), files, group.machine.take()));
            registry.starting.insert(id, (group, None));
            return Ok(());
        }
        if registry.damage.is_some() && !registry.cleared.contains(&id) {
            return Err(StartError::Replica(ReplicaError::LogDamaged(registry.damage)));
        }
        let first = first
            .filter(|_| !registry.has_state(&group))
            .ok_or(StartError::Replica(ReplicaError::LogMissing))?;
        self.replicas.create(id, &first);
        registry.owners.insert(id, group.replica);
        registry.starting.insert(id, (group, Some(first)));
        Ok(())
    }

    /// Starts a new group once its initial state is durable.
    pub(super) fn created(&mut self, now: Now, id: GroupId) {
        let Some((group, Some(first))) = self.registry.starting.remove(&id) else { return };
        let (applied, members) = (first.start.position, first.start.configuration.members());
        let settings = self.settings(&group, self.config.seed_of(id));
        self.replicas.begin(now, id, settings, first, group.routes.clone().unwrap_or_default());
        self.insert(group, applied, Snapshots::default(), members);
        self.effects.event(Event::GroupAdded(id));
    }

    /// Starts a stored group once the task that restores its state machine has ended.
    pub(super) fn state_recovered(
        &mut self,
        now: Now,
        id: GroupId,
        machine: Option<M>,
        state: Result<RecoveredState, ReplicaError>,
    ) {
        let Some((group, _)) = self.registry.starting.remove(&id) else { return };
        let (log, repairable) = self.registry.logs.remove(&id).expect("only a stored group is recovered");
        let (group, seed) = (GroupConfig { machine, ..group }, self.config.seed_of(id));
        let result = self.resume(now, (group, seed), (&log, repairable.clone()), state);
        if !self.groups.contains_key(&id) {
            self.registry.logs.insert(id, (log, repairable));
        }
        self.effects.event(result.map_or_else(|error| Event::Failed(id, error), |()| Event::GroupAdded(id)));
    }

    /// Starts a stored replica.
    pub(super) fn resume(
        &mut self,
        now: Now,
        (group, seed): (GroupConfig<M>, u64),
        (log, repairable): (&RecoveredGroup, Option<BTreeSet<Index>>),
        state: Result<RecoveredState, ReplicaError>,
    ) -> Result<(), ReplicaError> {
        let id = group.group;
        self.registry.owners.insert(id, group.replica);
        let RecoveredState { applied, checkpoint, warnings } =
            state.map_err(
                |error| if repairable.is_none() { ReplicaError::LogDamaged(log.damage) } else { error },
            )?;
        warnings.into_iter().for_each(|warning| self.effects.warn(id, warning));
        let (settings, routes) = (self.settings(&group, seed), group.routes.clone().unwrap_or_default());
        let commit = group.machine.as_ref().and_then(M::replay_end);
        let stored = StoredReplica { log, repairable, applied, commit };
        let result = self.replicas.recover(now, id, settings, stored, routes);
        let Some(own) = self.node().replica(id) else { return result };
        let commit = own.commit();
        if let count @ 1.. = own.lacking().count() {
            self.effects.event(Event::Repairing(id, count));
        }
        let mut snapshots = Snapshots::default();
        (snapshots.checkpoint, snapshots.files) =
            (checkpoint, self.registry.files.remove(&id).unwrap_or_default());
        let applied = Position::new(applied, log.index.term_at(applied).unwrap_or(log.start.position.term));
        self.insert(
            group,
            applied,
            snapshots,
            configurations(log).flat_map(Configuration::members).collect(),
        );
        // The replay cannot wait for a quorum, which may itself wait for this replica's snapshot.
        if commit > applied.index {
            self.replicas.apply_through(id, commit);
        }
        result.inspect(|()| self.collect_garbage(id))
    }

    fn settings(&self, group: &GroupConfig<M>, seed: u64) -> Settings {
        let (timing, limits, witness) =
            (self.config.timing, self.config.core_limits(), group.machine.is_none());
        Settings { id: group.replica, boot: self.effects.origin.1, seed, timing, limits, witness }
    }

    fn insert(
        &mut self,
        config: GroupConfig<M>,
        applied: Position,
        snapshots: Snapshots,
        members: Vec<ReplicaId>,
    ) {
        let GroupConfig { group: id, replica, machine, routes, .. } = config;
        let mut group = Group::new(machine, applied, snapshots);
        group.failed = self.replicas.is_damaged(id);
        group.learned_routes = routes.is_none().then(Vec::new);
        self.groups.insert(id, group);
        [replica].into_iter().chain(members).for_each(|member| self.learn_route(id, member));
    }

    pub(crate) fn remove_group(
        &mut self,
        now: Now,
        id: GroupId,
        replica: ReplicaId,
    ) -> Result<(), StartError> {
        let tombstone = Tombstone { group: id, replica };
        self.registry.check_idle(id)?;
        // This replica is removed already. Any data of the group now belongs to a successor.
        if self.registry.tombstones.contains(&tombstone) {
            self.effects.event(Event::GroupRemoved(id));
            return Ok(());
        }
        let unstarted = self.registry.logs.contains_key(&id).then_some(ReplicaId(self.effects.origin.0.0));
        if self.registry.owners.get(&id).copied().or(unstarted).is_some_and(|owner| owner != replica) {
            return Err(StartError::Config(
                "this host has another replica of the group; one with routes must be started before its removal",
            ));
        }
        if let Some(group) = self.groups.get_mut(&id) {
            (group.failed, group.stopped) = (true, true);
            self.replicas.stop(id);
            self.expire(now, id);
        }
        self.registry.removals.insert(id, (tombstone, Phase::Tombstone));
        self.advance_removal(id);
        Ok(())
    }

    /// Issues the task for a removal's current phase.
    pub(super) fn advance_removal(&mut self, id: GroupId) {
        match self.registry.removals.get_mut(&id) {
            Some((tombstone, Phase::Tombstone)) => {
                self.effects.snapshot_task(id, SnapshotJob::BeginRemoval(*tombstone));
            }
            Some((tombstone, phase @ (Phase::Tasks | Phase::Files)))
                if !self.effects.tasks.contains_key(&id) =>
            {
                *phase = Phase::Files;
                self.effects.snapshot_task(id, SnapshotJob::FinishRemoval(*tombstone));
            }
            Some(_) | None => {}
        }
    }

    /// Advances a removal once the group is durably removed from the log.
    pub(super) fn log_removed(&mut self, id: GroupId) {
        self.registry.removals.entry(id).and_modify(|(_, phase)| *phase = Phase::Tasks);
        self.advance_removal(id);
    }

    pub(super) fn task_ended(&mut self, id: GroupId) {
        let count = self.effects.tasks.get_mut(&id).expect("each task ends once");
        *count -= 1;
        if *count == 0 {
            self.effects.tasks.remove(&id);
            if matches!(self.registry.removals.get(&id), Some((_, Phase::Tasks))) {
                self.advance_removal(id);
            }
        }
    }

    pub(super) fn removal_task_ended(&mut self, now: Now, id: GroupId, result: Result<(), DiskError>) {
        let registry = &mut self.registry;
        let (tombstone, phase) = registry.removals.get_mut(&id).expect("a removal was begun");
        if let Err(error) = result {
            self.effects.warn(id, format!("cannot remove the group: {error}; trying again"));
            self.effects.timer(now.monotonic + RETRY_PAUSE, Step::Remove(id));
        } else if *phase == Phase::Tombstone {
            *phase = Phase::Log;
            self.replicas.remove(id);
        } else {
            registry.tombstones.insert(*tombstone);
            registry.removals.remove(&id);
            registry.logs.remove(&id);
            registry.owners.remove(&id);
            registry.cleared.insert(id);
            registry.files.remove(&id);
            self.groups.remove(&id);
            self.replicas.deleted(id);
            self.effects.event(Event::GroupRemoved(id));
        }
    }
}
