//! The interfaces that a simulator implements: clock, randomness, network and disk.

use std::{
    fmt,
    future::Future,
    io,
    net::SocketAddr,
    path::Path,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use tokio::io::{AsyncRead, AsyncWrite};

/// A future that takes simulated time.
pub type Waiting<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The simulator's side of a node. Every call comes from a task of the node concerned.
pub trait Host: Send + Sync + 'static {
    /// The node's disk.
    fn disk(&self) -> Arc<dyn Disk>;

    /// The node's monotonic clock. It never goes back.
    fn clock(&self) -> Instant;

    /// How far the node's wall clock has advanced since the run began. By default it stands still.
    fn wall_time(&self) -> Duration {
        Duration::ZERO
    }

    /// The best estimate of the runtime's time when the node's clock reaches `time`.
    fn wake_at(&self, time: Instant) -> Instant;

    /// Fills `bytes` with random data.
    fn random(&self, bytes: &mut [u8]);

    /// Listens on one of the node's addresses. Port 0 picks a free port.
    ///
    /// # Errors
    /// If the address is taken or not the node's.
    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Acceptor>>;

    /// Connects to `HOST:PORT`. The future may never complete, so the caller needs a timeout.
    fn connect(&self, address: &str) -> Waiting<io::Result<Box<dyn Connection>>>;

    /// Waits for the simulated duration of the job that `thread` has just started.
    fn job(&self, thread: &'static str) -> Waiting<()>;

    /// Reports plaintext that the node sent or received on a connection.
    fn overheard(&self, what: &'static str, bytes: &[u8]);

    /// A statement has done some work, which takes no simulated time.
    fn checkpoint(&self) {}

    /// Bits from which the node's failure detector derives wrong measurements for this tick, if it is to.
    fn false_alarm(&self) -> Option<u64> {
        None
    }
}

/// A disk with files and directories.
pub trait Disk: Send + Sync {
    /// Opens a file or, for reading, a directory.
    ///
    /// # Errors
    /// As the operating system would.
    fn open(&self, path: &Path, access: Access) -> io::Result<FileId>;

    /// Closes a file and releases its lock.
    fn close(&self, file: FileId);

    /// Reads up to `into.len()` bytes; returns how many there were.
    ///
    /// # Errors
    /// If they cannot be read.
    fn read_at(&self, file: FileId, offset: u64, into: &mut [u8]) -> io::Result<usize>;

    /// Writes all bytes. They may be lost until the file is synced.
    ///
    /// # Errors
    /// If the disk is full or fails. Some of the bytes may have been written.
    fn write_at(&self, file: FileId, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// The length of an open file.
    ///
    /// # Errors
    /// If the disk fails.
    fn length(&self, file: FileId) -> io::Result<u64>;

    /// Truncates a file, or extends it with zeros.
    ///
    /// # Errors
    /// If the disk fails.
    fn set_length(&self, file: FileId, length: u64) -> io::Result<()>;

    /// Makes a file's contents, or a directory's names, durable.
    ///
    /// # Errors
    /// If the disk fails. Everything written since the last successful sync is then in an unknown state.
    fn sync(&self, file: FileId) -> io::Result<()>;

    /// Takes the lock of a file. Returns whether it was free.
    ///
    /// # Errors
    /// If the disk fails.
    fn lock(&self, file: FileId) -> io::Result<bool>;

    /// Creates a directory and its missing parents.
    ///
    /// # Errors
    /// If the disk fails.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Renames a file, replacing any file at the destination.
    ///
    /// # Errors
    /// If there is no such file or the disk fails.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file's name.
    ///
    /// # Errors
    /// If there is no such file or the disk fails.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// The names in a directory, sorted.
    ///
    /// # Errors
    /// If there is no such directory or the disk fails.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;

    /// What is at a path, if anything.
    ///
    /// # Errors
    /// If the disk fails.
    fn kind(&self, path: &Path) -> io::Result<Option<Kind>>;

    /// The free space that the disk reports. Writes may fail for lack of space regardless.
    fn free_bytes(&self) -> u64 {
        u64::MAX
    }
}

/// An open file of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId(pub u64);

/// What is at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A file.
    File,
    /// A directory.
    Directory,
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Open for writing.
    pub write: bool,
    /// Create the file if it is missing.
    pub create: bool,
    /// Truncate the file to zero length.
    pub truncate: bool,
}

/// A bidirectional byte stream.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<C: AsyncRead + AsyncWrite + Send + Unpin> Connection for C {}

/// A listener for incoming connections.
pub trait Acceptor: Send + Sync {
    /// The address.
    fn address(&self) -> SocketAddr;

    /// The next connection.
    ///
    /// # Errors
    /// If the listener is closed.
    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Box<dyn Connection>>>;
}

impl fmt::Debug for dyn Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Acceptor").field(&self.address()).finish()
    }
}

static HOST: OnceLock<Arc<dyn Host>> = OnceLock::new();

/// Sets the host of every node of this process. Once only: one process simulates one world.
///
/// # Panics
/// If it is called twice.
pub fn install(host: Arc<dyn Host>) {
    assert!(HOST.set(host).is_ok(), "a process has one host");
}

pub fn host() -> &'static dyn Host {
    HOST.get().expect("the simulator installs a host before it starts a node").as_ref()
}
