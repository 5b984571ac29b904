//! Reads at a timestamp, and validates those reads later.
//!
//! | module | role |
//! |---|---|
//! | `lookup` | entities by identity or value |
//! | `numeric_ids` | entities by numeric id, and their ids |
//! | `names` | the labels, types and property keys in use |
//! | `expand` | the relationships of nodes |
//! | `scan` | all nodes or relationships, page by page |
//! | `requests` | retries requests, and resolves the locks that they meet |
//! | `transport` | batches requests by leader, and serves other nodes' |
//! | `fan_out` | the compact form of one small read of many partitions |
//! | `batch_gate` | lets concurrent fan-outs share frames |
//! | `row_cache` | decides which tables are kept in memory |
//! | `pushdown` | fragments on other nodes |
//! | `value_codec` | query values between nodes |
//! | `shared_snapshot` | one start timestamp for the readers of a one-node cluster |
//! | `read_set` | records reads, and drives their validation |
//! | `repeated` | validation below feature level 9 |

pub(super) mod batch_gate;
mod expand;
pub(super) mod fan_out;
mod lookup;
pub(super) mod names;
pub(super) mod numeric_ids;
pub(crate) mod pushdown;
pub(crate) mod read_set;
pub(crate) mod repeated;
pub(crate) mod requests;
pub(super) mod row_cache;
pub(crate) mod scan;
pub(crate) mod shared_snapshot;
pub(crate) mod transport;
pub(crate) mod value_codec;
