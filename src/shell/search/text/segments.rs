//! Where a full-text index keeps its documents: in files, or for the simulator in memory.

use std::io;

use tantivy::{IndexSettings, SegmentReader};

use super::Document;
use crate::{MergePermit, MergeState};

/// Documents by the ids of their entities. Changes must be followed at once by a commit, after which they show.
pub(super) trait Segments: Send + Sync {
    /// Fails if a commit could fill the disk.
    fn check_room(&self) -> io::Result<()> {
        Ok(())
    }

    /// The entity must have no document.
    fn add(&mut self, id: [u8; 32], document: Document) -> io::Result<()>;

    fn delete(&mut self, id: [u8; 32]) -> io::Result<()>;

    /// Stores the changes atomically with a payload.
    fn commit(&mut self, payload: &str) -> io::Result<()>;

    /// The segments of the last commit.
    fn readers(&self) -> Vec<SegmentReader>;

    /// The size of the committed segments.
    fn file_bytes(&self) -> u64 {
        0
    }

    fn merge_state(&self) -> MergeState {
        MergeState::Idle
    }

    fn begin_merge(&mut self, _permit: MergePermit) -> io::Result<()> {
        Ok(())
    }

    fn poll_merge(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn settings() -> IndexSettings {
    IndexSettings { docstore_compress_dedicated_thread: false, ..IndexSettings::default() }
}
