//! Moves a partition's contents elsewhere: as a snapshot, a backup, a copy for another layout, or a part of the archive.

#[doc(hidden)]
pub mod archive;
#[cfg(feature = "node")]
#[doc(hidden)]
pub mod bulk;
#[doc(hidden)]
pub mod copy;
#[doc(hidden)]
pub mod cut;
pub mod snapshot;
