//! The history of a partition: following it, and finding what to collect or purge. `apply` carries that out.
//! `docs/internals/history.md` has the rules.
//!
//! | module | role |
//! |---|---|
//! | `entry` | the log entries that collect and erase |
//! | `collection` | finds the versions below the horizon |
//! | `purge` | finds expired tombstones, and the edges that depend on them |
//! | `feed` | merges the partitions' changes in commit order |
//! | `usage` | measures what history occupies |

pub(crate) mod collection;
pub(crate) mod entry;
mod feed;
pub(crate) mod purge;
mod usage;

pub use self::{
    collection::is_collectable,
    entry::HistoryEntry,
    feed::{ChangeEvent, ChangeFeed, FeedPosition, FeedRequest},
    purge::Purge,
    usage::{Usage, UsageScan},
};
pub use crate::state::{
    horizon::oldest_snapshot,
    lineage::lineage,
    retention::{Hold, Retention, Unreadable},
};
