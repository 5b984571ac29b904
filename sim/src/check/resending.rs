//! Checks that retransmissions are rate-limited. A leader that restarts a snapshot or a window of entries on every reordered reply sends
//! several messages for each that it receives, and so causes a message storm.

use std::collections::BTreeMap;

use kotoba_db_cluster::raft::{Body, Delegate, GroupId, Message, Position, ReplicaId, Round, SnapshotChunk};

use super::{Check, Verdict, Violation};
use crate::history::TrueTime;

/// How often a leader may rewind a snapshot within a heartbeat interval, allowing for fast and jumping clocks.
const RETURNS: u32 = 8;
/// The same for entries, also counted per round. It is higher because the leader probes for the last match term by term.
const RETURNS_TO_ENTRIES: u32 = 24;

/// What a leader sends one follower.
#[derive(Clone, Copy, Debug)]
struct Sending {
    /// The snapshot, or `None` for entries.
    snapshot: Option<Position>,
    /// The start of the last chunk, or of the last message with entries.
    offset: u64,
    /// The number of rewinds, and since when they are counted.
    returns: (u32, TrueTime),
    /// The leader's round then, for entries.
    round: Round,
}

/// The transfers in progress.
#[derive(Clone, Debug, Default)]
pub struct Resending(BTreeMap<(GroupId, ReplicaId, ReplicaId), Sending>);

impl Resending {
    /// Checks a sent message.
    ///
    /// # Errors
    /// If the leader rewinds too often within one `heartbeat`.
    pub fn sent(&mut self, now: TrueTime, group: GroupId, message: &Message, heartbeat: TrueTime) -> Verdict {
        let part = |chunk: &SnapshotChunk| (Some(chunk.snapshot.meta.position), chunk.offset, RETURNS);
        let mut round = Round(0);
        let ((snapshot, offset, most), to) = match &message.body {
            // A delegate sends chunks as the leader instructs, so the leader's instructions are checked instead.
            Body::SnapshotChunk(chunk) if chunk.delegated => return Ok(()),
            Body::SnapshotChunk(chunk) => (part(chunk), message.to),
            Body::Delegate(delegate) => match &**delegate {
                Delegate::Send { to, chunk } => (part(chunk), *to),
                Delegate::Prepare { .. } | Delegate::Ready(_) => return Ok(()),
            },
            Body::Append(append) if !append.entries.is_empty() && !append.is_repair_response() => {
                round = append.round;
                ((None, append.entries.first.0, RETURNS_TO_ENTRIES), message.to)
            }
            _ => return Ok(()),
        };
        let first = Sending { snapshot, offset: 0, returns: (0, now), round };
        let sending = self.0.entry((group, message.from, to)).or_insert(first);
        if sending.snapshot != first.snapshot {
            *sending = first;
        }
        let before = std::mem::replace(&mut sending.offset, offset);
        if offset >= before {
            return Ok(());
        }
        // Reads begin rounds of their own, and each shows anew what a follower lacks.
        if now - sending.returns.1 >= heartbeat || round > sending.round {
            (sending.returns, sending.round) = ((0, now), round);
        }
        sending.returns.0 += 1;
        if sending.returns.0 <= most {
            return Ok(());
        }
        let what = snapshot.map_or("entries".to_owned(), |position| format!("the snapshot at {position}"));
        let message = format!(
            "{group}: {} sends {what} again to {}, {} times within a heartbeat",
            message.from, to, sending.returns.0
        );
        Err(Violation::new(Check::Bounds, message))
    }
}
