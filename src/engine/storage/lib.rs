//! What a node keeps on its disk, behind small traits: the write-ahead log of all its groups, and the graph store. It must
//! not interpret a command or a row.
//!
//! The log's byte format, recovery and writer are pure and reach the disk through a trait; with the
//! feature `disk` there is a disk of files and a lock on the data directory, with `node` a thread that writes.
#![cfg_attr(not(feature = "std"), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;
#[macro_use]
extern crate kotoba_base;
#[cfg(all(test, not(feature = "std")))]
extern crate std;

pub mod disk;
#[cfg(feature = "graph")]
pub mod graph_store;
#[cfg(feature = "graph")]
#[cfg_attr(not(feature = "node"), allow(dead_code, reason = "the tables use the rest"))]
#[doc(hidden)]
pub mod shared_map;
#[cfg(feature = "node")]
#[doc(hidden)]
pub mod sort;
#[cfg(feature = "node")]
pub(crate) mod tables;
pub mod wal;
