//! The commands that change the [directory](super::Directory), and why it refuses them.

use alloc::{boxed::Box, string::String, vec::Vec};
use core::fmt;

use kotoba_base::{
    level::FeatureLevel,
    limits::{DATABASE_GROUPS_MAX, DATABASE_PARTITIONS_MAX},
};
use serde::{Deserialize, Serialize};

use super::{
    Checkpoint, ControlState, CopySource, DatabaseId, DatabaseOptions, LayoutId, SYSTEM_NAME, SealEpoch,
};
use kotoba_consensus::raft::PeerId;

/// A change of the directory. Add new variants at the end: the variant index is stored in the log. A copy is identified by its target.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DatabaseCommand {
    /// The control group gets the voters of the first partition.
    Create {
        name: String,
        layout: NewLayout,
        options: DatabaseOptions,
    },
    /// Drops a database and cancels its copy. A database that was never online is purged.
    Drop {
        id: DatabaseId,
        kept_until: u64,
    },
    Undrop(DatabaseId),
    /// Reports that every partition has committed the epoch.
    Finish(DatabaseId, SealEpoch),
    /// Deletes a dropped database. An admin may also purge one that cannot be sealed.
    Purge(DatabaseId, SealEpoch),
    /// Begins a copy into a stated partition count.
    Repartition(DatabaseId, NewLayout),
    Checkpoint(LayoutId, Checkpoint),
    /// Restarts a copy with a new target.
    Restart(LayoutId, NewLayout),
    /// Cancels a copy, and records the reason.
    Cancel(LayoutId, String),
    /// Moves a database from this epoch to a sealed one, for the end of its repartitioning.
    Pause(LayoutId, SealEpoch),
    /// Aborts the switch at this epoch.
    Resume(DatabaseId, SealEpoch),
    /// Makes a complete copy the database's layout. The old one is kept until a Unix time.
    Switch {
        target: LayoutId,
        epoch: SealEpoch,
        kept_until: u64,
        inheritance: Option<Box<ControlState>>,
    },
    /// Deletes a retired layout.
    Delete(LayoutId),
    Configure(DatabaseId, DatabaseOptions),
    /// Reports the size of a database with a quota.
    Measured(DatabaseId, u64),
    /// Sets the [uptime](super::Now::uptime) at which a dropped database is purged. From feature level 11, like the following.
    Expire(DatabaseId, SealEpoch, u64),
    /// Creates the successor of a database, which has no name until it is complete. It cancels an earlier one.
    Stage {
        target: DatabaseId,
        layout: NewLayout,
        options: DatabaseOptions,
        /// See [`Replacement::guard`](super::Replacement::guard).
        guard: Option<u64>,
        is_automatic: bool,
    },
    /// Stops the writes to the target of this successor, which is online at this epoch.
    Freeze(DatabaseId, SealEpoch),
    /// Drops the target of a complete successor, at the epoch in which its guard was checked.
    Supersede {
        successor: DatabaseId,
        epoch: SealEpoch,
        kept_until: u64,
    },
    /// Deletes a successor, and records the reason in its target.
    Abandon(DatabaseId, String),
    /// Makes a restored database a branch of the database that was its parent when both were backed up.
    Adopt {
        id: DatabaseId,
        parent: DatabaseId,
    },
    /// Like `Create`, for a database whose partition count is automatic.
    CreateAutomatic {
        name: String,
        layout: NewLayout,
        options: DatabaseOptions,
    },
    /// Makes a database's partition count automatic, or stated.
    SetAutomatic(DatabaseId, bool),
    /// An automatic repartitioning. It is refused while any database is being copied.
    Split(DatabaseId, NewLayout),
}

impl DatabaseCommand {
    /// The lowest feature level that supports the command.
    pub const fn level(&self) -> FeatureLevel {
        match self {
            Self::Expire(..)
            | Self::Stage { .. }
            | Self::Freeze(..)
            | Self::Supersede { .. }
            | Self::Abandon(..)
            | Self::Adopt { .. } => FeatureLevel::LINEAGE,
            Self::CreateAutomatic { .. } | Self::SetAutomatic(..) | Self::Split(..) => {
                FeatureLevel::AUTOMATIC_PARTITIONS
            }
            Self::Create { layout, .. } | Self::Repartition(_, layout) | Self::Restart(_, layout)
                if matches!(layout.source, Some((CopySource::Clone { .. }, _))) =>
            {
                FeatureLevel::CLONES
            }
            _ => FeatureLevel::COMMIT_IDS,
        }
    }
}

/// A layout to create.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewLayout {
    /// The nodes of each partition.
    pub voters: Vec<Vec<PeerId>>,
    /// The source of its data, and the highest log index in that source. `None`: the layout starts empty.
    pub source: Option<(CopySource, u64)>,
}

/// A compare-and-set: the command takes effect only at the version that its writer has read, and so at most once.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DirectoryChange {
    pub read: u64,
    pub writer: u64,
    pub command: DatabaseCommand,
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
    /// The database is not online, or is being repartitioned.
    Busy,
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
                LayoutId::MAX.0
            ),
            Self::Misplaced => f.write_str("the cluster's members have changed"),
            Self::Busy => f.write_str("the database is not online, or is being repartitioned: see SHOW DATABASES"),
            Self::Outdated => f.write_str("the database has changed meanwhile"),
        }
    }
}

/// The name under which the directory lists a database.
pub fn normalize_name(name: &str) -> String {
    if mutant!(DatabaseNameKeepsCase) { name.into() } else { name.to_ascii_lowercase() }
}

/// Checks a lower-case name.
///
/// # Errors
///
/// If Neo4j would refuse it.
pub fn check_name(name: &str) -> Result<(), DatabaseRefusal> {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_valid = (3..=63).contains(&name.len())
        && name
            .chars()
            .all(|c| is_alphanumeric(c) || c == '.' || c == '-' || mutant!(DatabaseNameAllowsPath))
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
        && !name.starts_with(SYSTEM_NAME);
    require(is_valid, DatabaseRefusal::InvalidName)
}

pub(super) fn require(condition: bool, refusal: DatabaseRefusal) -> Result<(), DatabaseRefusal> {
    condition.then_some(()).ok_or(refusal)
}
