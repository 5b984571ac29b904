//! The state machines of a node's groups: applying entries, local reads, and Raft snapshots.

pub(crate) mod applier;
pub(crate) mod first_state;
pub mod graph_dir;
pub mod local;
pub(crate) mod machine;
pub(crate) mod map_file;
pub(crate) mod snapshots;
mod stored;
pub mod views;
pub(crate) mod worker;

pub(crate) use snapshots::finish_installs;
pub(crate) use stored::StoredReads;

/// Reads entries back from the log's files.
pub(crate) type NodeLogReader = kotoba_storage::wal::LogReader<kotoba_storage::wal::OsDisk>;
