//! The byte streams through which a state machine writes and reads snapshots.

use alloc::{format, vec, vec::Vec};
use core::{fmt, ops::Range};

use kotoba_consensus::raft::Position;
use kotoba_storage::disk::{AppendDisk, DiskError, MemDisk, ReadDisk};

use super::{FileName, FileWriter, SnapshotFile};
use crate::{ClusterId, Snapshot, SnapshotError, StateMachine};

/// The first byte of every stream. It also keeps the snapshot of an empty state from being empty, which Raft cannot send.
const VERSION: u8 = 1;

/// The destination of [`Snapshot::write`]: buffered, and with the feature `std` an `io::Write`.
pub struct SnapshotWriter<'a> {
    disk: &'a mut dyn AppendDisk,
    file: FileWriter,
    /// The first error. It fails the snapshot even if the application ignores it.
    status: Result<(), DiskError>,
}

impl<'a> SnapshotWriter<'a> {
    pub(crate) fn save(
        disk: &'a mut dyn AppendDisk,
        file: FileWriter,
        cluster: ClusterId,
        view: impl Snapshot,
    ) -> Result<SnapshotFile, SnapshotError> {
        let mut out = Self { disk, file, status: Ok(()) };
        out.put(&[VERSION])?;
        view.write(&mut out)?;
        out.status?;
        Ok(out.file.finish(out.disk, cluster, None)?)
    }

    /// The last entry that the snapshot covers.
    #[must_use]
    pub fn position(&self) -> Position {
        self.file.file.position
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// If the disk fails or is full.
    pub fn put(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        if self.status.is_ok() {
            self.status = self.file.write(self.disk, bytes);
        }
        self.status.clone()
    }

    /// Appends bytes with their length, for [`SnapshotReader::record`].
    ///
    /// # Errors
    /// If the disk fails or is full.
    pub fn put_record(&mut self, record: &[u8]) -> Result<(), DiskError> {
        self.put(&(record.len() as u64).to_le_bytes())?;
        self.put(record)
    }
}

/// The source of [`StateMachine::restore`]: buffered, and with the feature `std` an `io::Read`. It must be read to its end.
pub struct SnapshotReader<'a> {
    disk: &'a dyn ReadDisk,
    file: SnapshotFile,
    offset: u64,
    /// The current block. A new buffer for each block would fragment the heap between the restored values.
    buffer: Vec<u8>,
    unread: Range<usize>,
    /// The first error. It fails the restore even if the application ignores it.
    status: Result<(), DiskError>,
}

impl<'a> SnapshotReader<'a> {
    pub(crate) fn restore(
        disk: &'a dyn ReadDisk,
        file: SnapshotFile,
        machine: &mut impl StateMachine,
    ) -> Result<(), SnapshotError> {
        let mut reader = Self { disk, file, offset: 0, buffer: Vec::new(), unread: 0..0, status: Ok(()) };
        match reader.array()? {
            [VERSION] => machine.restore(&mut reader)?,
            [other] => return Err(format!("it has version {other}; this library reads {VERSION}").into()),
        }
        reader.status.clone()?;
        match reader.remaining() {
            0 => Ok(()),
            left => Err(format!("the state machine left {left} bytes unread").into()),
        }
    }

    /// The last entry that the snapshot covers.
    #[must_use]
    pub fn position(&self) -> Position {
        self.file.position
    }

    /// How many bytes are left.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.file.bytes - self.offset
    }

    /// Reads exactly as many bytes as `into` holds.
    ///
    /// # Errors
    /// If fewer are left, or the file is damaged.
    pub fn fill(&mut self, mut into: &mut [u8]) -> Result<(), DiskError> {
        while !into.is_empty() && self.status.is_ok() {
            if self.unread.is_empty() {
                self.status = self
                    .file
                    .read_from(self.disk, self.offset, &mut self.buffer)
                    .map(|part| self.unread = part);
            }
            let (head, rest) = into.split_at_mut(into.len().min(self.unread.len()));
            head.copy_from_slice(&self.buffer[self.unread.start..][..head.len()]);
            self.unread.start += head.len();
            self.offset += head.len() as u64;
            into = rest;
        }
        self.status.clone()
    }

    /// Reads `N` bytes, as for `u64::from_le_bytes`.
    ///
    /// # Errors
    /// If fewer are left, or the file is damaged.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], DiskError> {
        let mut bytes = [0; N];
        self.fill(&mut bytes).map(|()| bytes)
    }

    /// Reads what one [`SnapshotWriter::put_record`] wrote.
    ///
    /// # Errors
    /// If no record follows, or the file is damaged.
    pub fn record(&mut self) -> Result<Vec<u8>, DiskError> {
        let length = u64::from_le_bytes(self.array()?);
        self.vector(length)
    }

    /// Reads all remaining bytes.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn rest(&mut self) -> Result<Vec<u8>, DiskError> {
        self.vector(self.remaining())
    }

    fn vector(&mut self, length: u64) -> Result<Vec<u8>, DiskError> {
        let fitting = usize::try_from(length).ok().filter(|_| length <= self.remaining());
        let too_long = || DiskError::Failed(format!("a record of {length} bytes exceeds the snapshot"));
        let mut bytes = vec![0; fitting.ok_or_else(too_long)?];
        self.fill(&mut bytes).map(|()| bytes)
    }
}

/// The bytes that a view writes, for tests of a state machine.
///
/// # Errors
/// Those of [`Snapshot::write`].
pub fn snapshot_to_vec(view: impl Snapshot, position: Position) -> Result<Vec<u8>, SnapshotError> {
    let (disk, file) = save_in_memory(view, position)?;
    Ok(file.read_range(&disk, 1..file.bytes)?.into())
}

/// Restores a state machine from the bytes of [`snapshot_to_vec`].
///
/// # Errors
/// Those of [`StateMachine::restore`], or if it leaves bytes unread.
pub fn restore_from_slice(
    machine: &mut impl StateMachine,
    position: Position,
    bytes: &[u8],
) -> Result<(), SnapshotError> {
    let (disk, file) = save_in_memory(bytes.to_vec(), position)?;
    SnapshotReader::restore(&disk, file, machine)
}

fn save_in_memory(view: impl Snapshot, position: Position) -> Result<(MemDisk, SnapshotFile), SnapshotError> {
    let mut disk = MemDisk::new();
    let file =
        SnapshotWriter::save(&mut disk, FileWriter::new(FileName::default(), position), ClusterId(0), view)?;
    Ok((disk, file))
}

impl fmt::Debug for SnapshotWriter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotWriter").field("position", &self.position()).finish_non_exhaustive()
    }
}

impl fmt::Debug for SnapshotReader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotReader").field("position", &self.position()).finish_non_exhaustive()
    }
}

#[cfg(feature = "std")]
impl std::io::Write for SnapshotWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.put(bytes).map(|()| bytes.len()).map_err(std::io::Error::other)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[cfg(feature = "std")]
impl std::io::Read for SnapshotReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        let length = into.len().min(usize::try_from(self.remaining()).unwrap_or(usize::MAX));
        self.fill(&mut into[..length]).map(|()| length).map_err(std::io::Error::other)
    }
}
