//! Several databases in one cluster. `docs/internals/databases.md` has the protocol.
//!
//! | module | role |
//! |---|---|
//! | `id` | the ids of databases and layouts, and the Raft groups that belong to them |
//! | `directory` | the meta group's list of databases |
//! | `command` | what changes that list |
//! | `lifecycle` | its transitions, and the next step of each job |
//! | `lineage` | which databases derive from which, and how one replaces another |
//! | `clone` | branches that share the tables of their sources |
//! | `split` | the partition count that spreads a database over the nodes |
//! | `control` | the state machine of a database's control group |

mod clone;
mod command;
mod control;
mod directory;
mod id;
mod lifecycle;
mod lineage;
mod split;
#[cfg(test)]
mod tests;

pub use command::{DatabaseCommand, DatabaseRefusal, DirectoryChange, NewLayout, check_name, normalize_name};
pub use control::ControlState;
pub use directory::{
    Checkpoint, CopyJob, CopySource, DEFAULT_NAME, Database, DatabaseOptions, DatabaseStatus, Directory,
    INDEX_GAP, Layout, SYSTEM_NAME,
};
pub use id::{DatabaseId, GroupIdExt, LayoutId, SealEpoch};
pub use lifecycle::{JobStep, Now};
pub use lineage::{Lineage, Replacement};
pub use split::{PartitionCount, oversize_count, split_count};
