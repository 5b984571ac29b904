//! Continuous backups: what is written to an object store, and how it becomes a backup again. It must not read a clock or open a
//! connection: its owner provides the [`Store`] and the [`Source`]. `docs/internals/archive.md` has the protocol.

#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

mod archiver;
mod catalog;
mod expiry;
mod folder;
mod format;
mod merge;
mod restore;
mod source;
mod sweeper;
#[cfg(test)]
mod tests;
mod upkeep;

use kotoba_error::{ClusterError, ErrorCode};
pub use kotoba_jobs::Pending;

pub use self::{
    archiver::{Archiver, Source, Tick},
    catalog::{Catalog, IDLE_INTERVAL},
    expiry::{Cutoff, Expiry},
    folder::{CHECKPOINT, Folder, Offload, UNFINISHED},
    format::{Checkpoint, Kind, Metadata, Segment, pack, unpack},
    merge::{Merger, Summary},
    restore::Merged,
    source::LayoutSource,
    sweeper::Sweeper,
    upkeep::{Base, Chore, Situation, Upkeep},
};

/// An object store. A write is atomic, and durable when it succeeds. One that fails may still take effect, even later.
pub trait Store: std::fmt::Debug + Send + Sync {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Pending<'a, ()>;

    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>>;

    /// Visits the name and size of each object in a folder whose name sorts after `after`, also of [`UNFINISHED`] ones.
    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        visit: &'a mut (dyn FnMut(&str, u64) + Send),
    ) -> Pending<'a, ()>;

    /// The names of the folders in a folder. The root is the empty one.
    fn folders<'a>(&'a self, parent: &'a str) -> Pending<'a, Vec<String>>;

    /// A missing object is no error.
    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()>;
}

fn unusable(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::Backup, what)
}
