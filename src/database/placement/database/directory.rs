//! The meta group's list of databases and their layouts.

use alloc::{boxed::Box, collections::BTreeMap, string::String, vec::Vec};

use kotoba_base::limits::DATABASE_PARTITIONS_MAX;
use serde::{Deserialize, Serialize};

use super::{ControlState, DatabaseId, DirectoryChange, LayoutId, Lineage, SealEpoch, check_name};
use crate::{GroupIdExt as _, MetaState};
use kotoba_consensus::raft::{GroupId, Index, ReplicaId};

/// The name of [`DatabaseId::DEFAULT`].
pub const DEFAULT_NAME: &str = "neo4j";
/// The name under which drivers send administration commands.
pub const SYSTEM_NAME: &str = "system";
/// A copy's logs start this far above those of its source, which keep growing. Versions keep their log indexes.
pub const INDEX_GAP: u64 = 1 << 32;
/// A commit's serial number has 47 bits for the log index.
pub(super) const FIRST_INDEX_MAX: u64 = 1 << 46;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Directory {
    pub(super) version: u64,
    /// The writers of the latest changes, newest first.
    pub(super) writers: Vec<u64>,
    pub(super) last_id: LayoutId,
    /// The default database, whose `name` is empty here.
    pub(super) default: Database,
    pub(super) databases: BTreeMap<DatabaseId, Database>,
    /// The databases that are not dropped.
    pub(super) names: BTreeMap<String, DatabaseId>,
    /// The genesis layout is here only while it is retired.
    pub(super) layouts: BTreeMap<LayoutId, Layout>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Database {
    pub name: String,
    pub(super) control_founders: Vec<ReplicaId>,
    /// The layout that clients use.
    pub layout: LayoutId,
    pub status: DatabaseStatus,
    pub epoch: SealEpoch,
    /// After a drop: the Unix time in seconds until which the data is kept at least. It is only displayed, but 0 purges the data.
    pub kept_until: Option<u64>,
    pub copy: Option<CopyJob>,
    /// Why its last copy was cancelled.
    pub failure: Option<String>,
    /// Former layouts, each with the Unix time until which it serves the transactions that began in it.
    pub retired: Vec<(LayoutId, u64)>,
    /// The nearest existing database that it is a branch of.
    pub parent: Option<DatabaseId>,
    /// The state that its control group has yet to inherit from the source.
    pub inheritance: Option<Box<ControlState>>,
    /// The timestamps up to this one were issued by its source.
    pub inherited_until: u64,
    pub options: DatabaseOptions,
    pub is_over_quota: bool,
    /// Encoded apart from the directory, so that the encoding of feature level 10 is unchanged.
    #[serde(skip)]
    pub lineage: Lineage,
    /// No partition count is stated, so the cluster may raise it. It is encoded with the lineage.
    #[serde(skip)]
    pub is_automatic: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DatabaseOptions {
    pub quota_bytes: Option<u64>,
    /// The number of read replicas of each partition. `None`: one on each learner node.
    pub secondaries: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DatabaseStatus {
    #[default]
    Online,
    Loading,
    Failed,
    Starting,
    Switching,
    Stopping,
    Dropped,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Layout {
    pub database: DatabaseId,
    /// The initial voters of each partition. A complete clone has none.
    pub(super) founders: Vec<Vec<ReplicaId>>,
    /// The first log index, if a copy fills the layout.
    pub(super) first_index: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CopyJob {
    pub source: CopySource,
    pub target: LayoutId,
    pub checkpoint: Checkpoint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CopySource {
    /// The database's own layout, including concurrent writes.
    Own(LayoutId),
    /// The snapshot of another database at a timestamp. Unless a user chose the timestamp, a restart takes a later one.
    Branch { layout: LayoutId, below: u64, is_past: bool },
    /// A backup, which a client sends.
    Backup { fingerprint: u64 },
    /// A branch of the present whose partitions are founded with the graph. From feature level 11.
    Clone { layout: LayoutId, below: u64 },
}

/// The progress of a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Checkpoint {
    pub partition: u32,
    /// The last key copied from that partition.
    pub after: Vec<u8>,
    pub versions: u64,
}

impl CopySource {
    pub const fn layout(self) -> Option<LayoutId> {
        match self {
            Self::Own(layout) | Self::Branch { layout, .. } | Self::Clone { layout, .. } => Some(layout),
            Self::Backup { .. } => None,
        }
    }

    /// The timestamp of a branch's snapshot.
    pub const fn branch_point(self) -> Option<u64> {
        match self {
            Self::Branch { below, .. } | Self::Clone { below, .. } => Some(below),
            Self::Own(_) | Self::Backup { .. } => None,
        }
    }
}

impl Layout {
    pub fn partitions(&self) -> u32 {
        self.founders.len() as u32
    }
}

impl Database {
    /// Whether the database is a copy that has never been usable.
    pub const fn is_incomplete(&self) -> bool {
        matches!(self.status, DatabaseStatus::Loading | DatabaseStatus::Failed) || self.inheritance.is_some()
    }

    /// Whether clients may use the database.
    pub const fn is_open(&self) -> bool {
        self.kept_until.is_none() && !self.is_incomplete() && self.lineage.replacement.is_none()
    }
}

impl Directory {
    /// The first directory of a cluster whose default database has no stated partition count.
    pub fn with_automatic_default() -> Self {
        Self {
            version: 1,
            default: Database { is_automatic: true, ..Database::default() },
            ..Self::default()
        }
    }

    /// The databases whose partition count is automatic.
    pub(crate) fn automatic(&self) -> Vec<DatabaseId> {
        self.all().filter(|(_, database)| database.is_automatic).map(|(id, _)| id).collect()
    }

    /// Restores a decoded list. Returns false unless [`Self::automatic`] then returns exactly that.
    pub(crate) fn restore_automatic(&mut self, ids: &[DatabaseId]) -> bool {
        for id in ids {
            self.get_mut(*id).into_iter().for_each(|database| database.is_automatic = true);
        }
        self.automatic() == ids
    }

    pub const fn version(&self) -> u64 {
        self.version
    }

    pub fn get(&self, id: DatabaseId) -> Option<&Database> {
        if id.is_default() { Some(&self.default) } else { self.databases.get(&id) }
    }

    /// All databases but the default one.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (DatabaseId, &Database)> {
        self.databases.iter().map(|(id, database)| (*id, database))
    }

    /// All databases, the default one first.
    pub fn all(&self) -> impl Iterator<Item = (DatabaseId, &Database)> {
        [(DatabaseId::DEFAULT, &self.default)].into_iter().chain(self.iter())
    }

    /// All layouts except the genesis layout.
    pub fn layouts(&self) -> impl Iterator<Item = (LayoutId, &Layout)> {
        self.layouts.range(LayoutId(1)..).map(|(id, layout)| (*id, layout))
    }

    /// `None` for the genesis layout, and for a deleted one.
    pub fn partitions(&self, layout: LayoutId) -> Option<u32> {
        self.layouts.get(&layout).filter(|_| !layout.is_genesis()).map(Layout::partitions)
    }

    /// The database of a layout that exists, or of a home layout.
    pub fn owner(&self, layout: LayoutId) -> DatabaseId {
        self.layouts.get(&layout).map_or(DatabaseId(layout.0), |layout| layout.database)
    }

    /// The database that holds a lower-case name. It may be loading or stopping.
    pub fn named(&self, name: &str) -> Option<DatabaseId> {
        if name == DEFAULT_NAME { Some(DatabaseId::DEFAULT) } else { self.names.get(name).copied() }
    }

    /// The name of a database that is not purged.
    pub fn name(&self, id: DatabaseId) -> &str {
        self.databases.get(&id).map_or(DEFAULT_NAME, |database| &database.name)
    }

    pub fn is_open(&self, id: DatabaseId) -> bool {
        self.get(id).is_some_and(Database::is_open)
    }

    pub fn is_purged(&self, id: DatabaseId) -> bool {
        id.home() <= self.last_id && self.get(id).is_none()
    }

    pub fn is_deleted(&self, layout: LayoutId) -> bool {
        layout <= self.last_id && layout != self.default.layout && !self.layouts.contains_key(&layout)
    }

    /// Whether a group is permanently deleted.
    pub fn has_ended(&self, group: GroupId) -> bool {
        let layout = LayoutId::of(group);
        if group.is_control() { self.is_purged(DatabaseId(layout.0)) } else { self.is_deleted(layout) }
    }

    /// The running copy into a layout.
    pub fn copy_to(&self, target: LayoutId) -> Option<&CopyJob> {
        self.get(self.owner(target))?.copy.as_ref().filter(|copy| copy.target == target)
    }

    /// The lowest target layout of any current or future copy from `source`.
    pub fn oldest_copy_from(&self, source: LayoutId) -> LayoutId {
        let copies = self.all().filter_map(|(_, database)| database.copy.as_ref());
        let targets = copies.filter(|copy| copy.source.layout() == Some(source)).map(|copy| copy.target);
        targets.min().unwrap_or(LayoutId(self.last_id.0 + 1))
    }

    /// A group's initial voters, if the replica is one of them. Any other replica starts empty.
    pub fn founders(&self, group: GroupId, replica: ReplicaId) -> Option<&[ReplicaId]> {
        let layout = LayoutId::of(group);
        let founders = match group.local().0.checked_sub(1) {
            None => &self.get(DatabaseId(layout.0))?.control_founders,
            Some(partition) => self.layouts.get(&layout)?.founders.get(partition as usize)?,
        };
        founders.contains(&replica).then_some(founders)
    }

    /// The first log index of a partition that a copy fills.
    pub fn first_index(&self, group: GroupId) -> Option<Index> {
        self.layouts.get(&LayoutId::of(group)).filter(|_| !group.is_control())?.first_index.map(Index)
    }

    /// The partition whose replicas and leader a control group follows.
    pub(crate) fn first_partition(&self, control: GroupId) -> GroupId {
        let home = LayoutId::of(control);
        self.get(DatabaseId(home.0)).map_or(home, |database| database.layout).group(GroupId(1))
    }

    /// Whether a change was applied. `None`: it still can be, or it is too old to tell.
    pub fn has(&self, change: &DirectoryChange) -> Option<bool> {
        let later = usize::try_from(self.version.checked_sub(change.read)?.checked_sub(1)?).ok()?;
        self.writers.get(later).map(|writer| *writer == change.writer)
    }

    /// Whether a decoded directory is consistent, and has exactly the map's groups.
    pub(crate) fn matches(&self, state: &MetaState) -> bool {
        let is_named = |(id, database): (DatabaseId, &Database)| {
            (LayoutId(1)..=self.last_id).contains(&id.home())
                && check_name(&database.name).is_ok()
                && (database.status != DatabaseStatus::Dropped && database.lineage.replacement.is_none())
                    == (self.named(&database.name) == Some(id))
        };
        let has_layouts = |(id, database): (DatabaseId, &Database)| {
            let target = database.copy.iter().map(|copy| copy.target);
            let mut layouts =
                database.retired.iter().map(|(layout, _)| *layout).chain(target).chain([database.layout]);
            self.has_valid_lineage(id) && layouts.all(|layout| self.owner(layout) == id)
        };
        let is_valid = |(id, layout): (LayoutId, &Layout)| {
            id <= self.last_id
                && self.get(layout.database).is_some()
                && (1..=DATABASE_PARTITIONS_MAX).contains(&layout.partitions())
                && layout.first_index.is_none_or(|index| (INDEX_GAP..=FIRST_INDEX_MAX).contains(&index))
        };
        let mut groups = Vec::from_iter(self.iter().map(|(id, _)| id.control()));
        groups.extend(self.layouts().flat_map(|(id, layout)| id.groups(layout.partitions())));
        groups.sort_unstable();
        self.last_id <= LayoutId::MAX
            && self.iter().all(is_named)
            && self.all().all(has_layouts)
            && self.layouts().all(is_valid)
            && self
                .names
                .iter()
                .all(|(name, id)| self.databases.get(id).is_some_and(|database| database.name == *name))
            && self.is_deleted(LayoutId::GENESIS) == (state.map.default_groups().len() == 1)
            && groups.into_iter().eq(state.map.database_groups().iter().map(|group| group.group))
    }
}
