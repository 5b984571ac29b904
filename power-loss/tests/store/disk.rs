//! Simulates power loss by interposing on the flush calls.
//!
//! Files are written normally, and only `fsync` and `fdatasync` are replaced. They record what becomes durable: a file's bytes, or a
//! directory's entries. A power loss leaves either the old or the new version of each page and each entry that changed since, in any
//! combination.
//!
//! The disk can also have a size. Flushing a file that has grown then fails while the files exceed it, as on a file system with delayed
//! allocation.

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
/// The state of its disk. The lock is held while a crash image, which is in another directory, is checked.
static DISK: Mutex<Option<Disk>> = Mutex::new(None);

/// Identifies a file while it exists. Inode numbers alone are reused.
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
    /// The power fails at one flush in this many.
    one_in: u32,
    on_failure: OnFailure,
    /// The total growth of files between their flushes, in bytes.
    written: u64,
    /// Bytes that all files together may have.
    size: u64,
    /// Selects other flushes, also of directories, that fail for lack of space.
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

/// Makes flushes of these files and directories fail for lack of space, whatever the disk's size.
pub(crate) fn refuse(which: impl FnMut(&Path) -> bool + Send + 'static) {
    lock(&DISK).as_mut().expect("a directory is watched").refuses = Box::new(which);
}

/// The number of flushes that failed for lack of space.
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

/// A directory's current entries. Those that vanish during the listing are skipped.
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

    /// Writes a crash image of a directory to `left`.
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
            // SAFETY: the C library's `errno` is thread-local, and valid as long as the thread lives.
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

/// Replaces the C library's `fsync`.
#[expect(unsafe_code, reason = "the linker prefers it to libc's")]
#[unsafe(no_mangle)]
extern "C" fn fsync(fd: c_int) -> c_int {
    flush(fd)
}

/// Replaces the C library's `fdatasync`.
#[expect(unsafe_code, reason = "the linker prefers it to libc's")]
#[unsafe(no_mangle)]
extern "C" fn fdatasync(fd: c_int) -> c_int {
    flush(fd)
}
