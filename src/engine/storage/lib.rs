//! The write-ahead log that all groups of a node share, and the disk under it. It must not interpret a command.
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
pub mod wal;
