//! Tracks the highest read timestamp on a partition's leader.

use kotoba_consensus::raft::Index;

use super::{LeaderWindow, Timestamp};

/// Admits readers, and keeps later writes above their timestamps. Each leader starts a new tracker. Its predecessor's state is lost, so
/// it first logs a fresh timestamp.
#[derive(Clone, Debug)]
pub struct ReadTracker {
    /// The last log index when this leader was elected.
    inherited: Index,
    /// Whether earlier leaders may have admitted readers.
    had_readers: Option<bool>,
    has_read_request: bool,
    /// A fresh timestamp was allocated for this leader.
    has_timestamp: bool,
    /// The log index of that timestamp.
    first_logged: Option<Index>,
    /// The lower bound for writes: the maximum of the leader's timestamp and those of admitted readers.
    floor: Timestamp,
    /// The highest timestamp that this leader has logged.
    logged: Timestamp,
    /// The timestamps of all later leaders are above this one.
    confirmed: Option<Timestamp>,
    /// Nothing is appended until the meta group has committed an entry above this one.
    fence: Option<Index>,
}

impl ReadTracker {
    /// The tracker of a leader whose log ended at `inherited` when it was elected.
    #[must_use]
    pub const fn new(inherited: Index) -> Self {
        let (floor, logged) = (Timestamp::ZERO, Timestamp::ZERO);
        let (had_readers, has_read_request, has_timestamp, first_logged) = (None, false, false, None);
        Self {
            inherited,
            had_readers,
            has_read_request,
            has_timestamp,
            first_logged,
            floor,
            logged,
            confirmed: None,
            fence: None,
        }
    }

    /// Records that the leader has applied its log up to `index`, where the partition clock is `clock`.
    pub fn on_applied(&mut self, index: Index, clock: Timestamp) {
        if index >= self.inherited && self.had_readers.is_none() {
            self.had_readers = Some(clock > Timestamp::ZERO);
        }
    }

    /// Whether a timestamp must be allocated for the leader.
    #[must_use]
    pub fn needs_timestamp(&self) -> bool {
        !self.has_timestamp && (self.has_read_request || self.had_readers == Some(true))
    }

    /// Handles the leader's timestamp. [`ReadTracker::before_write`] now asks to log it, even if there is nothing to write.
    pub fn on_timestamp(&mut self, allocated: Timestamp) {
        self.has_timestamp = true;
        if !mutant!(NewLeaderSkipsTimestamp) {
            self.floor = self.floor.max(allocated);
        }
    }

    /// Whether writes may be proposed. A partition that never had readers needs no timestamp for them.
    #[must_use]
    pub fn accepts_writes(&self) -> bool {
        (self.has_timestamp || self.had_readers == Some(false) || mutant!(NewLeaderSkipsTimestamp))
            && (self.fence.is_none() || mutant!(FencedLeaderAcceptsWrites))
    }

    /// Accepts a reader's [`Fence`](super::Fence), before that reader is admitted. Returns false while the leader's own timestamp
    /// is not logged yet.
    #[must_use]
    pub fn fence(&mut self, index: Index) -> bool {
        if self.first_logged.is_some() {
            self.fence = if mutant!(LeaderKeepsOlderFence) {
                self.fence.or(Some(index))
            } else {
                self.fence.max(Some(index))
            };
        }
        self.first_logged.is_some()
    }

    /// Records that the meta group has committed its log up to `index`. Returns the fence that still blocks writes, if any.
    pub fn on_meta_commit(&mut self, index: Index) -> Option<Index> {
        self.fence.take_if(|fence| *fence < index);
        self.fence
    }

    /// Whether a leader that has applied its log up to `applied` admits readers. If not, retry soon.
    #[must_use]
    pub fn admits_readers(&mut self, applied: Index) -> bool {
        self.has_read_request = true;
        self.first_logged
            .is_some_and(|first_logged| first_logged <= applied || mutant!(ReadBeforeLeaderTimestamp))
    }

    /// Admits a reader. Any replica that has the leader's whole current log may serve it, once a heartbeat round that starts after
    /// this call has confirmed the leader, or a [stable-leader window covers the reader](Self::is_covered_by_window).
    pub fn admit(&mut self, timestamp: Timestamp) {
        self.floor = self.floor.max(timestamp);
        if mutant!(LeaderConfirmedWithoutQuorum) {
            self.on_confirmed(timestamp);
        }
    }

    /// The lower bound for the timestamps of later writes.
    pub(super) const fn floor(&self) -> Timestamp {
        self.floor
    }

    /// Records that a majority has acknowledged a heartbeat round that began after this timestamp was issued.
    pub fn on_confirmed(&mut self, timestamp: Timestamp) {
        self.confirmed = self.confirmed.max(Some(timestamp));
    }

    /// Whether a reader needs no heartbeat round. This leader may have been deposed, but its successors write above the reader.
    #[must_use]
    pub fn is_covered_by_window(&self, timestamp: Timestamp, window: LeaderWindow) -> bool {
        self.confirmed >= Some(window.after) && timestamp <= window.through
    }

    /// The timestamp of the [`Advance`](super::Entry::Advance) that must be logged before the next write.
    #[must_use]
    pub fn before_write(&self) -> Option<Timestamp> {
        let needs_first_advance = self.has_timestamp && self.first_logged.is_none();
        let is_behind = self.floor > self.logged && !mutant!(ReadTimestampNotLogged);
        (needs_first_advance || is_behind).then_some(self.floor)
    }

    /// Records that the `Advance` to `timestamp` was appended at index `at`.
    pub fn on_logged(&mut self, timestamp: Timestamp, at: Index) {
        self.logged = self.logged.max(timestamp);
        if self.has_timestamp && self.first_logged.is_none() {
            self.first_logged = Some(at);
        }
    }
}
