//! The storage of a machine that keeps its own state.

use std::{
    io, mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// One simulated file of a member, which outlives its process. A power failure loses any of the writes since the last
/// [`sync`](Self::sync). Clones share the file, and the methods match those of storage libraries' backends, such as redb's.
#[derive(Clone, Debug, Default)]
pub struct Disk(Arc<Mutex<File>>);

#[derive(Debug, Default)]
struct File {
    current: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<Change>,
}

#[derive(Debug)]
enum Change {
    Write(usize, Vec<u8>),
    Resize(usize),
}

impl Change {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Write(offset, data) => {
                bytes.resize(bytes.len().max(offset + data.len()), 0);
                bytes[*offset..][..data.len()].copy_from_slice(data);
            }
            Self::Resize(length) => bytes.resize(*length, 0),
        }
    }
}

impl Disk {
    fn file(&self) -> MutexGuard<'_, File> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: Change) {
        let mut file = self.file();
        change.apply(&mut file.current);
        file.unsynced.push(change);
    }

    /// The file's length in bytes.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.file().current.len() as u64
    }

    /// All bytes of the file.
    #[must_use]
    pub fn contents(&self) -> Vec<u8> {
        self.file().current.clone()
    }

    /// Fills `into` from `offset`.
    ///
    /// # Errors
    /// If the file ends before that.
    pub fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let file = self.file();
        let bytes = file.current.get(offset as usize..).and_then(|rest| rest.get(..into.len()));
        bytes.map(|bytes| into.copy_from_slice(bytes)).ok_or(io::ErrorKind::UnexpectedEof.into())
    }

    /// Writes bytes, and extends the file if necessary.
    pub fn write(&self, offset: u64, bytes: &[u8]) {
        self.change(Change::Write(offset as usize, bytes.to_vec()));
    }

    /// Truncates the file, or extends it with zeros.
    pub fn set_length(&self, length: u64) {
        self.change(Change::Resize(length as usize));
    }

    /// Makes all earlier changes durable.
    pub fn sync(&self) {
        let File { durable, unsynced, .. } = &mut *self.file();
        unsynced.drain(..).for_each(|change| change.apply(durable));
    }

    /// Replaces the whole file, atomically and durably.
    pub fn replace(&self, bytes: &[u8]) {
        *self.file() = File { current: bytes.to_vec(), durable: bytes.to_vec(), unsynced: Vec::new() };
    }

    /// The file for the next process. What the old one writes while it is dropped no longer reaches it.
    pub(super) fn detach(&self) -> Self {
        let mut old = self.file();
        let (durable, unsynced) = (old.durable.clone(), mem::take(&mut old.unsynced));
        Self(Arc::new(Mutex::new(File { current: old.current.clone(), durable, unsynced })))
    }

    pub(super) fn lose_power(&self, mut survives: impl FnMut() -> bool) {
        self.file().unsynced.retain(|_| survives());
        self.sync();
        let File { current, durable, .. } = &mut *self.file();
        current.clone_from(durable);
    }
}
