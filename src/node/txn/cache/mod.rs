//!  Avoids reads of the partitions.
//!
//! | module | role |
//! |---|---|
//! | `entities` | the read cache |
//! | `shared_snapshot` | one snapshot for all readers of a one-node cluster |
//! | `local_seek` | seeks in a one-node cluster's map of values |

pub(crate) mod entities;
mod local_seek;
pub(crate) mod shared_snapshot;
