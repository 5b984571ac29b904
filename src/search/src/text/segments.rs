//! Where a full-text index keeps its documents: in tantivy's files, whose threads build and merge segments.

use std::io;

use tantivy::{
    Index, IndexSettings, ReloadPolicy, SegmentReader, Term,
    directory::MmapDirectory,
    indexer::{IndexWriterOptions, LogMergePolicy},
    schema::{Field, Schema},
};

use super::{Document, io_error};
use crate::{IndexDirectory, damaged};

/// The memory in which a segment is built.
const ARENA_BYTES: usize = 32 << 20;
/// The share of deleted documents from which a segment is rewritten.
const DELETED_RATIO_MAX: f32 = 0.25;

/// Documents by the ids of their entities. Changes show after the next commit.
pub(super) trait Segments: Send + Sync {
    /// The entity must have no document.
    fn add(&mut self, id: [u8; 32], document: Document) -> io::Result<()>;

    fn delete(&mut self, id: [u8; 32]);

    /// Stores the changes atomically with a payload.
    fn commit(&mut self, payload: &str) -> io::Result<()>;

    /// The segments of the last commit.
    fn readers(&self) -> Vec<SegmentReader>;
}

pub(super) struct FileSegments {
    directory: IndexDirectory,
    id: Field,
    writer: tantivy::IndexWriter<Document>,
    reader: tantivy::IndexReader,
}

pub(super) fn settings() -> IndexSettings {
    IndexSettings { docstore_compress_dedicated_thread: false, ..IndexSettings::default() }
}

impl FileSegments {
    /// Also returns the payload of the last commit.
    pub(super) fn open(
        schema: Schema,
        id: Field,
        directory: IndexDirectory,
    ) -> io::Result<(Self, Option<String>)> {
        let files = MmapDirectory::open(&directory.path).map_err(io::Error::other)?;
        let index =
            Index::builder().schema(schema).settings(settings()).open_or_create(files).map_err(io_error)?;
        let options =
            IndexWriterOptions::builder().memory_budget_per_thread(ARENA_BYTES).num_merge_threads(1).build();
        let writer = index.writer_with_options(options).map_err(io_error)?;
        let mut policy = LogMergePolicy::default();
        policy.set_del_docs_ratio_before_merge(DELETED_RATIO_MAX);
        writer.set_merge_policy(Box::new(policy));
        if let Some(path) = index.validate_checksum().map_err(io_error)?.into_iter().min() {
            return Err(damaged(format!("the checksum of {} does not match", path.display())));
        }
        let payload = index.load_metas().map_err(io_error)?.payload;
        let reader =
            index.reader_builder().reload_policy(ReloadPolicy::Manual).try_into().map_err(io_error)?;
        Ok((Self { directory, id, writer, reader }, payload))
    }
}

impl Segments for FileSegments {
    fn add(&mut self, _: [u8; 32], document: Document) -> io::Result<()> {
        self.writer.add_document(document).map(drop).map_err(io_error)
    }

    fn delete(&mut self, id: [u8; 32]) {
        self.writer.delete_term(Term::from_field_bytes(self.id, &id));
    }

    fn commit(&mut self, payload: &str) -> io::Result<()> {
        self.directory.check_room(ARENA_BYTES)?;
        let mut commit = self.writer.prepare_commit().map_err(io_error)?;
        commit.set_payload(payload);
        commit.commit().map_err(io_error)?;
        self.reader.reload().map_err(io_error)
    }

    fn readers(&self) -> Vec<SegmentReader> {
        self.reader.searcher().segment_readers().to_vec()
    }
}
