//! The flush note: a lower bound on how far the log is durable, kept in a file outside the segments.
//!
//! A tail torn by a crash and a tail lost by the disk look the same. To tell them apart, the writer records its position after
//! each flush. The note itself is flushed only at segment rotation, so it is exact after a process crash and may be stale after a
//! power failure. It is never ahead, because it is written only once the batch is durable.

use super::{
    BatchSequence, BootEpoch, DiskError, LogId, ReadDisk, SegmentNumber,
    codec::{NUMBER_MAX, Seal, SegmentEnd, seal_at_4, sealed_at_4, u32_at, u64_at},
};

/// The name of the file.
pub const FLUSHED_FILE: &str = "flushed";
/// Length of a note.
pub const FLUSHED_BYTES: usize = 64;
/// Offsets of the slots for even and odd batches. A torn write leaves the other slot intact.
pub const FLUSHED_OFFSETS: [u64; 2] = [0, 4096];
/// Length of the file.
pub const FLUSHED_FILE_BYTES: u64 = 8192;

const MAGIC: u32 = u32::from_le_bytes(*b"KDBf");

/// A flush note: the log is durable up to this point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flushed {
    /// The log.
    pub log: LogId,
    /// The boot epoch of the flush.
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

    /// Encodes the note for its slot.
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

    /// Decodes a note that was read from `offset`.
    #[must_use]
    pub fn decode(bytes: &[u8; FLUSHED_BYTES], offset: u64) -> Option<Self> {
        let mut log = LogId([0; 16]);
        log.0.copy_from_slice(&bytes[8..24]);
        let segment = SegmentNumber(u32_at(bytes, 24));
        sealed_at_4(bytes, FLUSHED_BYTES, MAGIC, offset, &Seal::new(log, segment))?;
        let end =
            SegmentEnd { segment, offset: u64_at(bytes, 40), sequence: BatchSequence(u64_at(bytes, 48)) };
        let flushed = Self { log, boot: BootEpoch(u64_at(bytes, 32)), end };
        // The next segment number must not overflow.
        let is_valid = segment.0 < u32::MAX && flushed.boot.0 <= NUMBER_MAX && end.is_valid();
        is_valid.then_some(flushed)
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
