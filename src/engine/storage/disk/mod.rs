//! The synchronous disk interface of the log. Names are plain file names within one directory.

#[cfg(feature = "disk")]
mod lock;
mod mem;
#[cfg(feature = "disk")]
mod os;

use alloc::{borrow::Cow, string::String, vec, vec::Vec};
use core::fmt;

#[cfg(feature = "node")]
#[doc(hidden)]
pub use self::lock::LOCK_FILE;
pub use self::mem::MemDisk;
#[cfg(feature = "disk")]
pub use self::{
    lock::{DataDirLock, LockError},
    os::OsDisk,
};

/// A disk error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskError {
    /// The disk is full.
    Full,
    /// There is no such file.
    NotFound,
    /// A byte range cannot be read. The rest of the file may be readable.
    Unreadable {
        /// The start of the range.
        offset: u64,
        /// The length of the range in bytes.
        length: u64,
    },
    /// Any other error, with the operating system's message.
    Failed(String),
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => f.write_str("the disk is full"),
            Self::NotFound => f.write_str("there is no such file"),
            Self::Unreadable { offset, length } => {
                write!(f, "{length} bytes at offset {offset} cannot be read")
            }
            Self::Failed(reason) => f.write_str(reason),
        }
    }
}

impl core::error::Error for DiskError {}

/// A directory of files that can be read.
pub trait ReadDisk {
    /// Fills `into` from `offset` of a file.
    ///
    /// # Errors
    /// `Unreadable` if any of the bytes are lost or past the end of the file.
    fn read_at(&self, name: &str, offset: u64, into: &mut [u8]) -> Result<(), DiskError>;

    /// Reads a whole file. An in-memory disk may return borrowed bytes.
    ///
    /// # Errors
    /// `Unreadable` if any of the bytes are lost.
    fn read_file(&self, name: &str) -> Result<Cow<'_, [u8]>, DiskError> {
        let length = usize::try_from(self.length(name)?).map_err(|_| DiskError::Full)?;
        let mut bytes = vec![0; length];
        self.read_at(name, 0, &mut bytes)?;
        Ok(Cow::Owned(bytes))
    }

    /// The length of a file in bytes.
    ///
    /// # Errors
    /// If there is no such file, or the disk fails.
    fn length(&self, name: &str) -> Result<u64, DiskError>;

    /// The names of all files, in any order.
    ///
    /// # Errors
    /// If the disk fails.
    fn list(&self) -> Result<Vec<String>, DiskError>;
}

impl<D: ReadDisk + ?Sized> ReadDisk for &D {
    fn read_at(&self, name: &str, offset: u64, into: &mut [u8]) -> Result<(), DiskError> {
        (**self).read_at(name, offset, into)
    }

    fn read_file(&self, name: &str) -> Result<Cow<'_, [u8]>, DiskError> {
        (**self).read_file(name)
    }

    fn length(&self, name: &str) -> Result<u64, DiskError> {
        (**self).length(name)
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        (**self).list()
    }
}

/// A directory of files that can be written.
///
/// Until `sync_data` returns, a crash may lose any subset of a file's written sectors. Until `sync_dir` returns, it may lose a
/// file's name.
pub trait Disk: ReadDisk {
    /// Creates a file of zeros, or replaces one, and makes its contents durable.
    ///
    /// # Errors
    /// `Full` if the disk is full. The caller removes the partial file.
    fn create_zeroed(&mut self, name: &str, length: u64) -> Result<(), DiskError>;

    /// Overwrites bytes within a file's current length.
    ///
    /// # Errors
    /// If the disk fails; some of the bytes may then be written.
    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Makes a file's contents durable.
    ///
    /// # Errors
    /// If the disk fails. Everything written since the last successful flush is then in an unknown state.
    fn sync_data(&mut self, name: &str) -> Result<(), DiskError>;

    /// Renames a file.
    ///
    /// # Errors
    /// If the disk fails.
    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError>;

    /// Removes a file. A missing file is not an error.
    ///
    /// # Errors
    /// If the disk fails.
    fn remove(&mut self, name: &str) -> Result<(), DiskError>;

    /// Makes the directory entries durable.
    ///
    /// # Errors
    /// If the disk fails.
    fn sync_dir(&mut self) -> Result<(), DiskError>;
}

/// A [`Disk`] whose files can grow.
pub trait AppendDisk: Disk {
    /// Writes bytes at the end of a file. They are durable after `sync_data`.
    ///
    /// # Errors
    /// If the disk fails or is full; some of the bytes may then be written.
    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError>;

    /// A random number, which tells a service's member from its predecessor on a lost disk. A simulated disk keeps the default of zero.
    fn random_seed(&self) -> u64 {
        0
    }
}
