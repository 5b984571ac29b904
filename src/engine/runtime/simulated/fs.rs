//! The simulated disk, behind the same names as `std::fs`.

use std::{
    ffi::OsString,
    fmt,
    io::{self, ErrorKind, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::host::{Access, Disk, FileId, host};

/// The free space in bytes.
pub fn free_bytes(_directory: &Path) -> io::Result<u64> {
    Ok(host().disk().free_bytes())
}

/// Calls `open` once, because simulated descriptors never run out.
pub fn retry_on_fd_exhaustion<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    open()
}

/// Simulated descriptors never run out.
pub fn wait_forever_for_descriptors() {}

/// Simulated descriptors never run out.
pub fn waits_forever_for_descriptors() -> bool {
    false
}

/// An open file.
pub struct File {
    disk: Arc<dyn Disk>,
    id: FileId,
    position: u64,
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("File").field(&self.id).finish()
    }
}

impl Drop for File {
    fn drop(&mut self) {
        self.disk.close(self.id);
    }
}

impl File {
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        OpenOptions::new().read(true).open(path)
    }

    pub fn create(path: impl AsRef<Path>) -> io::Result<Self> {
        OpenOptions::new().write(true).create(true).truncate(true).open(path)
    }

    pub fn sync_all(&self) -> io::Result<()> {
        self.disk.sync(self.id)
    }

    pub fn sync_data(&self) -> io::Result<()> {
        self.disk.sync(self.id)
    }

    pub fn set_len(&self, length: u64) -> io::Result<()> {
        self.disk.set_length(self.id, length)
    }

    pub fn metadata(&self) -> io::Result<Metadata> {
        Ok(Metadata { length: self.disk.length(self.id)? })
    }

    pub fn try_lock(&self) -> Result<(), TryLockError> {
        match self.disk.lock(self.id) {
            Ok(true) => Ok(()),
            Ok(false) => Err(TryLockError::WouldBlock),
            Err(error) => Err(TryLockError::Error(error)),
        }
    }

    /// A simulated process has no children, so closing the file is enough.
    pub fn unlock(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Reading and writing at an offset.
pub trait FileExt {
    fn read_exact_at(&self, into: &mut [u8], offset: u64) -> io::Result<()>;
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn read_exact_at(&self, into: &mut [u8], offset: u64) -> io::Result<()> {
        if self.disk.read_at(self.id, offset, into)? == into.len() {
            return Ok(());
        }
        Err(ErrorKind::UnexpectedEof.into())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.write_at(self.id, offset, bytes)
    }
}

impl Read for File {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.disk.read_at(self.id, self.position, into)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.disk.write_at(self.id, self.position, bytes)?;
        self.position += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::End(offset) => self.disk.length(self.id)?.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

/// Why a file could not be locked.
pub enum TryLockError {
    Error(io::Error),
    WouldBlock,
}

/// How a file is to be opened.
#[derive(Debug)]
pub struct OpenOptions(Access);

impl OpenOptions {
    pub fn new() -> Self {
        Self(Access::default())
    }

    pub fn read(&mut self, _read: bool) -> &mut Self {
        self
    }

    pub fn write(&mut self, write: bool) -> &mut Self {
        self.0.write = write;
        self
    }

    pub fn create(&mut self, create: bool) -> &mut Self {
        self.0.create = create;
        self
    }

    pub fn truncate(&mut self, truncate: bool) -> &mut Self {
        self.0.truncate = truncate;
        self
    }

    pub fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let disk = host().disk();
        let id = disk.open(path.as_ref(), self.0)?;
        Ok(File { disk, id, position: 0 })
    }
}

/// A file's metadata.
pub struct Metadata {
    length: u64,
}

impl Metadata {
    pub fn len(&self) -> u64 {
        self.length
    }
}

/// A name in a directory.
pub struct DirEntry {
    directory: PathBuf,
    name: String,
}

impl DirEntry {
    pub fn file_name(&self) -> OsString {
        self.name.clone().into()
    }

    pub fn path(&self) -> PathBuf {
        self.directory.join(&self.name)
    }
}

pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    host().disk().create_dir_all(path.as_ref())
}

pub fn exists(path: impl AsRef<Path>) -> io::Result<bool> {
    Ok(host().disk().kind(path.as_ref())?.is_some())
}

pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut contents = Vec::new();
    File::open(path)?.read_to_end(&mut contents)?;
    Ok(contents)
}

pub fn read_dir(path: impl AsRef<Path>) -> io::Result<impl Iterator<Item = io::Result<DirEntry>>> {
    let directory = path.as_ref().to_owned();
    let names = host().disk().list(&directory)?;
    Ok(names.into_iter().map(move |name| Ok(DirEntry { directory: directory.clone(), name })))
}

pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    host().disk().remove_file(path.as_ref())
}

pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    host().disk().rename(from.as_ref(), to.as_ref())
}

/// A simulated disk has one process at a time, so no lock is needed.
#[derive(Debug)]
pub struct DirectoryClaim;

impl DirectoryClaim {
    pub fn acquire(_: &Path) -> io::Result<Option<Self>> {
        Ok(Some(Self))
    }
}

/// Simulated files have no modes.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    create_dir_all(path)
}
