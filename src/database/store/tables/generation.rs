//! Generations of the tables. Each rebuild writes a new numbered directory, and the highest number is current.
//!
//! A new generation is written under a temporary name and renamed once it is complete, so a crash leaves the old one or the new one.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

const LOCK_FILE: &str = "lock";
/// Attempts to take a held lock. Together they last longer than a request may take.
const LOCK_ATTEMPTS: u32 = 300;
const LOCK_PAUSE: std::time::Duration = std::time::Duration::from_millis(20);
const UNFINISHED: &str = "new";

/// The directory of a store, locked.
#[derive(Debug)]
pub(super) struct Generations {
    path: PathBuf,
    _lock: File,
}

/// The directory of one generation. Every reader of its tables holds a reference.
#[derive(Debug)]
pub(super) struct Generation {
    number: u64,
    pub(super) path: PathBuf,
    /// A read found a corrupt table.
    pub(super) damaged: AtomicBool,
    /// A newer generation has replaced this one.
    retired: AtomicBool,
}

/// Whether the directory of a store has a generation that is complete.
pub(super) fn any(path: &Path) -> io::Result<bool> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries?,
    };
    for entry in entries {
        if entry?.file_name().to_str().is_some_and(|name| name.parse::<u64>().is_ok()) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Generations {
    /// Locks the directory of a store; creates it if necessary.
    #[expect(
        clippy::disallowed_methods,
        reason = "tables are opened on a blocking thread, and never simulated"
    )]
    pub(super) fn lock(path: &Path) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        let lock = File::create(path.join(LOCK_FILE))?;
        // A node that was stopped in this process keeps the store until its last tasks have ended.
        for _ in 0..LOCK_ATTEMPTS {
            match lock.try_lock() {
                Ok(()) => return Ok(Self { path: path.into(), _lock: lock }),
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        Err(io::Error::other("it is open elsewhere"))
    }

    /// The latest generation, or the first if there is none. Removes all others.
    pub(super) fn latest(&self) -> io::Result<Generation> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if !entry.file_type()?.is_dir() {
                continue;
            }
            match entry.file_name().to_str().and_then(|name| name.parse().ok()) {
                Some(number) => found.push(number),
                None => fs::remove_dir_all(entry.path())?,
            }
        }
        let latest = found.iter().copied().max().unwrap_or(1);
        for older in found.into_iter().filter(|number| *number < latest) {
            fs::remove_dir_all(self.name(older))?;
        }
        Ok(self.generation(latest))
    }

    /// The directories of all generations but one. A retired one is deleted when its last reader is done.
    pub(super) fn others(&self, own: &Generation) -> io::Result<Vec<PathBuf>> {
        let paths =
            fs::read_dir(&self.path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
        Ok(paths.into_iter().filter(|path| path.is_dir() && *path != own.path).collect())
    }

    /// Returns a clean temporary path for writing a new generation.
    pub(super) fn begin(&self, number: u64) -> io::Result<PathBuf> {
        let path = self.name(number).with_extension(UNFINISHED);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(path),
        }
    }

    /// Renames a complete, closed generation into place. The rename is durable after [`Generations::sync`].
    pub(super) fn finish(&self, number: u64) -> io::Result<Generation> {
        let name = self.name(number);
        fs::rename(name.with_extension(UNFINISHED), &name)?;
        Ok(self.generation(number))
    }

    /// Flushes the store's directory and its parent.
    pub(super) fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()?;
        match self.path.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all(),
            _ => Ok(()),
        }
    }

    fn name(&self, number: u64) -> PathBuf {
        self.path.join(number.to_string())
    }

    fn generation(&self, number: u64) -> Generation {
        Generation {
            number,
            path: self.name(number),
            damaged: AtomicBool::default(),
            retired: AtomicBool::default(),
        }
    }
}

impl Generation {
    /// The number of the next generation.
    pub(super) fn next(&self) -> u64 {
        self.number + 1
    }

    /// Marks the generation for deletion when its last reference is dropped.
    pub(super) fn retire(&self) {
        self.retired.store(true, Relaxed);
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        if self.retired.load(Relaxed) {
            // What is left is removed when the store is opened next.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}
