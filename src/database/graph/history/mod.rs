//! The history of a partition: following it, collecting it and erasing it. `docs/internals/history.md` has the rules.
//!
//! | module | role |
//! |---|---|
//! | `horizon` | how far a partition's history reaches back |
//! | `entry` | the log entries that collect and erase |
//! | `collection` | garbage collection below the horizon |
//! | `erasure` | removes the contents of entities |
//! | `purge` | removes tombstones, and the edges that depend on them |
//! | `lineage` | follows a relationship through reverts |
//! | `truncation` | removes an entity's oldest versions |
//! | `shared_values` | stores a large value once for all versions of its entity |
//! | `feed` | merges the partitions' changes in commit order |
//! | `retention` | the cluster's policy, and its holds |
//! | `usage` | measures what history occupies |

mod collection;
mod entry;
mod erasure;
mod feed;
mod horizon;
pub(super) mod lineage;
mod purge;
mod retention;
pub(super) mod shared_values;
mod truncation;
mod usage;

pub(super) use self::horizon::{Horizon, Sweep, check_snapshot};
pub use self::{
    collection::is_collectable,
    entry::HistoryEntry,
    feed::{ChangeEvent, ChangeFeed, FeedPosition, FeedRequest},
    horizon::oldest_snapshot,
    lineage::lineage,
    purge::Purge,
    retention::{Hold, Retention, Unreadable},
    usage::{Usage, UsageScan},
};
