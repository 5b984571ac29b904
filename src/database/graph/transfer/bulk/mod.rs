//! Builds partitions without their logs, for offline import, restore and repartitioning.
//!
//! Everything here streams the *items* of a content snapshot (`docs/internals/graph-format.md`). The caller does the sorting and I/O.

mod history;
mod item;
mod reader;
mod sessions;
mod writer;

pub use self::{
    history::HistoryDigest,
    item::{Item, Role},
    reader::{ItemVisitor, is_readable, read_items, read_rows, scan_items},
    sessions::{MergedSession, SessionRecord},
    writer::SnapshotWriter,
};
