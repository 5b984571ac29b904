//! Whole partitions made without their logs: the formats behind offline import, restore and repartitioning.
//!
//! Everything here works on the *items* of a snapshot of contents (`docs/internals/graph-format.md`), one at a time. Sorting and files are
//! the caller's.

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
