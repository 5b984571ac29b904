//! What a node keeps on its disk, behind small traits: the write-ahead log of all its groups, and
//! the graph store.
//!
//! The log's byte format, recovery and writer are pure and reach the disk through a trait; with the
//! feature `disk` there is a disk of files and a lock on the data directory, with `node` a thread that writes.

pub mod disk;
#[cfg(feature = "graph")]
pub mod graph_store;
#[cfg(feature = "graph")]
#[cfg_attr(not(feature = "node"), allow(dead_code, reason = "the tables use the rest"))]
pub(crate) mod shared_map;
#[cfg(feature = "node")]
#[cfg_attr(madsim, allow(dead_code, reason = "the simulator's nodes are given no commands"))]
pub(crate) mod sort;
#[cfg(feature = "node")]
pub(crate) mod tables;
pub mod wal;
