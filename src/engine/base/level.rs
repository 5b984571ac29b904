//! Feature levels, which gate new formats during rolling upgrades.
//!
//! Nodes of different versions serve one cluster during an upgrade, so a new format must wait until every member can read it.
//! Each node advertises its highest level, the meta group commits the highest that all support (`placement::MetaGroup`), and an
//! entry in each partition's log activates it there (`graph::level`). A level never decreases.
//!
//! A node serves clients only from [`FeatureLevel::OLDEST_SERVED`] on. The lower levels remain so that old logs replay as they did.

use serde::{Deserialize, Serialize};

/// A feature level that this program supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct FeatureLevel(u32);

/// A level number that this program does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownLevel(pub u32);

impl FeatureLevel {
    /// The level of the first release, at which every cluster began before level 11.
    pub const FIRST: Self = Self(1);
    /// The highest level that this program supports.
    pub const CURRENT: Self = Self::LINEAGE;
    /// The level of the previous release. A cluster below it serves no client until its nodes have raised the level.
    pub const OLDEST_SERVED: Self = Self::COMMIT_IDS;
    /// Snapshots and digests describe contents, not rows.
    #[doc(hidden)]
    pub const CONTENTS: Self = Self(2);
    /// Transactions, and with them labels.
    #[doc(hidden)]
    pub const TRANSACTIONS: Self = Self(3);
    /// Constraints, users, gossip, and single operations that have labels and report their effects.
    #[doc(hidden)]
    pub const CATALOGUE: Self = Self(4);
    /// Members that vote and hold no data.
    #[doc(hidden)]
    pub const TIE_BREAKERS: Self = Self(5);
    /// Single writes wait for a node that a transaction is creating.
    #[doc(hidden)]
    pub const NEW_NODES: Self = Self(6);
    /// Health reports, relayed links and absent members.
    #[doc(hidden)]
    pub const AVAILABILITY: Self = Self(7);
    /// Large transactions lock in chunks, renew their locks, and resolve their intents in pages.
    #[doc(hidden)]
    pub const STAGED_COMMITS: Self = Self(8);
    /// Change rows, validation by conflict keys, timestamps that follow the time, and roles.
    #[doc(hidden)]
    pub const CHANGE_ROWS: Self = Self(9);
    /// `CREATE` allocates numeric ids, and partitions look them up.
    #[doc(hidden)]
    pub const NUMERIC_IDS: Self = Self::CHANGE_ROWS;
    /// Versions name their commits and users, tombstones expire, and the cluster has settings.
    #[doc(hidden)]
    pub const COMMIT_IDS: Self = Self(10);
    /// Databases record their lineage and replace each other atomically, and members have public keys.
    #[doc(hidden)]
    pub const LINEAGE: Self = Self(11);
    /// Members prove their identity by signatures.
    #[doc(hidden)]
    pub const MEMBER_KEYS: Self = Self::LINEAGE;
    /// Partitions assign numeric ids, and a transaction leaves one version of an entity that it has created.
    #[doc(hidden)]
    pub const ASSIGNED_IDS: Self = Self::LINEAGE;
    /// A node's tables have format 2.
    #[doc(hidden)]
    pub const TABLES_2: Self = Self::LINEAGE;
    /// A database without a stated partition count begins with one partition, and is repartitioned as it grows.
    #[doc(hidden)]
    pub const AUTOMATIC_PARTITIONS: Self = Self::LINEAGE;

    /// A branch shares the tables of its source.
    #[doc(hidden)]
    pub const CLONES: Self = Self::LINEAGE;

    /// A single update that changes nothing adds no version by default.
    pub const UNCHANGED_UPDATES: Self = Self::LINEAGE;

    /// The lowest level that can hold a partition's backup. A restore drops the records of staged commits without reading them,
    /// and change rows start afresh.
    #[doc(hidden)]
    pub fn partition_format(self) -> Self {
        self.min(Self::NEW_NODES)
    }

    /// The level's number, starting at 1.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }

    /// The highest level supported by both this program and a node that advertises `number`. 0 means that the node advertises
    /// none, and supports only the first.
    #[must_use]
    pub fn common(number: u32) -> Self {
        Self(number).clamp(Self::FIRST, Self::CURRENT)
    }
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

impl TryFrom<u32> for FeatureLevel {
    type Error = UnknownLevel;

    fn try_from(number: u32) -> Result<Self, UnknownLevel> {
        let level = Self(number);
        if (Self::FIRST..=Self::CURRENT).contains(&level) { Ok(level) } else { Err(UnknownLevel(number)) }
    }
}

impl From<FeatureLevel> for u32 {
    fn from(level: FeatureLevel) -> Self {
        level.0
    }
}

impl core::fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.0.fmt(f)
    }
}

impl core::fmt::Display for UnknownLevel {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "this program supports feature levels 1 to {}, not {}", FeatureLevel::CURRENT, self.0)
    }
}

impl core::error::Error for UnknownLevel {}
