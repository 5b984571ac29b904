//! Up to where a log is on disk, said once more outside its segments.
//!
//! The end of a log that a crash tore and one that the disk lost look alike: there is nothing. What tells them
//! apart must stand elsewhere, so the writer notes after each flush how far it got. The note itself is
//! flushed only when a segment begins: after a kill it is exact, after a power failure it may be old. It is
//! never ahead, because it is written only when what it speaks of is durable.

use super::{
    BatchSequence, BootEpoch, DiskError, LogId, ReadDisk, SegmentNumber,
    codec::{NUMBER_MAX, Seal, SegmentEnd, seal_at_4, sealed_at_4, u32_at, u64_at},
};

/// The name of the file.
pub const FLUSHED_FILE: &str = "flushed";
/// Length of a note.
pub const FLUSHED_BYTES: usize = 64;
/// Where the notes of even and odd batches stand: while one is written, the other one is whole.
pub const FLUSHED_OFFSETS: [u64; 2] = [0, 4096];
/// Length of the file.
pub const FLUSHED_FILE_BYTES: u64 = 8192;

const MAGIC: u32 = u32::from_le_bytes(*b"KDBf");

/// Everything up to here was flushed with success.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flushed {
    /// The log.
    pub log: LogId,
    /// The life in which it was.
    pub boot: BootEpoch,
    /// The last batch, and where it ends.
    pub end: SegmentEnd,
}

impl Flushed {
    /// Where this note is written.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        FLUSHED_OFFSETS[(self.end.sequence.0 % 2) as usize]
    }

    /// The bytes of the note in its place.
    #[must_use]
    pub fn encode(&self) -> [u8; FLUSHED_BYTES] {
        let mut bytes = [0; FLUSHED_BYTES];
        bytes[..4].copy_from_slice(&MAGIC.to_le_bytes());
        bytes[8..24].copy_from_slice(&self.log.0);
        bytes[24..28].copy_from_slice(&self.end.segment.0.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.boot.0.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.end.offset.to_le_bytes());
        bytes[48..56].copy_from_slice(&self.end.sequence.0.to_le_bytes());
        seal_at_4(&Seal::new(self.log, self.end.segment), self.offset(), &mut bytes);
        bytes
    }

    /// Reads the note that stands at `offset`.
    #[must_use]
    pub fn decode(bytes: &[u8; FLUSHED_BYTES], offset: u64) -> Option<Self> {
        let mut log = LogId([0; 16]);
        log.0.copy_from_slice(&bytes[8..24]);
        let segment = SegmentNumber(u32_at(bytes, 24));
        sealed_at_4(bytes, FLUSHED_BYTES, MAGIC, offset, &Seal::new(log, segment))?;
        let end =
            SegmentEnd { segment, offset: u64_at(bytes, 40), sequence: BatchSequence(u64_at(bytes, 48)) };
        let flushed = Self { log, boot: BootEpoch(u64_at(bytes, 32)), end };
        // Another segment can follow.
        let is_possible = segment.0 < u32::MAX && flushed.boot.0 <= NUMBER_MAX && end.is_possible();
        is_possible.then_some(flushed)
    }

    /// The newest note that can be read, if there is one.
    pub(super) fn read(disk: &impl ReadDisk) -> Result<Option<Self>, DiskError> {
        let mut newest: Option<Self> = None;
        for offset in FLUSHED_OFFSETS {
            let mut bytes = [0; FLUSHED_BYTES];
            match disk.read_at(FLUSHED_FILE, offset, &mut bytes) {
                Ok(()) => {}
                Err(DiskError::NotFound | DiskError::Unreadable { .. }) => continue,
                Err(error) => return Err(error),
            }
            let age = |flushed: &Self| (flushed.boot, flushed.end.sequence);
            newest = newest.into_iter().chain(Self::decode(&bytes, offset)).max_by_key(age);
        }
        Ok(newest)
    }
}
