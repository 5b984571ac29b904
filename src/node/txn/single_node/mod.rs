//! Shortcuts for the readers of a one-node cluster.
//!
//! | module | role |
//! |---|---|
//! | `shared_snapshot` | one start timestamp for all readers until the next write |
//! | `local_seek` | seeks in the node's map of values |

mod local_seek;
pub(crate) mod shared_snapshot;
