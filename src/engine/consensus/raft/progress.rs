//! The leader's replication state for one follower, like etcd's `Progress`.
//!
//! ```text
//!              accepted                         behind the purged log
//!   ┌───────┐ ───────────▶ ┌───────────┐ ───────────────────────────┐
//!   │ Probe │              │ Replicate │                            ▼
//!   └───────┘ ◀─────────── └───────────┘                     ┌──────────┐
//!       │   rejected, lost, closed    ▲                      │ Snapshot │
//!       │                             └───────────────────── └──────────┘
//!       └─────────── behind the purged log ──────────────────────▲  accepted at the snapshot
//! ```
//! *Probe* sends one message at a time until the logs are known to match; *Replicate* streams
//! within a window; *Snapshot* sends a snapshot in chunks.

use alloc::{boxed::Box, collections::VecDeque};

use super::{
    limits::Limits,
    snapshot::SnapshotDescriptor,
    types::{Index, Instant, ReplicaId, Round},
};

/// The leader's replication state for one follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    pub(super) witness: bool,
    /// `matchIndex`: the follower's log matches the leader's up to here, and is durable that far.
    pub(super) matched: Index,
    /// The leader's round when `matched` last rose. A rejection from this round or an earlier one may predate that acknowledgement.
    pub(super) matched_in: Round,
    /// Acknowledgements from before this round are ignored, because the follower's disk has lost entries since.
    pub(super) trusted_from: Round,
    /// `nextIndex`: the next entry to send.
    pub(super) next: Index,
    /// How entries are sent.
    pub(super) stage: Stage,
    /// When the follower last responded in this term.
    pub(super) last_heard: Instant,
    /// The latest round it confirmed.
    pub(super) round: Round,
    /// The round in which a rejection last made the leader rewind the pipeline.
    pub(super) rewound: Round,
    /// The start of the latest round in which it gave a lease promise.
    pub(super) promised: Option<Instant>,
    /// The last index sent when the latest heartbeat left.
    pub(super) sent_at_heartbeat: Index,
    /// Its verified index at the last heartbeat, if that was below `sent_at_heartbeat`.
    pub(super) behind_at_heartbeat: Option<Index>,
    /// It failed as a snapshot delegate, and is not chosen again in this term.
    pub(super) delegation_failed: bool,
}

/// How entries are sent to a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub(super) enum Stage {
    /// One append at a time. `waiting` is the round of the probe in flight.
    Probe { waiting: Option<Round> },
    /// Pipelined appends, as many as the window allows.
    Replicate { inflight: Window },
    /// A snapshot, because the next entry is purged.
    Snapshot(Box<SnapshotTransfer>),
}

/// A snapshot transfer to a follower. `snapshot` is `None` while one is being built.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct SnapshotTransfer {
    pub(super) snapshot: Option<SnapshotDescriptor>,
    /// The follower that sends the chunks on the leader's behalf.
    pub(super) delegate: Option<ReplicaId>,
    /// The recipient has stored every byte before this one.
    pub(super) acknowledged: u64,
    /// Every byte before this one was sent.
    pub(super) sent: u64,
    /// Bytes before this one may be in flight twice, so duplicate replies do not indicate a loss.
    pub(super) sent_twice: u64,
    /// When `acknowledged` last advanced, or the transfer was last rewound.
    pub(super) last_progress: Instant,
    /// When a reply last caused a rewind.
    pub(super) last_rewind: Instant,
    /// How often the retransmission timeout was doubled, so that chunks on a slow link are not resent while in transit.
    pub(super) doublings: u32,
    /// The index of a snapshot whose delegate was given up. The follower may be installing it, until it acknowledges a chunk of this one.
    pub(super) abandoned: Option<Index>,
}

impl SnapshotTransfer {
    /// A transfer whose snapshot is still to be found.
    pub(super) fn pending(now: Instant) -> Self {
        Self::new(None, None, now)
    }

    pub(super) fn new(
        snapshot: Option<SnapshotDescriptor>,
        delegate: Option<ReplicaId>,
        now: Instant,
    ) -> Self {
        Self {
            snapshot,
            delegate,
            acknowledged: 0,
            sent: 0,
            sent_twice: 0,
            last_progress: now,
            last_rewind: now,
            doublings: 0,
            abandoned: None,
        }
    }

    /// Whether the snapshot being sent is at `index`.
    pub(super) fn is_at(&self, index: Index) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| snapshot.meta.position.index == index)
    }

    /// Rewinds to `offset`, so that everything from there on is resent.
    pub(super) fn send_again_from(&mut self, offset: u64) {
        self.sent_twice = self.sent_twice.max(self.sent);
        self.sent = offset;
    }
}

impl Progress {
    /// The progress of a follower whose log is unknown. It counts as heard from at `now`, which gives it one timeout to respond.
    pub(super) fn unknown(witness: bool, next: Index, now: Instant) -> Self {
        Self {
            witness,
            matched: Index::ZERO,
            matched_in: Round(0),
            trusted_from: Round(0),
            next,
            stage: Stage::Probe { waiting: None },
            last_heard: now,
            round: Round(0),
            rewound: Round(0),
            promised: None,
            sent_at_heartbeat: Index::ZERO,
            behind_at_heartbeat: None,
            delegation_failed: false,
        }
    }

    pub(super) fn is_receiving_snapshot(&self) -> bool {
        matches!(self.stage, Stage::Snapshot(_))
    }

    /// Records that the follower has lost acknowledged entries after `kept`. Acknowledgements of them may still be in flight, so
    /// only replies from `round` on, which has yet to start, are trusted.
    pub(super) fn record_loss(&mut self, kept: Index, round: Round) {
        self.matched = self.matched.min(kept);
        self.trusted_from = round;
    }

    /// Falls back to probing at `next`, and discards the in-flight window.
    pub(super) fn probe_from(&mut self, next: Index) {
        assert!(next > self.matched, "the next index exceeds the match index");
        self.next = next;
        self.stage = Stage::Probe { waiting: None };
    }
}

/// A sliding window of unacknowledged messages, bounded by count and by bytes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Window {
    messages: VecDeque<(Index, u64)>,
    bytes: u64,
}

impl Window {
    /// Whether another message may be sent.
    pub(super) fn has_room(&self, limits: &Limits) -> bool {
        self.messages.len() < limits.inflight_messages && self.bytes < limits.inflight_bytes
    }

    pub(super) fn messages(&self) -> usize {
        self.messages.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Empties the window.
    #[cfg(feature = "model")]
    pub(super) fn forget(&mut self) {
        *self = Self::default();
    }

    /// Adds a message that ends at `last`.
    pub(super) fn push(&mut self, last: Index, bytes: u64) {
        self.messages.push_back((last, bytes));
        self.bytes += bytes;
    }

    /// Frees the messages that end at or before `index`.
    #[inline(always)]
    pub(super) fn free_to(&mut self, index: Index) {
        while let Some(&(last, bytes)) = self.messages.front() {
            if last > index || mutant!(InflightWindowNeverFreed) {
                return;
            }
            self.messages.pop_front();
            self.bytes -= bytes;
        }
        assert_eq!(self.bytes, 0, "an empty window holds no bytes");
    }
}
