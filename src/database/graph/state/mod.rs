//! What a partition stores and logs: the rows of each table, and the parts of log entries.
//!
//! Start with [`rows`] for the keys, and [`stored`] for how an entity's versions become rows.

pub(crate) mod changes;
#[doc(hidden)]
pub mod commit;
pub(crate) mod content;
pub(crate) mod cursor;
pub mod digest;
#[doc(hidden)]
pub mod guard;
pub(crate) mod horizon;
pub(crate) mod index;
pub(crate) mod keys;
pub(crate) mod layout;
pub(crate) mod level;
pub(crate) mod lineage;
pub(crate) mod live_nodes;
#[doc(hidden)]
pub mod numeric_id;
pub(crate) mod overlay;
pub(crate) mod packed_edge;
pub(crate) mod retention;
pub(crate) mod rows;
#[cfg(feature = "node")]
#[doc(hidden)]
pub mod sample;
#[doc(hidden)]
pub mod seal;
pub(crate) mod session;
pub(crate) mod shared_values;
#[doc(hidden)]
pub mod single;
pub(crate) mod stored;
#[doc(hidden)]
pub mod transaction;
