//! The access paths. Each reads the snapshot, records the read, and applies the write set.
//!
//! | module | role |
//! |---|---|
//! | `requests` | requests to partitions |
//! | `recorder` | records what no partition has served |
//! | `lookup`, `numeric_ids` | entities by identity, value or numeric id |
//! | `unique` | nodes by unique key, in one partition |
//! | `scan`, `expand` | pages of entities and of hops, from the store |
//! | `sorted_scan` | pages of nodes in the order of their identities |
//! | `projected` | pages from the projection, after a statement's first write |
//! | `between` | the relationships between known nodes |
//! | `search` | full-text and vector indexes |
//! | `names` | the labels, types and property keys in use |
//! | `stored` | deleted entities too, for undo and erasure |
//! | `cache` | the latest small reads |

mod between;
pub(crate) mod cache;
mod expand;
pub(crate) mod lookup;
mod names;
pub mod numeric_ids;
mod projected;
mod recorder;
mod requests;
pub mod scan;
pub mod search;
mod sorted_scan;
mod stored;
mod unique;
