//! Temporary files, which a graph may lend to its statements.

use std::fmt::Debug;

use crate::model::error::Failure;

/// Where sorting, grouping and `DISTINCT` put the rows that do not fit in memory.
pub trait TemporaryFiles: Debug + Send + Sync {
    /// An empty file, which is deleted when it is dropped.
    ///
    /// # Errors
    /// If there is no room, or the system refuses.
    fn create(&self) -> Result<Box<dyn TemporaryFile>, Failure>;
}

/// A file that only one statement uses.
pub trait TemporaryFile: Debug + Send + Sync {
    /// Writes behind all that was written.
    ///
    /// # Errors
    /// If there is no room, or the disk fails.
    fn append(&mut self, bytes: &[u8]) -> Result<(), Failure>;

    /// Fills a buffer with what was written.
    ///
    /// # Errors
    /// If the disk fails.
    fn read_at(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), Failure>;
}
