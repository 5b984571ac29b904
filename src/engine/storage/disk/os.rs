//! The disk traits on the operating system's file system.

use std::sync::atomic::{AtomicU64, Ordering};
use std::{
    collections::BTreeMap,
    hash::BuildHasher as _,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kotoba_runtime::fs::{self, File, FileExt as _, OpenOptions};
use rustix::io::Errno;

use super::{AppendDisk, DataDirLock, Disk, DiskError, ReadDisk};

/// Zeros written at a time when a file is created.
const ZERO_BYTES: usize = 256 << 10;
/// Zeros written between two flushes, so that a busy log's flushes do not queue behind a whole file of them.
const ZERO_BYTES_PER_SYNC: u64 = 2 << 20;

/// A directory of real files. Clones share the open files.
#[derive(Clone, Debug)]
pub struct OsDisk {
    directory: Arc<PathBuf>,
    reserve_bytes: Arc<AtomicU64>,
    open: Arc<Mutex<BTreeMap<String, Arc<File>>>>,
    _claim: Arc<fs::DirectoryClaim>,
    _parent_lock: Option<Arc<DataDirLock>>,
}

impl OsDisk {
    /// Opens the directory at `path`, creating it if necessary. No other process can open it until this one has dropped all its
    /// disks for that directory. A [`DataDirLock`] also excludes a second user within one process.
    ///
    /// # Errors
    /// If it cannot be created or opened, or another process has it open.
    pub fn open(path: &Path) -> Result<Self, DiskError> {
        fs::create_dir_all(path).map_err(|error| failed(&error))?;
        if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            sync_directory(parent)?;
        }
        let in_use =
            || DiskError::Failed(format!("the directory {} is in use by another process", path.display()));
        let claim = fs::DirectoryClaim::acquire(path).map_err(|error| failed(&error))?.ok_or_else(in_use)?;
        let directory = Arc::new(path.to_owned());
        Ok(Self {
            directory,
            reserve_bytes: Arc::default(),
            open: Arc::default(),
            _claim: Arc::new(claim),
            _parent_lock: None,
        })
    }

    /// Keeps a lock for as long as this disk or a clone of it lives.
    #[doc(hidden)]
    pub fn holding(self, lock: Arc<DataDirLock>) -> Self {
        Self { _parent_lock: Some(lock), ..self }
    }

    /// Reports `Full` if a new file would leave fewer than `reserve_bytes` free.
    #[must_use]
    pub fn with_reserve(self, reserve_bytes: u64) -> Self {
        self.with_shared_reserve(Arc::new(reserve_bytes.into()))
    }

    /// Like `with_reserve`, with a reserve that the caller can change later.
    #[doc(hidden)]
    #[must_use]
    pub fn with_shared_reserve(self, reserve_bytes: Arc<AtomicU64>) -> Self {
        Self { reserve_bytes, ..self }
    }

    fn check_free_space(&self, length: u64) -> Result<(), DiskError> {
        let reserve_bytes = self.reserve_bytes.load(Ordering::Relaxed);
        if reserve_bytes == 0 {
            return Ok(());
        }
        let free = fs::free_bytes(&self.directory).map_err(|error| failed(&error))?;
        if free < length.saturating_add(reserve_bytes) { Err(DiskError::Full) } else { Ok(()) }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn open_files(&self) -> MutexGuard<'_, BTreeMap<String, Arc<File>>> {
        // The map of handles stays consistent even if a holder of the lock panicked.
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self, name: &str) -> Result<Arc<File>, DiskError> {
        if let Some(file) = self.open_files().get(name) {
            return Ok(Arc::clone(file));
        }
        let path = self.path(name);
        let opened = fs::retry_on_fd_exhaustion(|| OpenOptions::new().read(true).write(true).open(&path));
        let file = Arc::new(opened.map_err(|error| failed(&error))?);
        let mut open = self.open_files();
        // The file may have been removed or renamed since it was opened.
        if fs::exists(&path).map_err(|error| failed(&error))? {
            return Ok(Arc::clone(open.entry(name.to_owned()).or_insert(file)));
        }
        Ok(file)
    }
}

impl ReadDisk for OsDisk {
    fn read_at(&self, name: &str, offset: u64, into: &mut [u8]) -> Result<(), DiskError> {
        let length = into.len() as u64;
        self.file(name)?.read_exact_at(into, offset).map_err(|error| match errno(&error) {
            Some(Errno::IO) => DiskError::Unreadable { offset, length },
            _ if error.kind() == ErrorKind::UnexpectedEof => DiskError::Unreadable { offset, length },
            _ => failed(&error),
        })
    }

    fn length(&self, name: &str) -> Result<u64, DiskError> {
        Ok(self.file(name)?.metadata().map_err(|error| failed(&error))?.len())
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&*self.directory).map_err(|error| failed(&error))? {
            // The log never creates names that are not UTF-8.
            names.extend(entry.map_err(|error| failed(&error))?.file_name().into_string().ok());
        }
        Ok(names)
    }
}

impl Disk for OsDisk {
    fn create_zeroed(&mut self, name: &str, length: u64) -> Result<(), DiskError> {
        self.check_free_space(length)?;
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true);
        let file =
            fs::retry_on_fd_exhaustion(|| options.open(self.path(name))).map_err(|error| failed(&error))?;
        let zeros = vec![0; ZERO_BYTES];
        let mut written = 0;
        while written < length {
            let piece = usize::try_from(length - written).unwrap_or(ZERO_BYTES).min(ZERO_BYTES);
            file.write_all_at(&zeros[..piece], written).map_err(|error| failed(&error))?;
            written += piece as u64;
            if written % ZERO_BYTES_PER_SYNC == 0 {
                file.sync_data().map_err(|error| failed(&error))?;
            }
        }
        file.sync_all().map_err(|error| failed(&error))?;
        self.open_files().insert(name.to_owned(), Arc::new(file));
        Ok(())
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.file(name)?.write_all_at(bytes, offset).map_err(|error| failed(&error))
    }

    fn sync_data(&mut self, name: &str) -> Result<(), DiskError> {
        self.file(name)?.sync_data().map_err(|error| failed(&error))
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        let mut open = self.open_files();
        fs::rename(self.path(from), self.path(to)).map_err(|error| failed(&error))?;
        if let Some(file) = open.remove(from) {
            open.insert(to.to_owned(), file);
        }
        Ok(())
    }

    fn remove(&mut self, name: &str) -> Result<(), DiskError> {
        let mut open = self.open_files();
        open.remove(name);
        match fs::remove_file(self.path(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(failed(&error)),
            _ => Ok(()),
        }
    }

    fn sync_dir(&mut self) -> Result<(), DiskError> {
        sync_directory(&self.directory)
    }
}

impl AppendDisk for OsDisk {
    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.check_free_space(bytes.len() as u64)?;
        self.write_at(name, self.length(name)?, bytes)
    }

    #[expect(clippy::disallowed_types, reason = "the standard library's only source of randomness")]
    fn random_seed(&self) -> u64 {
        std::hash::RandomState::new().hash_one(())
    }
}

fn sync_directory(path: &Path) -> Result<(), DiskError> {
    let opened = fs::retry_on_fd_exhaustion(|| File::open(path));
    opened.and_then(|directory| directory.sync_all()).map_err(|error| failed(&error))
}

fn errno(error: &io::Error) -> Option<Errno> {
    Errno::from_io_error(error)
}

fn failed(error: &io::Error) -> DiskError {
    match (errno(error), error.kind()) {
        // Running out of file descriptors counts as a full disk: the disk is healthy, and a retry may succeed.
        (Some(Errno::NOSPC | Errno::DQUOT | Errno::MFILE | Errno::NFILE), _) => DiskError::Full,
        (_, ErrorKind::NotFound) => DiskError::NotFound,
        _ => DiskError::Failed(error.to_string()),
    }
}
