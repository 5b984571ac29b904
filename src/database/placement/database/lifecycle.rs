//! The life cycle of databases: which commands the directory accepts, and what each job does next.
//!
//! ```text
//! Create ─▶ loading ─Cancel─▶ failed
//!    │         │ Switch
//!    │         ▼
//!    └────▶ starting ─Finish─▶ online ─Drop─▶ stopping ─Finish─▶ dropped ─Purge─▶
//!            ▲    ▲              │ Pause                            │
//!            │    └─ Switch, ─ switching                            │
//!            │       Resume                                         │
//!            └─────────────────────── Undrop ───────────────────────┘
//! ```
//!
//! Any node may drive a job, and several may do so concurrently.

use alloc::{string::String, sync::Arc, vec::Vec};

use kotoba_base::level::FeatureLevel;
use kotoba_base::limits::{DATABASE_GROUPS_MAX, DATABASE_PARTITIONS_MAX};

use super::{
    Checkpoint, CopyJob, CopySource, Database, DatabaseCommand, DatabaseId, DatabaseOptions,
    DatabaseRefusal::{self, Busy, Misplaced, NameTaken, Outdated, PartitionCount, TooMany},
    DatabaseStatus::{self, Dropped, Failed, Loading, Online, Starting, Stopping, Switching},
    Directory, DirectoryChange, INDEX_GAP, Layout, LayoutId, NewLayout, Replacement, SealEpoch, check_name,
    clone::partitions_of,
    command::require,
    directory::FIRST_INDEX_MAX,
};
use crate::{GroupDescriptor, MetaState, ReplicaPlace};
use kotoba_consensus::raft::{GroupId, PeerId, ReplicaId};

/// How many recent changes are recorded, so that a writer whose response was lost can learn the outcome.
const WRITERS_MAX: usize = 64;
/// No retired layout is meant to be kept this long.
const RETIRED_SECONDS_MAX: u64 = 600;

/// What a database's job has to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobStep {
    /// Have every partition commit the epoch, then propose [`DatabaseCommand::Finish`].
    Seal(LayoutId, SealEpoch),
    Propose(DatabaseCommand),
    /// Continue the copy from its checkpoint.
    Copy(CopyJob),
    /// Restart the copy, because its source has switched to another layout.
    Restart(CopyJob),
    /// Propose [`DatabaseCommand::Expire`].
    Schedule(SealEpoch),
    /// The successor is complete. Check its guard, then propose [`DatabaseCommand::Supersede`].
    Replace(Replacement),
    /// Wait for the job of this database.
    Await(DatabaseId),
}

/// The clocks that jobs use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// The wall clock, in seconds. It may be wrong, so it expires only what holds no data of its own.
    pub unix: u64,
    /// A timestamp of the meta group's oracle: microseconds for which the cluster has run. `None` below feature level 11.
    pub uptime: Option<u64>,
}

impl Database {
    fn begin_epoch(&mut self, status: DatabaseStatus) {
        (self.epoch, self.status) = (self.epoch.next(status != Starting), status);
    }
}

impl Directory {
    pub fn next_step(&self, id: DatabaseId, now: Now) -> Option<JobStep> {
        let database @ &Database { layout, status, epoch, kept_until, lineage, .. } = self.get(id)?;
        // A clock that was far ahead at the switch must not keep a retired layout, and the erased data in it, for that long.
        let expired = database
            .retired
            .iter()
            .find(|(_, until)| !(1..RETIRED_SECONDS_MAX).contains(&until.saturating_sub(now.unix)));
        let purge = JobStep::Propose(DatabaseCommand::Purge(id, epoch));
        Some(match status {
            Stopping if mutant!(DropSkipsSeal) => JobStep::Propose(DatabaseCommand::Finish(id, epoch)),
            Starting | Stopping => JobStep::Seal(layout, epoch),
            // Only the coordinator that paused the database knows how little is left to copy.
            Switching => JobStep::Propose(DatabaseCommand::Resume(id, epoch)),
            _ if let Some((layout, _)) = expired => JobStep::Propose(DatabaseCommand::Delete(*layout)),
            Dropped if kept_until == Some(0) || mutant!(DropPurgesImmediately) => purge,
            Dropped if mutant!(PurgeTrustsWallClock) => return (kept_until? <= now.unix).then_some(purge),
            Dropped => match (lineage.expires, now.uptime?) {
                (Some(expires), uptime) => return (expires <= uptime).then_some(purge),
                (None, _) => JobStep::Schedule(epoch),
            },
            Failed => return None,
            Online if let Some(replacement) = lineage.replacement => {
                match self.get(replacement.target)?.status {
                    Online => JobStep::Replace(replacement),
                    _ => JobStep::Await(replacement.target),
                }
            }
            Loading | Online => {
                let copy = database.copy.clone()?;
                if self.is_current(copy.source.layout()?) {
                    JobStep::Copy(copy)
                } else {
                    JobStep::Restart(copy)
                }
            }
        })
    }

    /// Whether a database is being copied from a layout. A load does not count, because its client may have abandoned it.
    fn is_copying(&self) -> bool {
        self.all()
            .any(|(_, database)| database.copy.as_ref().is_some_and(|copy| copy.source.layout().is_some()))
    }

    fn is_current(&self, layout: LayoutId) -> bool {
        self.get(self.owner(layout))
            .is_some_and(|database| database.layout == layout && !database.is_incomplete())
    }

    /// # Errors
    /// If the command would be refused now.
    pub fn check(&self, state: &MetaState, command: &DatabaseCommand) -> Result<(), DatabaseRefusal> {
        let get = |id: &DatabaseId| self.get(*id).ok_or(Outdated);
        let copy = |target: &LayoutId| self.copy_to(*target).ok_or(Outdated);
        let is_at = |id: &DatabaseId, epoch: &SealEpoch, statuses: &[DatabaseStatus]| {
            require(get(id)?.epoch == *epoch && statuses.contains(&get(id)?.status), Outdated)
        };
        let replacement =
            |id: &DatabaseId| get(id)?.lineage.replacement.filter(|it| !it.is_committed).ok_or(Outdated);
        match command {
            DatabaseCommand::Create { name, layout, .. }
            | DatabaseCommand::CreateAutomatic { name, layout, .. } => {
                check_name(name)?;
                require(self.named(name).is_none(), NameTaken)?;
                self.check_layout(state, layout, None)
            }
            DatabaseCommand::Drop { id, .. } => {
                let database = get(id)?;
                require(
                    !id.is_default()
                        && database.kept_until.is_none()
                        && database.lineage.replacement.is_none(),
                    Outdated,
                )
            }
            DatabaseCommand::Undrop(id) => {
                require(get(id)?.kept_until.is_some(), Outdated)?;
                let is_free = self.named(&get(id)?.name).is_none_or(|holder| holder == *id);
                require(is_free && self.successor(*id).is_none(), NameTaken)
            }
            DatabaseCommand::Finish(id, epoch) => is_at(id, epoch, &[Starting, Stopping]),
            DatabaseCommand::Purge(id, epoch) => is_at(id, epoch, &[Stopping, Dropped]),
            DatabaseCommand::Split(id, _)
                if !get(id)?.is_automatic && !mutant!(SplitOverridesStatedCount) =>
            {
                Err(Outdated)
            }
            DatabaseCommand::Split(..) if self.is_copying() && !mutant!(SplitsRunConcurrently) => Err(Busy),
            DatabaseCommand::Repartition(id, layout) | DatabaseCommand::Split(id, layout) => {
                require(get(id)?.status == Online && get(id)?.copy.is_none(), Busy)?;
                self.check_layout(state, layout, Some(get(id)?.layout))
            }
            DatabaseCommand::Checkpoint(target, checkpoint) => {
                require(copy(target)?.checkpoint < *checkpoint, Outdated)
            }
            DatabaseCommand::Restart(target, layout) => {
                let own =
                    copy(target)?.source.layout().filter(|source| self.owner(*source) == self.owner(*target));
                require(layout.source.is_some(), Outdated)?;
                self.check_layout(state, layout, own)
            }
            DatabaseCommand::Cancel(target, _) => copy(target).map(drop),
            DatabaseCommand::Pause(target, epoch) => {
                copy(target).and(is_at(&self.owner(*target), epoch, &[Online]))
            }
            DatabaseCommand::Resume(id, epoch) => is_at(id, epoch, &[Switching]),
            DatabaseCommand::Switch { target, .. } if mutant!(SwitchAfterUnseal) => copy(target).map(drop),
            DatabaseCommand::Switch { target, epoch, inheritance, .. } => {
                let status = if inheritance.is_some() { Loading } else { Switching };
                copy(target).and(is_at(&self.owner(*target), epoch, &[status]))
            }
            DatabaseCommand::Delete(layout) => require(
                get(&self.owner(*layout))?.retired.iter().any(|(retired, _)| retired == layout),
                Outdated,
            ),
            DatabaseCommand::Configure(id, _)
            | DatabaseCommand::Measured(id, _)
            | DatabaseCommand::SetAutomatic(id, _) => get(id).map(drop),
            DatabaseCommand::Expire(id, epoch, _) => {
                is_at(id, epoch, &[Dropped]).and(require(get(id)?.lineage.expires.is_none(), Outdated))
            }
            DatabaseCommand::Stage { target, layout, .. } => {
                require(!target.is_default() && get(target)?.is_open(), Outdated)?;
                self.check_layout(state, layout, None)
            }
            DatabaseCommand::Freeze(successor, epoch) => {
                is_at(&replacement(successor)?.target, epoch, &[Online])
            }
            DatabaseCommand::Supersede { successor, epoch, .. } => {
                let Replacement { target, guard, .. } = replacement(successor)?;
                require(get(successor)?.status == Online, Outdated)?;
                is_at(&target, epoch, &[if guard.is_some() { Switching } else { Online }])
            }
            DatabaseCommand::Abandon(successor, _) => replacement(successor).map(drop),
            DatabaseCommand::Adopt { id, parent } => require(self.may_adopt(*id, *parent), Outdated),
        }
    }

    /// `own` is the layout that the new one is to replace.
    fn check_layout(
        &self,
        state: &MetaState,
        NewLayout { voters, source }: &NewLayout,
        own: Option<LayoutId>,
    ) -> Result<(), DatabaseRefusal> {
        require((1..=DATABASE_PARTITIONS_MAX as usize).contains(&voters.len()), PartitionCount)?;
        let groups = state.map.database_groups().len() + 1 + voters.len();
        let has_indexes = source.is_none_or(|(_, index)| index <= FIRST_INDEX_MAX - INDEX_GAP);
        require(groups <= DATABASE_GROUPS_MAX && self.last_id < LayoutId::MAX && has_indexes, TooMany)?;
        let has_source = match source.map(|(source, _)| source) {
            Some(CopySource::Own(layout)) => own == Some(layout),
            Some(CopySource::Branch { layout, .. }) => own.is_none() && self.is_current(layout),
            Some(CopySource::Clone { layout, .. }) => {
                own.is_none()
                    && self.is_current(layout)
                    && partitions_of(state, layout).count() == voters.len()
            }
            Some(CopySource::Backup { .. }) | None => own.is_none(),
        };
        require(has_source, Outdated)?;
        let is_placed = |peers: &Vec<PeerId>| {
            !peers.is_empty()
                && state.voting().filter(|(peer, _)| peers.contains(peer)).count() == peers.len()
        };
        require(voters.iter().all(is_placed), Misplaced)
    }

    /// A refused change also consumes its version, so that its writer learns the outcome.
    pub(crate) fn apply(
        self: &mut Arc<Self>,
        state: &mut MetaState,
        change: DirectoryChange,
        level: FeatureLevel,
    ) {
        if change.read != self.version {
            return;
        }
        let (is_valid, directory) = (self.check(state, &change.command).is_ok(), Arc::make_mut(self));
        directory.version = directory.version.saturating_add(1);
        directory.writers.insert(0, if is_valid { change.writer } else { !change.writer });
        directory.writers.truncate(WRITERS_MAX);
        state.map.epoch += 1;
        if is_valid {
            directory.execute(state, change.command, level);
            state.map.groups.retain(|group| !directory.has_ended(group.group));
        }
    }

    fn execute(
        &mut self,
        state: &mut MetaState,
        command: DatabaseCommand,
        level: FeatureLevel,
    ) -> Option<()> {
        let creates_automatic = matches!(command, DatabaseCommand::CreateAutomatic { .. });
        match command {
            DatabaseCommand::Create { name, layout, options }
            | DatabaseCommand::CreateAutomatic { name, layout, options } => {
                let id = self.create(state, name.clone(), &layout, options)?;
                self.get_mut(id)?.is_automatic = creates_automatic;
                self.names.insert(name, id);
            }
            DatabaseCommand::Drop { id, .. } if self.get(id)?.is_incomplete() => self.purge(id)?,
            DatabaseCommand::Drop { id, kept_until } => {
                self.successor(id).map(|(successor, _)| self.purge(successor));
                self.begin_drop(id, kept_until)?;
            }
            DatabaseCommand::Undrop(id) => {
                let database = self.databases.get_mut(&id)?;
                database.begin_epoch(Starting);
                (database.kept_until, database.lineage.expires) = (None, None);
                self.names.insert(database.name.clone(), id);
                self.promote(id, self.replacing_ancestor(id)?)?;
            }
            DatabaseCommand::Finish(id, epoch) => {
                let database = self.get_mut(id)?;
                (database.status, database.inheritance) =
                    (if epoch.is_sealed() { Dropped } else { Online }, None);
                if epoch.is_sealed() {
                    self.release_name(id)?;
                }
            }
            DatabaseCommand::Purge(id, _) => self.purge(id)?,
            DatabaseCommand::Repartition(id, layout) => {
                self.get_mut(id)?.is_automatic = false;
                self.create_layout(state, id, &layout)?;
            }
            DatabaseCommand::Split(id, layout) => self.create_layout(state, id, &layout)?,
            DatabaseCommand::SetAutomatic(id, is_automatic) => self.get_mut(id)?.is_automatic = is_automatic,
            DatabaseCommand::Checkpoint(target, checkpoint) => {
                self.owner_mut(target)?.copy.as_mut()?.checkpoint = checkpoint;
            }
            DatabaseCommand::Restart(target, layout) => {
                let id = self.layouts.remove(&target)?.database;
                self.create_layout(state, id, &layout)?;
            }
            DatabaseCommand::Cancel(target, reason) => self.cancel(self.owner(target), reason)?,
            DatabaseCommand::Pause(target, _) => self.owner_mut(target)?.begin_epoch(Switching),
            DatabaseCommand::Resume(id, _) => self.get_mut(id)?.begin_epoch(Starting),
            DatabaseCommand::Switch { target, kept_until, inheritance, .. } => {
                let (family, source) = (self.family(self.owner(target)), self.copy_to(target)?.source);
                if matches!(source, CopySource::Clone { .. }) {
                    self.end_founding(target)?;
                }
                let database = self.owner_mut(target)?;
                let old = core::mem::replace(&mut database.layout, target);
                database.begin_epoch(Starting);
                database.retired.extend((old != target).then_some((old, kept_until)));
                database.inherited_until =
                    inheritance.as_ref().map_or(database.inherited_until, |state| state.reserved);
                if let Some(below) = source.branch_point()
                    && level >= FeatureLevel::LINEAGE
                {
                    (database.lineage.fork, database.lineage.family) = (below, Some(family));
                }
                (database.copy, database.inheritance) = (None, inheritance);
                self.layouts.extend(old.is_genesis().then(|| (old, Layout::default())));
            }
            DatabaseCommand::Delete(layout) => {
                self.owner_mut(layout)?.retired.retain(|(retired, _)| *retired != layout);
                self.layouts.remove(&layout);
            }
            DatabaseCommand::Configure(id, options) => {
                let database = self.get_mut(id)?;
                database.is_over_quota &=
                    options.quota_bytes.is_some() && options.quota_bytes <= database.options.quota_bytes;
                database.options = options;
            }
            DatabaseCommand::Measured(id, bytes) => {
                let database = self.get_mut(id)?;
                database.is_over_quota = database.options.quota_bytes.is_some_and(|quota| bytes > quota);
            }
            DatabaseCommand::Expire(id, _, uptime) => self.get_mut(id)?.lineage.expires = Some(uptime),
            DatabaseCommand::Stage { target, layout, options, guard, is_automatic } => {
                self.successor(target).map(|(earlier, _)| self.purge(earlier));
                self.get_mut(target)?.failure = None;
                let id = self.create(state, self.name(target).into(), &layout, options)?;
                self.get_mut(id)?.is_automatic = is_automatic;
                self.get_mut(id)?.lineage.replacement =
                    Some(Replacement { target, guard, is_committed: false });
            }
            DatabaseCommand::Freeze(successor, _) => {
                self.get_mut(self.get(successor)?.lineage.replacement?.target)?.begin_epoch(Switching);
            }
            DatabaseCommand::Supersede { successor, kept_until, .. } => {
                let replacement = self.get_mut(successor)?.lineage.replacement.as_mut()?;
                replacement.is_committed = true;
                let target = replacement.target;
                self.begin_drop(target, kept_until)?;
            }
            DatabaseCommand::Abandon(successor, reason) => self.abandon(successor, reason)?,
            DatabaseCommand::Adopt { id, parent } => self.set_parent(id, Some(parent), 0)?,
        }
        Some(())
    }

    fn begin_drop(&mut self, id: DatabaseId, kept_until: u64) -> Option<()> {
        self.cancel(id, "the database was dropped".into());
        let database = self.get_mut(id)?;
        database.begin_epoch(Stopping);
        database.kept_until = Some(kept_until);
        Some(())
    }

    pub(super) fn get_mut(&mut self, id: DatabaseId) -> Option<&mut Database> {
        if id.is_default() { Some(&mut self.default) } else { self.databases.get_mut(&id) }
    }

    fn owner_mut(&mut self, layout: LayoutId) -> Option<&mut Database> {
        self.get_mut(self.owner(layout))
    }

    fn create(
        &mut self,
        state: &mut MetaState,
        name: String,
        layout: &NewLayout,
        options: DatabaseOptions,
    ) -> Option<DatabaseId> {
        self.last_id.0 -= u32::from(
            mutant!(PurgedDatabaseIdReused)
                && self.last_id.0 > 0
                && self.is_deleted(self.last_id)
                && self.is_purged(DatabaseId(self.last_id.0)),
        );
        let id = self.next_id();
        let control_founders = add_group(state, id.control(), &layout.voters[0]);
        let parent = layout.source.and_then(|(source, _)| source.layout()).map(|source| self.owner(source));
        let (status, epoch) = if layout.source.is_some() {
            (Loading, SealEpoch::LOADING)
        } else {
            (Starting, SealEpoch::default())
        };
        let database = Database {
            name,
            control_founders,
            layout: id.home(),
            status,
            epoch,
            parent,
            options,
            ..Database::default()
        };
        self.databases.insert(id, database);
        self.create_layout(state, id, layout).map(|()| id)
    }

    fn create_layout(
        &mut self,
        state: &mut MetaState,
        id: DatabaseId,
        NewLayout { voters, source }: &NewLayout,
    ) -> Option<()> {
        self.last_id.0 += 1;
        let (target, first_index) = (self.last_id, source.map(|(_, index)| index + INDEX_GAP));
        let founders = target
            .groups(voters.len() as u32)
            .zip(voters)
            .map(|(group, peers)| add_group(state, group, peers));
        self.layouts.insert(target, Layout { database: id, founders: founders.collect(), first_index });
        let database = self.get_mut(id)?;
        database.copy =
            source.map(|(source, _)| CopyJob { source, target, checkpoint: Checkpoint::default() });
        database.failure = None;
        if database.status == Loading {
            database.layout = target;
        }
        Some(())
    }

    fn cancel(&mut self, id: DatabaseId, reason: String) -> Option<()> {
        let database = self.get_mut(id)?;
        let target = database.copy.take()?.target;
        if database.lineage.replacement.is_some() {
            return self.abandon(id, reason);
        }
        database.failure = Some(reason);
        match database.status {
            Loading => (database.status, database.layout) = (Failed, id.home()),
            Switching => database.begin_epoch(Starting),
            _ => {}
        }
        self.layouts.remove(&target).map(drop)
    }

    pub(super) fn purge(&mut self, id: DatabaseId) -> Option<()> {
        self.release_name(id);
        let Database { parent, lineage, .. } = self.databases.remove(&id)?;
        self.layouts.retain(|_, layout| layout.database != id);
        let branches = self.iter().filter(|(_, database)| database.parent == Some(id));
        for (branch, status) in Vec::from_iter(branches.map(|(branch, database)| (branch, database.status))) {
            self.set_parent(branch, parent, lineage.fork.min(self.get(branch)?.lineage.fork))?;
            if status == Loading {
                self.cancel(branch, "its source was purged".into());
            }
        }
        Some(())
    }
}

/// Returns the new group's founders.
fn add_group(state: &mut MetaState, group: GroupId, peers: &[PeerId]) -> Vec<ReplicaId> {
    let replicas =
        Vec::from_iter(peers.iter().map(|&peer| ReplicaPlace { replica: state.allocate_replica_id(), peer }));
    let founders = replicas.iter().map(|place| place.replica).collect();
    let (learners, retired, changing) = Default::default();
    state.map.groups.push(GroupDescriptor { group, replicas, learners, retired, changing });
    founders
}
