//! The contents of full-text and vector indexes. It must hold nothing that cannot be derived from the graph: its files can be
//! deleted at any time.
//!
//! | module | is for |
//! |---|---|
//! | `vector` | quantized vectors in memory, and an HNSW graph over them |
//! | `text` | postings in tantivy's files |
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

#[cfg(test)]
mod tests;
#[cfg(feature = "fulltext")]
mod text;
mod vector;

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use kotoba_query::{
    Map, SearchIndex, SearchKind,
    search::{EntityKey, IndexReader},
};
use kotoba_runtime::fs;

/// The timestamp of the snapshot that an index's files equal.
pub type Checkpoint = u64;

/// Writes files, beside further changes of the index.
pub type SaveJob = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// Counts a background merge against the node's limit, until it is dropped.
pub type MergePermit = Box<dyn Send + Sync>;

/// [`IndexWriter::put`] flushes by itself when its buffer exceeds this.
pub const BUFFER_BYTES_MAX: usize = 4 << 20;

/// Whether an index merges files in the background.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeState {
    Idle,
    Due,
    Running,
}

/// Maintains the contents of one index. After an error it is to be dropped.
pub trait IndexWriter: Send + Sync {
    /// Replaces an entity's entry by one for these properties. Returns whether that made a difference.
    fn put(&mut self, key: EntityKey, properties: &Map) -> io::Result<bool>;

    /// Returns a reader of all changes so far, which bring the index to a checkpoint.
    fn commit(&mut self, checkpoint: Checkpoint) -> io::Result<Arc<dyn IndexReader>>;

    /// Whether a commit writes files, so that changes should share one.
    fn commits_to_disk(&self) -> bool;

    /// Makes the files equal the contents, which are at a checkpoint. The job must end before the next one begins.
    fn save(&mut self, checkpoint: Checkpoint) -> io::Result<Option<SaveJob>>;

    /// The entities that [`Self::link`] has yet to take.
    fn unlinked(&self) -> usize {
        0
    }

    /// Adds a few entities to the HNSW graph. Not while a [`SaveJob`] runs.
    fn link(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// The memory of changes that are not in the files yet.
    fn buffered_bytes(&self) -> usize {
        0
    }

    /// Writes those changes between two checkpoints. Files that are left so are rebuilt.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn merge_state(&self) -> MergeState {
        MergeState::Idle
    }

    /// Begins the merge that is due, beside further changes.
    fn begin_merge(&mut self, _permit: MergePermit) -> io::Result<()> {
        Ok(())
    }

    /// Frees the threads and the permit of a merge that has ended.
    fn poll_merge(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// The memory that grows with the index.
    fn bytes(&self) -> usize;

    /// The segments whose files are mapped.
    fn segments(&self) -> usize {
        0
    }

    /// About the size of its files.
    fn file_bytes(&self) -> u64;
}

/// A directory for index files.
#[derive(Clone, Debug)]
pub struct IndexDirectory {
    pub path: PathBuf,
    /// Free bytes that the log and the store need.
    pub reserve_bytes: u64,
}

impl IndexDirectory {
    pub fn join(&self, name: impl AsRef<Path>) -> Self {
        Self { path: self.path.join(name), reserve_bytes: self.reserve_bytes }
    }

    pub fn remove(&self) -> io::Result<()> {
        match std::fs::remove_dir_all(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Creates the directory and its parent, but no more: a node that was removed stays so.
    pub fn create(&self) -> io::Result<()> {
        for directory in self.path.parent().into_iter().chain([&*self.path]) {
            match std::fs::create_dir(directory) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn check_room(&self, bytes: usize) -> io::Result<()> {
        match fs::free_bytes(&self.path)? < self.reserve_bytes.saturating_add(bytes as u64) {
            true => Err(io::Error::new(io::ErrorKind::StorageFull, "the disk has too little room")),
            false => Ok(()),
        }
    }
}

/// Whether this program keeps contents for such an index.
pub const fn is_supported(kind: SearchKind) -> bool {
    match kind {
        SearchKind::Vector { .. } => true,
        SearchKind::FullText(_) => cfg!(feature = "fulltext"),
        SearchKind::Text | SearchKind::Point => false,
    }
}

/// Opens the files of an index. Without a checkpoint the index is empty.
///
/// # Errors
/// `ResourceBusy` if another writer has the files. After any other error they are to be deleted.
pub fn open(
    index: &SearchIndex,
    directory: Option<IndexDirectory>,
) -> io::Result<(Box<dyn IndexWriter>, Option<Checkpoint>)> {
    directory.iter().try_for_each(IndexDirectory::create)?;
    match (index.kind, directory) {
        (SearchKind::Vector { dimensions, similarity, is_approximate }, directory) => {
            let property = Arc::clone(&index.properties[0]);
            let dimensions = dimensions.map(usize::from);
            let settings = vector::Settings { property, dimensions, similarity, is_approximate };
            let (writer, checkpoint) = vector::VectorWriter::open(settings, directory)?;
            Ok((Box::new(writer), checkpoint))
        }
        #[cfg(feature = "fulltext")]
        (SearchKind::FullText(analyzer), directory) => {
            let (writer, checkpoint) = text::TextWriter::open(analyzer, &index.properties, directory)?;
            Ok((Box::new(writer), checkpoint))
        }
        _ => Err(io::ErrorKind::Unsupported.into()),
    }
}

fn damaged(what: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}
