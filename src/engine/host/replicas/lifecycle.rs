//! Starting, stopping and removing a replica.
//!
//! A removal first takes the replica out of the core, so that it grants no more votes or acknowledgements, then durably out of the log,
//! and then deletes its state. No other replica of the group starts until then, so the old one's tasks are never mistaken for the new
//! one's.

use alloc::collections::{BTreeMap, BTreeSet};

use kotoba_consensus::{
    multiraft::Routes,
    raft::{Configuration, GroupId, Index, Now, Replica, Restored, Settings},
};
use kotoba_storage::{
    disk::AppendDisk,
    wal::{Damage, DamageKind, GroupWrite, RecoveredGroup, Recovery, WalWriter, WriteError, WriteReceipt},
};

use super::{Directive, ReplicaSet, Running, apply::ApplyQueue, writes::Continuation};
use crate::ReplicaError;

/// A replica's durable state.
#[derive(Debug)]
pub struct StoredReplica<'a> {
    /// Its log.
    pub log: &'a RecoveredGroup,
    /// The result of [`WalWriter::begin_repair`](kotoba_storage::wal::WalWriter::begin_repair).
    pub repairable: Option<BTreeSet<Index>>,
    /// The last entry that its state machine has applied.
    pub applied: Index,
    /// A stored commit index.
    pub commit: Option<Index>,
}

/// Whether the log proves that a group never wrote to it. Otherwise a replica that starts empty could forget votes and acknowledgements.
pub fn was_never_logged(log: &Recovery, id: GroupId) -> bool {
    !log.groups.contains_key(&id) && lost_records(log).is_none()
}

/// Damage that may hide a whole group. A damaged payload does not, because its record still names its group.
pub(crate) fn lost_records(log: &Recovery) -> Option<Damage> {
    log.damage.iter().find(|it| !matches!(it.kind, DamageKind::Entries { .. })).copied()
}

/// The write that removes a group from the log.
pub fn removal(id: GroupId) -> GroupWrite {
    GroupWrite { remove: true, ..GroupWrite::of(id) }
}

/// Logs the [removals](removal) that a crash has interrupted, and updates `log`. Only then may their states be deleted.
///
/// # Errors
/// If the write fails.
pub fn finish_removals<D: AppendDisk>(
    writer: &mut WalWriter<D>,
    log: &mut Recovery,
    removals: &[GroupWrite],
) -> Result<WriteReceipt, WriteError> {
    let receipt = writer.write(removals)?;
    removals.iter().for_each(|write| _ = log.groups.remove(&write.group));
    // The write may have moved other groups' entries.
    for &(id, position, place) in &receipt.places {
        if let Some(group) = log.groups.get_mut(&id) {
            group.index.locate(position, place);
        }
    }
    Ok(receipt)
}

/// Whether the state machine must be restored from a snapshot before the log is replayed, as after an interrupted installation.
pub fn needs_snapshot(log: &RecoveredGroup, durable: Index) -> bool {
    durable < log.start.position.index && !mutant!(InterruptedInstallNotResumed)
}

/// All configurations in a log, oldest first.
pub fn configurations(log: &RecoveredGroup) -> impl Iterator<Item = &Configuration> {
    [&log.start.configuration].into_iter().chain(log.configurations.iter().map(|entry| &entry.configuration))
}

impl ReplicaSet {
    /// Restarts a replica. Entries with damaged payloads are refetched from its peers.
    ///
    /// # Errors
    /// If its data is inconsistent or beyond repair. A replica with a damaged log is still started if possible: it neither votes nor
    /// stores anything, but tracks the leader.
    pub fn recover(
        &mut self,
        now: Now,
        id: GroupId,
        settings: Settings,
        stored: StoredReplica<'_>,
        routes: Routes,
    ) -> Result<(), ReplicaError> {
        let StoredReplica { log, repairable, applied, commit } = stored;
        let (witness, damaged) = (settings.witness, repairable.is_none());
        let damage = damaged.then_some(ReplicaError::LogDamaged(log.damage));
        let applied =
            if mutant!(StaleStateTakenForCurrent) { applied.max(log.start.position.index) } else { applied };
        let to_repair = repairable.filter(|_| !mutant!(DamagedEntriesNotReported)).unwrap_or_default();
        let mut replica =
            Replica::recover_lacking(settings, Restored { damaged, ..log.restored(applied) }, to_repair, now)
                .map_err(|error| damage.clone().unwrap_or(ReplicaError::Inconsistent(error)))?;
        if let Some(index) = replica.lacking().next()
            && configurations(log).flat_map(Configuration::members).all(|member| member == replica.id())
        {
            return Err(ReplicaError::LastCopyDamaged(index));
        }
        let running = Running { witness, damaged, ..Running::at(applied) };
        if let Some(commit) = commit.filter(|_| !damaged) {
            replica.restore_commit(commit);
        }
        self.insert(now, id, replica, running, routes);
        damage.map_or(Ok(()), Err)
    }

    /// Logs the initial state of a new replica. Ends with [`Directive::Created`].
    pub fn create(&mut self, id: GroupId, first: &Restored) {
        self.enqueue(GroupWrite::beginning(id, first), Some(Continuation::Begin));
    }

    /// Starts a new replica. Unless `first` is empty, it must have been [logged](Self::create).
    pub fn begin(&mut self, now: Now, id: GroupId, settings: Settings, first: Restored, routes: Routes) {
        let running = Running { witness: settings.witness, ..Running::at(first.applied) };
        let replica = Replica::recover(settings, first, now).expect("an initial state is consistent");
        self.insert(now, id, replica, running, routes);
    }

    #[cfg_attr(
        not(feature = "journal"),
        expect(unused_variables, reason = "only the journal needs the time")
    )]
    fn insert(&mut self, now: Now, id: GroupId, replica: Replica, running: Running, routes: Routes) {
        #[cfg(feature = "journal")]
        kotoba_consensus::multiraft::journal::record_start(id, now, &replica);
        assert!(
            !self.is_removing(id) && !self.running.contains_key(&id),
            "{id} has one replica here at a time"
        );
        self.node.add_group(id, replica, routes);
        self.log.applied(id, running.queue.applied);
        self.running.insert(id, running);
    }

    /// Whether a replica runs although its log is beyond repair.
    pub fn is_damaged(&self, id: GroupId) -> bool {
        self.running.get(&id).is_some_and(|replica| replica.damaged)
    }

    /// Removes a replica from the core, so that it neither leads nor acknowledges. Its outstanding tasks are ignored.
    pub fn stop(&mut self, id: GroupId) {
        self.running.remove(&id);
        self.node.remove_group(id);
    }

    /// Stops the replica whose step has panicked.
    pub fn quarantine(&mut self) -> Option<GroupId> {
        self.node.quarantine_stepping().inspect(|id| self.stop(*id))
    }

    pub(super) fn fail(&mut self, id: GroupId, error: ReplicaError) {
        self.stop(id);
        self.directives.push_back(Directive::Failed(id, error));
    }

    /// Removes a replica, running or not. Ends with [`Directive::Delete`].
    pub fn remove(&mut self, id: GroupId) {
        self.stop(id);
        self.removing.insert(id);
        self.enqueue(removal(id), (!mutant!(DeleteBeforeRemovalLogged)).then_some(Continuation::Delete));
        if mutant!(DeleteBeforeRemovalLogged) {
            self.directives.push_back(Directive::Delete(id));
        }
    }

    /// Whether this group is being removed.
    pub fn is_removing(&self, id: GroupId) -> bool {
        self.removing.contains(&id)
    }

    /// Whether any group is being removed.
    #[must_use]
    pub fn has_removals(&self) -> bool {
        !self.removing.is_empty()
    }

    /// Finishes a removal once all of the replica's data is deleted.
    pub fn deleted(&mut self, id: GroupId) {
        self.removing.remove(&id);
    }
}

impl Running {
    fn at(applied: Index) -> Self {
        let queue = ApplyQueue::after(applied);
        Self {
            witness: false,
            damaged: false,
            queue,
            incoming: None,
            install: None,
            outboxes: BTreeMap::new(),
        }
    }
}
