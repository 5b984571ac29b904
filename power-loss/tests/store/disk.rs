//! A disk that loses what was not flushed.
//!
//! Files are written by the system as always; only `fsync` and `fdatasync` are ours. They note what is durable from then
//! on: a file's bytes, or a directory's names. At any moment the power may fail: what is left then has, for each page and
//! each name that changed since, the old one or the new one, in any combination.
//!
//! It may be small too: then the flush of a file that has grown fails while all files together are larger, as where a file system finds
//! room for bytes only when they are flushed.

use std::{
    collections::BTreeMap,
    ffi::c_int,
    fs::{self, Metadata},
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
    time::SystemTime,
};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

const PAGE: usize = 4096;

/// The directory that is watched; one at a time.
static ROOT: Mutex<Option<PathBuf>> = Mutex::new(None);
/// What is on its disk. Held while somebody looks at what a loss of power leaves, which is in another directory.
static DISK: Mutex<Option<Disk>> = Mutex::new(None);

/// Names a file as long as it exists: numbers are used again.
type FileId = (u64, Option<SystemTime>);
type Names = BTreeMap<String, FileId>;

/// Called at each flush, before it has happened, with a directory that holds what would be left if the power failed now.
type OnFailure = Box<dyn FnMut(&Path) + Send>;

type Refuses = Box<dyn FnMut(&Path) -> bool + Send>;

struct Disk {
    root: PathBuf,
    /// Bytes of files as they were flushed last.
    files: BTreeMap<FileId, Vec<u8>>,
    /// Names in directories as they were flushed last.
    directories: BTreeMap<FileId, Names>,
    random: StdRng,
    /// One flush of so many is one at which the power fails.
    one_in: u32,
    on_failure: OnFailure,
    /// Bytes that files had more when they were flushed than the time before.
    written: u64,
    /// Bytes that all files together may have.
    size: u64,
    /// Other flushes that find no room, of directories too.
    refuses: Refuses,
    /// Flushes that failed.
    refused: u64,
}

fn lock<T>(mutex: &'static Mutex<T>) -> MutexGuard<'static, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Bytes that were written to files of the directory that is watched, as far as they were flushed.
pub(crate) fn written() -> u64 {
    lock(&DISK).as_ref().map_or(0, |disk| disk.written)
}

/// Gives the disk of the directory that is watched another size.
pub(crate) fn resize(bytes: u64) {
    lock(&DISK).as_mut().expect("a directory is watched").size = bytes;
}

/// From now on the flushes of these files and directories find no room, whatever the size.
pub(crate) fn refuse(which: impl FnMut(&Path) -> bool + Send + 'static) {
    lock(&DISK).as_mut().expect("a directory is watched").refuses = Box::new(which);
}

/// How often it had no room.
pub(crate) fn refused() -> u64 {
    lock(&DISK).as_ref().map_or(0, |disk| disk.refused)
}

/// Bytes of all files below a directory.
pub(crate) fn used(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => used(&entry.path()),
        found => found.map_or(0, |metadata| metadata.len()),
    };
    entries.map(bytes).sum()
}

/// Watches a directory until `work` is done.
pub(crate) fn watch<T>(
    root: &Path,
    seed: u64,
    one_in: u32,
    on_failure: impl FnMut(&Path) + Send + 'static,
    work: impl FnOnce() -> T,
) -> T {
    let root = fs::canonicalize(root).expect("the directory exists");
    let mut begun = Disk {
        files: BTreeMap::new(),
        directories: BTreeMap::new(),
        random: StdRng::seed_from_u64(seed),
        one_in,
        on_failure: Box::new(on_failure),
        root: root.clone(),
        written: 0,
        size: u64::MAX,
        refuses: Box::new(|_| false),
        refused: 0,
    };
    begun.directories.insert(id(&fs::metadata(&root).expect("it exists")), Names::new());
    *lock(&DISK) = Some(begun);
    *lock(&ROOT) = Some(root);
    let result = work();
    *lock(&ROOT) = None;
    *lock(&DISK) = None;
    result
}

fn id(metadata: &Metadata) -> FileId {
    (metadata.ino(), metadata.created().ok())
}

/// The names in a directory as they are now. What vanishes while they are read was never there.
fn names(directory: &Path) -> io::Result<Names> {
    let entries = fs::read_dir(directory)?.filter_map(Result::ok);
    let named = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        Some((entry.file_name().into_string().expect("the store's names are text"), id(&metadata)))
    });
    Ok(named.collect())
}

fn read(file: &fs::File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(file.metadata()?.len()).expect("files are small")];
    file.read_exact_at(&mut bytes, 0).map(|()| bytes)
}

impl Disk {
    /// The file or directory behind `path` is about to be flushed.
    fn flushing(&mut self, path: &Path) -> io::Result<()> {
        if self.random.random_ratio(1, self.one_in) {
            let left = tempfile::tempdir()?;
            let root = self.root.clone();
            self.fail(&root, left.path())?;
            (self.on_failure)(left.path());
        }
        let file = fs::File::open(path)?;
        let metadata = file.metadata()?;
        let flushed = self.files.get(&id(&metadata)).map_or(0, |bytes| bytes.len() as u64);
        let needs_room = self.size < u64::MAX && metadata.is_file() && metadata.len() > flushed;
        if (self.refuses)(path) || (needs_room && used(&self.root) > self.size) {
            self.refused += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        if metadata.is_dir() {
            self.directories.insert(id(&metadata), names(path)?);
        } else {
            let bytes = read(&file)?;
            let length = bytes.len() as u64;
            let before = self.files.insert(id(&metadata), bytes).map_or(0, |bytes| bytes.len() as u64);
            self.written += length.saturating_sub(before);
        }
        Ok(())
    }

    /// Writes to `left` what is left of a directory.
    fn fail(&mut self, directory: &Path, left: &Path) -> io::Result<()> {
        let now = names(directory)?;
        let durable = self.directories.get(&id(&fs::metadata(directory)?)).cloned().unwrap_or_default();
        let all: Vec<String> =
            now.keys().chain(durable.keys().filter(|name| !now.contains_key(*name))).cloned().collect();
        for name in all {
            let (new, old) = (now.get(&name), durable.get(&name));
            let chosen = if new == old || self.random.random() { new } else { old };
            let Some(chosen) = chosen else { continue };
            let (path, left) = (directory.join(&name), left.join(&name));
            if new == Some(chosen) && path.is_dir() {
                fs::create_dir(&left)?;
                self.fail(&path, &left)?;
            } else if !self.directories.contains_key(chosen) {
                // A file that has another name by now, or none, is read from what was flushed of it.
                let found = now.iter().find(|(_, id)| *id == chosen).map(|(name, _)| directory.join(name));
                let current = found.and_then(|path| read(&fs::File::open(path).ok()?).ok());
                fs::write(left, self.torn(*chosen, current))?;
            }
        }
        Ok(())
    }

    /// Bytes of a file of which some pages are as they were flushed last.
    fn torn(&mut self, file: FileId, current: Option<Vec<u8>>) -> Vec<u8> {
        let old = self.files.get(&file).map_or(&[][..], Vec::as_slice);
        let Some(mut bytes) = current else { return old.to_vec() };
        if self.random.random_ratio(1, 4) {
            bytes.truncate(old.len());
        }
        for (number, page) in bytes.chunks_mut(PAGE).enumerate() {
            let before = old.get(number * PAGE..).unwrap_or_default();
            if self.random.random() {
                for (at, byte) in page.iter_mut().enumerate() {
                    *byte = before.get(at).copied().unwrap_or_default();
                }
            }
        }
        bytes
    }
}

fn flush(fd: c_int) -> c_int {
    let root = lock(&ROOT).clone();
    if let Some(root) = root
        && let Ok(path) = fs::read_link(format!("/proc/self/fd/{fd}"))
        && path.starts_with(root)
        && let Some(disk) = &mut *lock(&DISK)
        && let Err(error) = disk.flushing(&path)
    {
        if error.kind() == io::ErrorKind::StorageFull {
            // SAFETY: the C library has this number for each thread, as long as the thread lives.
            #[expect(unsafe_code, reason = "the caller of the system's flush looks there")]
            unsafe {
                *libc::__errno_location() = libc::ENOSPC;
            }
            return -1;
        }
        // A merge may have removed the file meanwhile.
        assert_eq!(error.kind(), io::ErrorKind::NotFound, "{}: {error}", path.display());
    }
    // What the real disk holds does not matter here.
    0
}

/// In the place of the system's.
#[expect(unsafe_code, reason = "the linker prefers it to libc's")]
#[unsafe(no_mangle)]
extern "C" fn fsync(fd: c_int) -> c_int {
    flush(fd)
}

/// In the place of the system's.
#[expect(unsafe_code, reason = "the linker prefers it to libc's")]
#[unsafe(no_mangle)]
extern "C" fn fdatasync(fd: c_int) -> c_int {
    flush(fd)
}
