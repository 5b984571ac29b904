//! A full-text index's segments in tantivy's files.
//!
//! A tantivy writer has four threads and an arena, so one exists only during a commit or a background merge. In between, an index
//! is its memory-mapped segments and nothing else.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    pin::Pin,
    sync::{Mutex, MutexGuard},
    task::{Context, Waker},
};

use kotoba_runtime::MutexExt as _;
use tantivy::{
    FutureResult, Index, ReloadPolicy, SegmentMeta, SegmentReader, Term,
    directory::MmapDirectory,
    index::SegmentId,
    indexer::{IndexWriterOptions, NoMergePolicy},
    schema::{Field, Schema},
};

use super::{
    Document, io_error,
    merge::{self, Merge, PermitHolder},
    segments::{Segments, settings},
};
use crate::{IndexDirectory, MergePermit, MergeState, damaged};

/// The memory in which a segment is built.
const ARENA_BYTES: usize = 32 << 20;

/// The directories that are open in this process. The lock on the data directory excludes other processes.
static CLAIMED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

type Writer = tantivy::IndexWriter<Document>;

pub(super) struct FileSegments {
    directory: IndexDirectory,
    id: Field,
    index: Index,
    reader: tantivy::IndexReader,
    writer: Option<Writer>,
    running: Option<RunningMerge>,
    /// A merge that is too large to be part of a commit.
    due: Option<Merge>,
    file_bytes: u64,
    /// The last field, so that the files are closed before another can open them.
    _claim: Claim,
}

struct RunningMerge {
    segments: Vec<SegmentId>,
    /// The mutex only makes it `Sync`.
    result: Mutex<FutureResult<Option<SegmentMeta>>>,
}

/// An entry of [`CLAIMED`].
struct Claim(PathBuf);

impl FileSegments {
    /// Also returns the payload of the last commit.
    pub(super) fn open(
        schema: Schema,
        id: Field,
        directory: IndexDirectory,
    ) -> io::Result<(Self, Option<String>)> {
        let claim = Claim::acquire(&directory.path)?;
        let files = MmapDirectory::open(&directory.path).map_err(io::Error::other)?;
        let index =
            Index::builder().schema(schema).settings(settings()).open_or_create(files).map_err(io_error)?;
        if let Some(path) = index.validate_checksum().map_err(io_error)?.into_iter().min() {
            return Err(damaged(format!("the checksum of {} does not match", path.display())));
        }
        let payload = index.load_metas().map_err(io_error)?.payload;
        let reader =
            index.reader_builder().reload_policy(ReloadPolicy::Manual).try_into().map_err(io_error)?;
        let mut segments = Self {
            directory,
            id,
            index,
            reader,
            writer: None,
            running: None,
            due: None,
            file_bytes: 0,
            _claim: claim,
        };
        segments.survey()?;
        Ok((segments, payload))
    }

    fn writer(&mut self) -> io::Result<&mut Writer> {
        let writer = if let Some(writer) = self.writer.take() {
            writer
        } else {
            // One merge thread is for the background, and one for the merges within commits.
            let options = IndexWriterOptions::builder()
                .memory_budget_per_thread(ARENA_BYTES)
                .num_merge_threads(2)
                .build();
            let writer: Writer = self.index.writer_with_options(options).map_err(io_error)?;
            writer.set_merge_policy(Box::new(NoMergePolicy));
            // A new writer repeats the opstamp of the last commit, so a merge would take a first deletion for committed.
            writer.run([]).map_err(io_error)?;
            writer
        };
        Ok(self.writer.insert(writer))
    }

    /// Measures the committed segments and notes a large merge that is due. Returns the small ones.
    fn survey(&mut self) -> io::Result<Vec<Merge>> {
        let mut segments = self.index.searchable_segment_metas().map_err(io_error)?;
        let sizes = segment_sizes(&self.directory.path)?;
        let bytes = |segment: &SegmentMeta| sizes.get(&segment.id().uuid_string()).copied().unwrap_or(0);
        self.file_bytes = segments.iter().map(bytes).sum();
        segments.retain(|segment| self.running.iter().all(|merge| !merge.segments.contains(&segment.id())));
        let (small, large): (Vec<_>, Vec<_>) =
            merge::plan(segments, bytes).into_iter().partition(Merge::is_small);
        self.due = large.into_iter().min_by_key(|merge| merge.bytes);
        Ok(small)
    }
}

impl Segments for FileSegments {
    fn check_room(&self) -> io::Result<()> {
        self.directory.check_room(ARENA_BYTES)
    }

    fn add(&mut self, _: [u8; 32], document: Document) -> io::Result<()> {
        self.writer()?.add_document(document).map(drop).map_err(io_error)
    }

    fn delete(&mut self, id: [u8; 32]) -> io::Result<()> {
        let term = Term::from_field_bytes(self.id, &id);
        self.writer()?.delete_term(term);
        Ok(())
    }

    fn commit(&mut self, payload: &str) -> io::Result<()> {
        let mut commit = self.writer()?.prepare_commit().map_err(io_error)?;
        commit.set_payload(payload);
        commit.commit().map_err(io_error)?;
        let small = self.survey()?;
        for merge in &small {
            self.writer()?.merge(&merge.segments).wait().map_err(io_error)?;
        }
        if !small.is_empty() {
            self.survey()?;
        }
        self.writer.take_if(|_| self.running.is_none());
        self.reader.reload().map_err(io_error)
    }

    fn readers(&self) -> Vec<SegmentReader> {
        self.reader.searcher().segment_readers().to_vec()
    }

    fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    fn merge_state(&self) -> MergeState {
        match (&self.running, &self.due) {
            (Some(_), _) => MergeState::Running,
            (None, Some(_)) => MergeState::Due,
            (None, None) => MergeState::Idle,
        }
    }

    fn begin_merge(&mut self, permit: MergePermit) -> io::Result<()> {
        // Without room the segments stay as they are, and the next commit plans the merge again.
        let Some(Merge { segments, .. }) =
            self.due.take().filter(|merge| self.directory.check_room(merge.bytes as usize).is_ok())
        else {
            return Ok(());
        };
        let writer = self.writer()?;
        writer.set_merge_policy(Box::new(PermitHolder::new(permit)));
        let result = Mutex::new(writer.merge(&segments));
        self.running = Some(RunningMerge { segments, result });
        Ok(())
    }

    fn poll_merge(&mut self) -> io::Result<()> {
        let Some(RunningMerge { result, .. }) = &mut self.running else { return Ok(()) };
        let result = Pin::new(result.get_mut().expect("nobody takes this lock"));
        let std::task::Poll::Ready(merged) = result.poll(&mut Context::from_waker(Waker::noop())) else {
            return Ok(());
        };
        (self.running, self.writer) = (None, None);
        match merged {
            Ok(_) => self.survey().map(drop),
            // A commit has removed one of its segments, or the disk is full. Neither harms the index.
            Err(error) => {
                tracing::debug!("the segments of a full-text index were not merged: {error}");
                self.due = None;
                Ok(())
            }
        }
    }
}

impl Claim {
    fn acquire(path: &Path) -> io::Result<Self> {
        let is_free = Self::all().insert(path.to_owned());
        if is_free { Ok(Self(path.to_owned())) } else { Err(io::ErrorKind::ResourceBusy.into()) }
    }

    fn all() -> MutexGuard<'static, BTreeSet<PathBuf>> {
        CLAIMED.locked()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        Self::all().remove(&self.0);
    }
}

/// The bytes of each segment's files, by the id with which their names begin.
fn segment_sizes(directory: &Path) -> io::Result<BTreeMap<String, u64>> {
    let mut sizes = BTreeMap::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        // A merge that ends meanwhile deletes files.
        let bytes = entry.metadata().map_or(0, |metadata| metadata.len());
        if let Some((id, _)) = entry.file_name().to_string_lossy().split_once('.') {
            *sizes.entry(id.to_owned()).or_default() += bytes;
        }
    }
    Ok(sizes)
}
