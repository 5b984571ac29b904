//! The store's directory: its files of tables, their descriptors, and the block cache.

use std::{
    fs::{self, File},
    hash::BuildHasherDefault,
    io::{self, Read as _, Seek as _, SeekFrom},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use kotoba_base::hashed::Fixed;
use kotoba_runtime::fs::retry_on_fd_exhaustion;
use quick_cache::{
    OptionsBuilder, UnitWeighter, Weighter,
    sync::{Cache, DefaultLifecycle},
};

use super::{Error, frame::Address, parity::ProtectedFile};

const EXTENSION: &str = "sst";
/// Files that are kept open.
const OPEN_FILES: u64 = 128;
/// Few shards, because the cache keeps no block that is larger than a shard.
const CACHE_SHARDS: usize = 8;
/// The memory of a cache entry beside its block.
const ENTRY_BYTES: u64 = 128;

/// A file's number. Files, tables and flushes draw theirs from one counter.
pub(super) type FileId = u64;

#[derive(Debug)]
pub(super) struct Files {
    pub(super) directory: PathBuf,
    next_id: AtomicU64,
    descriptors: Cache<FileId, Arc<File>, UnitWeighter, BuildHasherDefault<Fixed>>,
    pub(super) blocks: Cache<Address, Bytes, BlockWeighter, BuildHasherDefault<Fixed>>,
    /// The store is closed, and its files must outlive their guards.
    is_closed: AtomicBool,
}

#[derive(Clone)]
pub(super) struct BlockWeighter;

impl Weighter<Address, Bytes> for BlockWeighter {
    fn weight(&self, _: &Address, block: &Bytes) -> u64 {
        block.len() as u64 + ENTRY_BYTES
    }
}

/// Deletes a file when neither a version nor a writer needs it any more.
#[derive(Debug)]
pub(super) struct FileGuard {
    files: Arc<Files>,
    id: FileId,
}

impl Drop for FileGuard {
    fn drop(&mut self) {
        self.files.descriptors.remove(&self.id);
        let path = self.files.path(self.id);
        if !self.files.is_closed.load(Relaxed)
            && let Err(error) = fs::remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!("the obsolete file {} stays until the next start: {error}", path.display());
        }
    }
}

impl Files {
    pub(super) fn new(directory: &Path, next_id: u64, cache_bytes: u64) -> Arc<Self> {
        let options = |shards, items: u64, weight| {
            let mut options = OptionsBuilder::new();
            options.shards(shards).estimated_items_capacity(items.max(1) as usize).weight_capacity(weight);
            options.build().expect("the options are complete")
        };
        let (descriptors, blocks) =
            (options(1, OPEN_FILES, OPEN_FILES), options(CACHE_SHARDS, cache_bytes >> 12, cache_bytes));
        Arc::new(Self {
            directory: directory.into(),
            next_id: next_id.into(),
            descriptors: Cache::with_options(
                descriptors,
                UnitWeighter,
                <_>::default(),
                DefaultLifecycle::default(),
            ),
            blocks: Cache::with_options(blocks, BlockWeighter, <_>::default(), DefaultLifecycle::default()),
            is_closed: AtomicBool::new(false),
        })
    }

    pub(super) fn allocate_id(&self) -> u64 {
        self.next_id.fetch_add(1, Relaxed)
    }

    /// Every id so far is below this one.
    pub(super) fn next_id(&self) -> u64 {
        self.next_id.load(Relaxed)
    }

    pub(super) fn path(&self, id: FileId) -> PathBuf {
        self.directory.join(format!("{id}.{EXTENSION}"))
    }

    pub(super) fn guard(self: &Arc<Self>, id: FileId) -> Arc<FileGuard> {
        Arc::new(FileGuard { files: Arc::clone(self), id })
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    pub(super) fn read(&self, id: FileId, offset: u64, bytes: usize) -> Result<Bytes, Error> {
        let read = || {
            let open = || retry_on_fd_exhaustion(|| File::open(self.path(id))).map(Arc::new);
            let (file, mut buffer) = (self.descriptors.get_or_insert_with(&id, open)?, vec![0; bytes]);
            file.read_exact_at(&mut buffer, offset).map(|()| buffer.into())
        };
        read().map_err(|error| match Error::of_io("read")(error) {
            Error::Damaged { cause, .. } => Error::damaged(format!("{}: {cause}", self.path(id).display())),
            error => error,
        })
    }

    /// Repairs the bad sectors of an extent from the file's parity, as far as that is possible. Fails only if a retry may repair more.
    #[cold]
    pub(super) fn repair(&self, id: FileId, extent: Range<u64>) -> Result<(), Error> {
        let path = self.path(id);
        let repair = || {
            let file = retry_on_fd_exhaustion(|| File::options().read(true).write(true).open(&path))?;
            ProtectedFile::new(file)?.map_or(Ok(0), |file| file.repair(extent))
        };
        match repair().map_err(Error::of_io("repair a table")) {
            Ok(0) => {}
            Ok(sectors) => tracing::warn!(
                "{} had bad sectors, and {sectors} were repaired from its parity; next: check the disk",
                path.display()
            ),
            Err(error @ Error::Busy { .. }) => return Err(error),
            Err(error) => tracing::warn!("{}: {error}", path.display()),
        }
        Ok(())
    }

    /// Like [`Self::read`], with zeros for what a truncated or missing file lacks.
    pub(super) fn salvage(&self, id: FileId, offset: u64, bytes: usize) -> Result<Vec<u8>, Error> {
        // The copy's parity would otherwise cover the bad bytes, and they could never be repaired.
        self.repair(id, offset..offset + bytes as u64)?;
        let mut buffer = Vec::with_capacity(bytes);
        let read = File::open(self.path(id)).and_then(|mut file| {
            file.seek(SeekFrom::Start(offset))?;
            file.take(bytes as u64).read_to_end(&mut buffer)
        });
        buffer.resize(bytes, 0);
        match read {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::of_io("read")(error)),
            _ => Ok(buffer),
        }
    }
}

/// The files of tables in a directory.
pub(super) fn list(directory: &Path) -> io::Result<Vec<(FileId, PathBuf)>> {
    let id = |path: &Path| {
        path.file_stem()?.to_str()?.parse().ok().filter(|_| path.extension() == Some(EXTENSION.as_ref()))
    };
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    Ok(paths.into_iter().filter_map(|path| Some((id(&path)?, path))).collect())
}

pub(super) fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}
