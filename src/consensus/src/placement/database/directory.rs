//! The meta group's list of databases, and their life cycle.
//!
//! ```text
//! Create ─▶ starting ─Finish─▶ online ─Drop─▶ stopping ─Finish─▶ dropped ─Purge─▶
//!              ▲                                                    │
//!              └────────────────────── Undrop ──────────────────────┘
//! ```
//!
//! `Finish` reports that every partition has committed the database's seal epoch. Any node may drive that job, also several at once.

use alloc::{collections::BTreeMap, string::String, sync::Arc, vec::Vec};
use core::fmt;

use kotoba_base::limits::{DATABASE_GROUPS_MAX, DATABASE_PARTITIONS_MAX};
use serde::{Deserialize, Serialize};

use super::{DatabaseId, SealEpoch};
use crate::{
    placement::{GroupDescriptor, MetaState, ReplicaPlace},
    raft::{GroupId, PeerId, ReplicaId},
};

/// The name of [`DatabaseId::DEFAULT`].
pub const DEFAULT_NAME: &str = "neo4j";
/// The name under which drivers send administration commands.
pub const SYSTEM_NAME: &str = "system";
/// Changes that are remembered, for those whose answer was lost.
const WRITERS_MAX: usize = 64;

/// All databases but the default one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Directory {
    version: u64,
    /// The writers of the latest changes, newest first.
    writers: Vec<u64>,
    last_id: DatabaseId,
    databases: BTreeMap<DatabaseId, Database>,
    /// The databases that are not dropped.
    names: BTreeMap<String, DatabaseId>,
    /// The partition counts of purged databases, unless they are 1.
    purged: BTreeMap<DatabaseId, u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Database {
    pub name: String,
    /// The first voters of each group, by its local id.
    founders: Vec<Vec<ReplicaId>>,
    pub epoch: SealEpoch,
    /// Every partition has committed `epoch`.
    is_finished: bool,
    /// After a drop: the Unix time in seconds until which the data is kept.
    pub kept_until: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseStatus {
    Starting,
    Online,
    Stopping,
    Dropped,
}

/// New commands are added at the end: the place in this list is their number in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DatabaseCommand {
    /// `voters` has the nodes of each partition. The control group gets those of the first.
    Create {
        name: String,
        voters: Vec<Vec<PeerId>>,
    },
    Drop {
        id: DatabaseId,
        kept_until: u64,
    },
    Undrop(DatabaseId),
    Finish(DatabaseId, SealEpoch),
    /// Deletes a dropped database. An admin may also purge one that cannot be sealed.
    Purge(DatabaseId, SealEpoch),
}

/// A command that takes effect only at the version that its writer has read, so at most once.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DirectoryChange {
    pub read: u64,
    pub writer: u64,
    pub command: DatabaseCommand,
}

/// What a database's job has to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobStep {
    /// Have every partition commit the epoch, then propose [`DatabaseCommand::Finish`].
    Seal(SealEpoch),
    Propose(DatabaseCommand),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseRefusal {
    InvalidName,
    NameTaken,
    PartitionCount,
    TooMany,
    /// The voters are not distinct members that hold data.
    Misplaced,
    /// The database is not in the state that the command applies to.
    Outdated,
}

impl fmt::Display for DatabaseRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidName => f.write_str(
                "a name has 3 to 63 ASCII letters, digits, dots and dashes, begins and ends with a letter or digit, and does not \
                 begin with 'system'",
            ),
            Self::NameTaken => f.write_str("a database of that name already exists"),
            Self::PartitionCount => write!(f, "a database has 1 to {DATABASE_PARTITIONS_MAX} partitions"),
            Self::TooMany => write!(
                f,
                "a cluster has at most {DATABASE_GROUPS_MAX} Raft groups for its databases, dropped ones included, and creates at most {}",
                DatabaseId::MAX
            ),
            Self::Misplaced => f.write_str("the cluster's members have changed"),
            Self::Outdated => f.write_str("the database has changed meanwhile"),
        }
    }
}

/// Checks a lower-case name.
///
/// # Errors
///
/// If Neo4j would refuse it.
pub fn check_name(name: &str) -> Result<(), DatabaseRefusal> {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_valid = (3..=63).contains(&name.len())
        && name.chars().all(|c| is_alphanumeric(c) || c == '.' || c == '-')
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
        && !name.starts_with(SYSTEM_NAME);
    require(is_valid, DatabaseRefusal::InvalidName)
}

fn require(condition: bool, refusal: DatabaseRefusal) -> Result<(), DatabaseRefusal> {
    condition.then_some(()).ok_or(refusal)
}

impl Database {
    #[must_use]
    pub fn partitions(&self) -> u32 {
        (self.founders.len() as u32).saturating_sub(1)
    }

    #[must_use]
    pub const fn status(&self) -> DatabaseStatus {
        match (self.epoch.is_sealed(), self.is_finished) {
            (false, false) => DatabaseStatus::Starting,
            (false, true) => DatabaseStatus::Online,
            (true, false) => DatabaseStatus::Stopping,
            (true, true) => DatabaseStatus::Dropped,
        }
    }

    fn begin_epoch(&mut self, kept_until: Option<u64>) {
        (self.epoch, self.is_finished) = (SealEpoch(self.epoch.0.wrapping_add(1)), false);
        self.kept_until = kept_until;
    }
}

impl Directory {
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    #[must_use]
    pub fn get(&self, id: DatabaseId) -> Option<&Database> {
        self.databases.get(&id)
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (DatabaseId, &Database)> {
        self.databases.iter().map(|(id, database)| (*id, database))
    }

    /// The database that holds a lower-case name. It may be stopping.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<DatabaseId> {
        if name == DEFAULT_NAME { Some(DatabaseId::DEFAULT) } else { self.names.get(name).copied() }
    }

    /// Whether clients may use a database.
    #[must_use]
    pub fn is_open(&self, id: DatabaseId) -> bool {
        id.is_default() || self.get(id).is_some_and(|database| !database.epoch.is_sealed())
    }

    #[must_use]
    pub fn is_purged(&self, id: DatabaseId) -> bool {
        !id.is_default() && id <= self.last_id && !self.databases.contains_key(&id)
    }

    /// The groups of all purged databases. A node that crashed during a purge may still have their rows.
    pub fn purged_groups(&self) -> impl Iterator<Item = GroupId> {
        let purged = (1..=self.last_id.0).map(DatabaseId).filter(|id| self.is_purged(*id));
        purged.flat_map(|id| id.groups(self.purged.get(&id).copied().unwrap_or(1)))
    }

    /// A group's first voters, if the replica is one of them. Any other replica begins empty.
    #[must_use]
    pub fn founders(&self, group: GroupId, replica: ReplicaId) -> Option<&[ReplicaId]> {
        let founders = self.get(DatabaseId::of(group))?.founders.get(group.local().0 as usize)?;
        founders.contains(&replica).then_some(founders)
    }

    /// `now` is the Unix time in seconds.
    #[must_use]
    pub fn next_step(&self, id: DatabaseId, now: u64) -> Option<JobStep> {
        let Database { epoch, is_finished, kept_until, .. } = *self.get(id)?;
        match is_finished {
            false if epoch.is_sealed() && mutant!(M439) => {
                Some(JobStep::Propose(DatabaseCommand::Finish(id, epoch)))
            }
            false => Some(JobStep::Seal(epoch)),
            true => (kept_until? <= now).then_some(JobStep::Propose(DatabaseCommand::Purge(id, epoch))),
        }
    }

    /// Whether a change was made. `None`: it still can be, or that is too long ago.
    #[must_use]
    pub fn has(&self, change: &DirectoryChange) -> Option<bool> {
        let later = usize::try_from(self.version.checked_sub(change.read)?.checked_sub(1)?).ok()?;
        self.writers.get(later).map(|writer| *writer == change.writer)
    }

    /// # Errors
    ///
    /// If the command would be refused now.
    pub fn check(&self, state: &MetaState, command: &DatabaseCommand) -> Result<(), DatabaseRefusal> {
        use DatabaseRefusal::{Misplaced, NameTaken, Outdated, PartitionCount, TooMany};
        let get = |id: &DatabaseId| self.get(*id).ok_or(Outdated);
        match command {
            DatabaseCommand::Create { name, voters } => {
                check_name(name)?;
                require(self.named(name).is_none(), NameTaken)?;
                require((1..=DATABASE_PARTITIONS_MAX as usize).contains(&voters.len()), PartitionCount)?;
                let groups = state.map.database_groups().len() + 1 + voters.len();
                require(groups <= DATABASE_GROUPS_MAX && self.last_id < DatabaseId::MAX, TooMany)?;
                let is_placed = |peers: &Vec<PeerId>| {
                    !peers.is_empty()
                        && state.voting().filter(|(peer, _)| peers.contains(peer)).count() == peers.len()
                };
                require(voters.iter().all(is_placed), Misplaced)
            }
            DatabaseCommand::Drop { id, .. } => require(!get(id)?.epoch.is_sealed(), Outdated),
            DatabaseCommand::Undrop(id) => {
                require(get(id)?.epoch.is_sealed(), Outdated)?;
                require(self.named(&get(id)?.name).is_none_or(|holder| holder == *id), NameTaken)
            }
            DatabaseCommand::Finish(id, epoch) => {
                require(get(id)?.epoch == *epoch && !get(id)?.is_finished, Outdated)
            }
            DatabaseCommand::Purge(id, epoch) => {
                require(get(id)?.epoch == *epoch && epoch.is_sealed(), Outdated)
            }
        }
    }

    /// A refused change uses up its version too, so that its writer learns the outcome.
    pub(in crate::placement) fn apply(self: &mut Arc<Self>, state: &mut MetaState, change: DirectoryChange) {
        if change.read != self.version {
            return;
        }
        let (is_valid, directory) = (self.check(state, &change.command).is_ok(), Arc::make_mut(self));
        directory.version = directory.version.saturating_add(1);
        directory.writers.insert(0, if is_valid { change.writer } else { !change.writer });
        directory.writers.truncate(WRITERS_MAX);
        state.map.epoch += 1;
        if is_valid {
            directory.execute(state, change.command);
        }
    }

    fn execute(&mut self, state: &mut MetaState, command: DatabaseCommand) -> Option<()> {
        match command {
            DatabaseCommand::Create { name, voters } => self.create(state, name, &voters),
            DatabaseCommand::Drop { id, kept_until } => {
                self.databases.get_mut(&id)?.begin_epoch(Some(kept_until));
            }
            DatabaseCommand::Undrop(id) => {
                let database = self.databases.get_mut(&id)?;
                database.begin_epoch(None);
                self.names.insert(database.name.clone(), id);
            }
            DatabaseCommand::Finish(id, epoch) => {
                let database = self.databases.get_mut(&id)?;
                database.is_finished = true;
                if epoch.is_sealed() {
                    self.names.remove(&database.name);
                }
            }
            DatabaseCommand::Purge(id, _) => {
                let partitions = self.databases.remove(&id)?.partitions();
                self.purged.extend((partitions > 1).then_some((id, partitions)));
                self.names.retain(|_, holder| *holder != id);
                state.map.groups.retain(|group| DatabaseId::of(group.group) != id);
            }
        }
        Some(())
    }

    fn create(&mut self, state: &mut MetaState, name: String, voters: &[Vec<PeerId>]) {
        self.last_id.0 += 1;
        let (id, mut founders) = (self.last_id, Vec::new());
        for (group, peers) in id.groups(voters.len() as u32).zip(voters[..1].iter().chain(voters)) {
            let replicas = Vec::from_iter(
                peers.iter().map(|&peer| ReplicaPlace { replica: state.mint_replica(), peer }),
            );
            founders.push(replicas.iter().map(|place| place.replica).collect());
            let (learners, retired, changing) = Default::default();
            state.map.groups.push(GroupDescriptor { group, replicas, learners, retired, changing });
        }
        self.names.insert(name.clone(), id);
        let epoch = SealEpoch::default();
        self.databases.insert(id, Database { name, founders, epoch, is_finished: false, kept_until: None });
    }

    /// Whether a decoded directory is consistent, and has exactly the map's groups.
    pub(in crate::placement) fn matches(&self, state: &MetaState) -> bool {
        let is_count = |partitions: u32| (1..=DATABASE_PARTITIONS_MAX).contains(&partitions);
        let is_valid = |(id, database): (DatabaseId, &Database)| {
            (DatabaseId(1)..=self.last_id).contains(&id)
                && is_count(database.partitions())
                && check_name(&database.name).is_ok()
                && (database.status() != DatabaseStatus::Dropped) == (self.named(&database.name) == Some(id))
        };
        let groups = self.iter().flat_map(|(id, database)| id.groups(database.partitions()));
        self.last_id <= DatabaseId::MAX
            && self.iter().all(is_valid)
            && self
                .names
                .iter()
                .all(|(name, id)| self.get(*id).is_some_and(|database| database.name == *name))
            && self.purged.values().copied().all(is_count)
            && groups.eq(state.map.database_groups().iter().map(|group| group.group))
    }
}
