//! The ids of databases and layouts, and the Raft groups that belong to them.
//!
//! Within a database, groups have *local* ids: 0 is the control group, and `p + 1` is partition `p`. Log entries and rows hold only
//! those. The map, the log and the store use *global* ids. In the first layout of the default database both are equal.

use core::fmt;

use kotoba_base::limits::DATABASE_PARTITIONS_MAX;
use serde::{Deserialize, Serialize};

use kotoba_consensus::raft::GroupId;

/// Set in the global ids of all but the genesis layout. The graph store uses the bit above it.
const MARK: u32 = 1 << 30;
const LOCAL_BITS: u32 = 9;
const _: () = assert!(DATABASE_PARTITIONS_MAX < 1 << LOCAL_BITS);

/// A database. Ids are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DatabaseId(pub u32);

impl DatabaseId {
    /// `neo4j`, whose control group is the meta group.
    pub const DEFAULT: Self = Self(0);

    pub const fn is_default(self) -> bool {
        self.0 == 0
    }

    /// Its first layout, whose id the control group keeps.
    pub const fn home(self) -> LayoutId {
        LayoutId(self.0)
    }

    /// The global id of the control group.
    pub const fn control(self) -> GroupId {
        self.home().group(GroupId::META)
    }
}

/// A layout: one set of partitions of a database. Layouts and databases take their ids from one counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LayoutId(pub u32);

impl LayoutId {
    /// The partitions that the cluster was founded with.
    pub const GENESIS: Self = Self(0);
    pub(super) const MAX: Self = Self((MARK >> LOCAL_BITS) - 1);

    /// The layout of a global group id.
    pub const fn of(group: GroupId) -> Self {
        if group.0 / MARK == 1 { Self((group.0 % MARK) >> LOCAL_BITS) } else { Self::GENESIS }
    }

    pub const fn is_genesis(self) -> bool {
        self.0 == 0
    }

    /// The global id for a partition's local id. An out-of-range id maps to no group, and so never to another database's.
    pub const fn group(self, local: GroupId) -> GroupId {
        match self.0 {
            0 if local.0 < MARK => local,
            id if local.0 < 1 << LOCAL_BITS => GroupId(MARK | id << LOCAL_BITS | local.0),
            _ => GroupId(MARK),
        }
    }

    /// The global ids of the partitions.
    pub fn groups(self, partitions: u32) -> impl Iterator<Item = GroupId> {
        (1..=partitions).map(move |local| self.group(GroupId(local)))
    }
}

impl fmt::Display for DatabaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What a global group id says about the group's place in its database.
pub trait GroupIdExt: Copy {
    /// The group's id within its database.
    #[must_use]
    fn local(self) -> GroupId;

    /// Whether this is the meta group or another control group, rather than a partition.
    fn is_control(self) -> bool {
        self.local().0 == 0
    }
}

impl GroupIdExt for GroupId {
    #[inline]
    fn local(self) -> Self {
        if LayoutId::of(self).is_genesis() { self } else { Self(self.0 % (1 << LOCAL_BITS)) }
    }
}

/// Counts how often a database was sealed or unsealed. The highest epoch wins, so a delayed entry changes nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SealEpoch(pub u64);

impl SealEpoch {
    /// The epoch of a partition that is being loaded.
    pub const LOADING: Self = Self(1);

    #[must_use]
    pub const fn next(self, is_sealed: bool) -> Self {
        Self(self.0.wrapping_add(if self.is_sealed() == is_sealed { 2 } else { 1 }))
    }

    #[must_use]
    pub const fn is_sealed(self) -> bool {
        self.0 % 2 == 1
    }
}
