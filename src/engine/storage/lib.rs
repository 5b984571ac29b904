//! The write-ahead log (WAL) that all Raft groups of a node share, and the disk abstraction under it. Commands are opaque here.
//!
//! The codec, recovery and writer are sans-IO and reach the disk through a trait. The feature `disk` adds real files and a lock
//! on the data directory, and `node` adds a writer thread.
#![cfg_attr(not(feature = "std"), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;
#[macro_use]
extern crate kotoba_base;
#[cfg(all(test, not(feature = "std")))]
extern crate std;

pub mod disk;
pub mod wal;
