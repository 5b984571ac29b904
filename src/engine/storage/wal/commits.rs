//! Commit indexes on disk, so that a crashed replica can replay its log without a leader.
//!
//! A [`CommitPoint`] names a committed entry by index and term. That stays true whatever happens to the log, and by Log Matching
//! (Raft paper, 5.3) it covers all earlier entries of any log that holds the entry. So the points need no ordering with the log's
//! writes: they may be older or newer than the log, or lost. They are kept in two files beside the segments, which are overwritten
//! in turn and which older programs ignore. `docs/internals/wal-format.md` has the format.

use alloc::{collections::BTreeMap, vec::Vec};

use kotoba_consensus::raft::{Position, ReplicaId};
use serde::{Deserialize, Serialize};

use super::{DamageKind, Disk, DiskError, GroupId, LogId, ReadDisk, RecoveredGroup};

/// The files of even and odd sequence numbers.
pub(super) const FILES: [&str; 2] = ["committed.0", "committed.1"];
const MAGIC: [u8; 4] = *b"KDBc";
/// Files grow in such steps, so that most writes need no free space and change no metadata.
const PAGE_BYTES: u64 = 4096;

/// The last entry that a replica knew to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitPoint {
    pub replica: ReplicaId,
    pub position: Position,
}

/// The commit points of a node's replicas.
pub type CommitPoints = BTreeMap<GroupId, CommitPoint>;

impl CommitPoint {
    /// The last entry of a replica's log that this point proves committed. Its payload or earlier ones may be unreadable.
    pub fn within(self, replica: ReplicaId, log: &RecoveredGroup) -> Option<Position> {
        // A log that may have lost a truncation record can mix the entries of several histories.
        let is_ordered = log.damage.is_none_or(|damage| matches!(damage.kind, DamageKind::Entries { .. }));
        // A log that ends earlier in the same term is a prefix of the same leader's log.
        let mut index = self.position.index.min(log.last().index);
        if mutant!(StoredCommitExtendedToTail) {
            index = log.last().index;
        }
        let position = Position::new(index, self.position.term);
        let is_held = log.index.term_at(position.index) == Some(position.term);
        (replica == self.replica && is_ordered && is_held).then_some(position)
    }
}

/// The two files with a log's commit points.
#[derive(Debug)]
pub struct CommitFiles {
    log: LogId,
    /// The sequence number of the newest valid file; 0 if there is none.
    sequence: u64,
    /// Whether this process has flushed each file and its name.
    flushed: [bool; 2],
}

impl CommitFiles {
    /// Reads the newest valid file. Without one there are no points, and replicas wait for a leader.
    pub fn open(disk: &impl ReadDisk, log: LogId) -> (Self, CommitPoints) {
        let valid = FILES.iter().filter_map(|name| decode(log, &disk.read_file(name).ok()?));
        let (sequence, points) = valid.max_by_key(|(sequence, _)| *sequence).unwrap_or_default();
        (Self { log, sequence, flushed: [false; 2] }, points)
    }

    /// Durably replaces the stored points.
    ///
    /// # Errors
    /// If the disk fails or is full. The previous points remain, and a retry is safe: it writes all bytes again.
    pub fn store(&mut self, disk: &mut impl Disk, points: &CommitPoints) -> Result<(), DiskError> {
        let sequence = self.sequence.wrapping_add(1);
        let slot = usize::from(sequence % 2 == 1);
        if self.sequence > 0 && !self.flushed[1 - slot] {
            // A killed process may have left the newest file in the page cache only. A failure must not block new points.
            let _ = disk.sync_data(FILES[1 - slot]);
        }
        let (name, bytes) = (FILES[slot], encode(self.log, sequence, points));
        let length = (bytes.len() as u64).next_multiple_of(PAGE_BYTES);
        if !disk.length(name).is_ok_and(|found| found >= length) {
            self.flushed[slot] = false;
            disk.create_zeroed(name, length)?;
        }
        disk.write_at(name, 0, &bytes)?;
        disk.sync_data(name)?;
        if !self.flushed[slot] {
            disk.sync_dir()?;
        }
        (self.sequence, self.flushed[slot]) = (sequence, true);
        Ok(())
    }
}

fn encode(log: LogId, sequence: u64, points: &CommitPoints) -> Vec<u8> {
    let body = postcard::to_vec(&(sequence, points)).expect("plain data always encodes");
    let length = u32::try_from(body.len()).expect("the number of groups is bounded");
    [&MAGIC[..], &checksum(log, &body), &length.to_le_bytes(), &body].concat()
}

fn decode(log: LogId, bytes: &[u8]) -> Option<(u64, CommitPoints)> {
    let (expected, rest) = bytes.strip_prefix(&MAGIC)?.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let body = rest.get(..usize::try_from(u32::from_le_bytes(*length)).ok()?)?;
    if checksum(log, body) == *expected { postcard::from_bytes(body).ok() } else { None }
}

/// Covers the log's id, so that a file from another data directory is invalid.
fn checksum(log: LogId, body: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&log.0);
    hasher.update(body);
    hasher.finalize().to_le_bytes()
}
