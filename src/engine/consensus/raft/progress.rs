//! What a leader knows of one follower.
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
//! within a window; *Snapshot* sends the state in chunks.

use alloc::{boxed::Box, collections::VecDeque};

use super::{
    limits::Limits,
    snapshot::SnapshotDescriptor,
    types::{Index, Instant, ReplicaId, Round},
};

/// What a leader knows of one follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    /// It is a witness.
    pub(super) witness: bool,
    /// Every entry up to here equals the leader's and is durable there.
    pub(super) matched: Index,
    /// The leader's round when that last rose. Who had not heard of a later one when it refused an entry may have got it
    /// since.
    pub(super) matched_in: Round,
    /// What it acknowledged before it heard of this round, its disk has lost.
    pub(super) trusted_from: Round,
    /// The next entry to send.
    pub(super) next: Index,
    /// How entries are sent.
    pub(super) stage: Stage,
    /// When the follower was last heard of in this term.
    pub(super) heard: Instant,
    /// The latest round it confirmed.
    pub(super) round: Round,
    /// The round in which it last refused an entry of a stream, so that all behind it was sent again.
    pub(super) rewound: Round,
    /// When the latest round began in which it promised to help elect nobody.
    pub(super) promised: Option<Instant>,
    /// The last index sent when the latest heartbeat left.
    pub(super) sent_at_heartbeat: Index,
    /// What it held at the last heartbeat, where that was less than it had been sent.
    pub(super) behind_at_heartbeat: Option<Index>,
    /// It was to send another follower the state and did not. It is not asked again in this term.
    pub(super) no_delegate: bool,
}

/// How entries are sent to a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub(super) enum Stage {
    /// One message at a time, and the round in which the one whose answer is awaited was sent.
    Probe { waiting: Option<Round> },
    /// As many as the window allows.
    Replicate { inflight: Window },
    /// The state instead of the log.
    Snapshot(Box<Sending>),
}

/// A snapshot on its way to a follower. Without a snapshot yet, it waits for one to be built.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Sending {
    pub(super) snapshot: Option<SnapshotDescriptor>,
    /// The follower that sends it, where the leader need not.
    pub(super) by: Option<ReplicaId>,
    /// Every byte before this one is stored there.
    pub(super) acknowledged: u64,
    /// Every byte before this one was sent.
    pub(super) sent: u64,
    /// Up to here bytes may be on their way twice: answers that bring nothing new are no sign of a loss.
    pub(super) sent_twice: u64,
    /// When `acknowledged` last moved, or sending last began again.
    pub(super) moved: Instant,
    /// When an answer last made sending begin again.
    pub(super) begun: Instant,
    /// How often patience with it was doubled: parts on a slow way are not sent again while they travel.
    pub(super) doublings: u32,
    /// The index of a snapshot whose delegate was given up. The follower may be installing it, until it acknowledges a chunk of this one.
    pub(super) abandoned: Option<Index>,
}

impl Sending {
    /// Without a snapshot: one is still to be found.
    pub(super) fn nothing(now: Instant) -> Self {
        Self::of(None, None, now)
    }

    pub(super) fn of(snapshot: Option<SnapshotDescriptor>, by: Option<ReplicaId>, now: Instant) -> Self {
        Self {
            snapshot,
            by,
            acknowledged: 0,
            sent: 0,
            sent_twice: 0,
            moved: now,
            begun: now,
            doublings: 0,
            abandoned: None,
        }
    }

    /// Whether it is a snapshot at `index` that is sent.
    pub(super) fn is_at(&self, index: Index) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| snapshot.meta.position.index == index)
    }

    /// Goes back to `offset`: everything behind it is to be sent again.
    pub(super) fn send_again_from(&mut self, offset: u64) {
        self.sent_twice = self.sent_twice.max(self.sent);
        self.sent = offset;
    }
}

impl Progress {
    /// Of a follower nothing is known of, heard of at `now` so that it has a time-out's grace.
    pub(super) fn unknown(witness: bool, next: Index, now: Instant) -> Self {
        Self {
            witness,
            matched: Index::ZERO,
            matched_in: Round(0),
            trusted_from: Round(0),
            next,
            stage: Stage::Probe { waiting: None },
            heard: now,
            round: Round(0),
            rewound: Round(0),
            promised: None,
            sent_at_heartbeat: Index::ZERO,
            behind_at_heartbeat: None,
            no_delegate: false,
        }
    }

    /// Whether it is sent the state instead of the log.
    pub(super) fn is_sent_a_state(&self) -> bool {
        matches!(self.stage, Stage::Snapshot(_))
    }

    /// Its disk has lost what it had acknowledged behind `kept`. It counts for none of that any more, also where an
    /// acknowledgement is still on its way: only one who has heard of `round`, which is still to begin, speaks of now.
    pub(super) fn has_lost(&mut self, kept: Index, round: Round) {
        self.matched = self.matched.min(kept);
        self.trusted_from = round;
    }

    /// Goes back to one message at a time, beginning behind what is known to match. Returns the
    /// whole window.
    pub(super) fn probe_from(&mut self, next: Index) {
        assert!(next > self.matched, "what is matched is never sent again");
        self.next = next;
        self.stage = Stage::Probe { waiting: None };
    }
}

/// What is sent and not yet answered, bounded by messages and bytes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Window {
    messages: VecDeque<(Index, u64)>,
    bytes: u64,
}

impl Window {
    /// Whether another message may leave.
    pub(super) fn has_room(&self, limits: &Limits) -> bool {
        self.messages.len() < limits.inflight_messages && self.bytes < limits.inflight_bytes
    }

    /// Messages in it.
    pub(super) fn messages(&self) -> usize {
        self.messages.len()
    }

    /// Payload bytes in it.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Forgets what is in it.
    #[cfg(feature = "model")]
    pub(super) fn forget(&mut self) {
        *self = Self::default();
    }

    /// Adds a message that ends at `last`.
    pub(super) fn push(&mut self, last: Index, bytes: u64) {
        self.messages.push_back((last, bytes));
        self.bytes += bytes;
    }

    /// Returns the room of everything up to `index`.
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
