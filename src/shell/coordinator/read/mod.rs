//! Serves transactions' reads from the partitions.
//!
//! | module | role |
//! |---|---|
//! | `names` | whether a name is in use |
//! | `scan` | scans with pushdown |
//! | `requests` | carries a read's requests, and resolves locks for it |
//! | `transport` | batches requests by leader, and serves other nodes' |
//! | `admission` | admits a round, and asks all leaders whether anything has changed |
//! | `fan_out` | the compact form of one small read of many partitions |
//! | `batch_gate` | lets concurrent fan-outs share frames |
//! | `row_cache` | decides which tables are kept in memory |
//! | `remote` | requests to a whole node |
//! | `pushdown` | fragments on other nodes |
//! | `value_codec` | query values between nodes |

pub(super) mod admission;
mod batch_gate;
pub(super) mod fan_out;
pub(super) mod names;
pub(crate) mod pushdown;
pub(crate) mod remote;
pub(crate) mod requests;
pub(super) mod row_cache;
pub(crate) mod scan;
pub(crate) mod transport;
pub(crate) mod value_codec;
