//! What the leader of a partition remembers of its readers.

use super::{LeaderWindow, Timestamp};
use crate::raft::Index;

/// Lets readers in, and keeps what is written later above what they see. Begins anew with each leader: what the one before
/// knew is lost, so a leader first writes down a number of its own.
#[derive(Clone, Debug)]
pub struct ReadTracker {
    /// Where the log of earlier leaders ends.
    inherited: Index,
    /// Whether readers may have been let in by them.
    had_readers: Option<bool>,
    is_wanted: bool,
    /// A number was drawn for this leader.
    has_timestamp: bool,
    /// Where it stands in the log.
    first_logged: Option<Index>,
    /// Nothing may be written below it any more: what was drawn, and what readers were let in with.
    floor: Timestamp,
    /// The largest one that this leader has written down.
    logged: Timestamp,
    /// The numbers of all later leaders are above this one.
    confirmed: Option<Timestamp>,
}

impl ReadTracker {
    /// That of a leader whose log ended there when it was elected.
    #[must_use]
    pub const fn new(inherited: Index) -> Self {
        let (floor, logged) = (Timestamp::ZERO, Timestamp::ZERO);
        let (had_readers, is_wanted, has_timestamp, first_logged) = (None, false, false, None);
        Self {
            inherited,
            had_readers,
            is_wanted,
            has_timestamp,
            first_logged,
            floor,
            logged,
            confirmed: None,
        }
    }

    /// The leader has applied its log up to there, and has this clock.
    pub fn on_applied(&mut self, index: Index, clock: Timestamp) {
        if index >= self.inherited && self.had_readers.is_none() {
            self.had_readers = Some(clock > Timestamp::ZERO);
        }
    }

    /// Whether a number is to be drawn for the leader.
    #[must_use]
    pub fn needs_timestamp(&self) -> bool {
        !self.has_timestamp && (self.is_wanted || self.had_readers == Some(true))
    }

    /// It was drawn. [`ReadTracker::before_write`] wants it in the log now, also where there is nothing to write.
    pub fn on_timestamp(&mut self, allocated: Timestamp) {
        self.has_timestamp = true;
        if !mutant!(M181) {
            self.floor = self.floor.max(allocated);
        }
    }

    /// Whether writes may be proposed. A partition that never had readers needs no number for them.
    #[must_use]
    pub fn takes_writes(&self) -> bool {
        self.has_timestamp || self.had_readers == Some(false) || mutant!(M181)
    }

    /// Whether readers are let in, by a leader that has applied its log up to there. If not, it is worth asking again soon.
    #[must_use]
    pub fn takes_readers(&mut self, applied: Index) -> bool {
        self.is_wanted = true;
        self.first_logged.is_some_and(|first_logged| first_logged <= applied || mutant!(M199))
    }

    /// A reader comes in. It may be answered by replicas that hold the leader's whole log of now, once it is sure that it
    /// led all the time, or it [is vouched for](Self::is_vouched_for).
    pub fn admit(&mut self, timestamp: Timestamp) {
        self.floor = self.floor.max(timestamp);
        if mutant!(M206) {
            self.on_confirmed(timestamp);
        }
    }

    /// Nothing is written below it any more.
    pub(super) const fn floor(&self) -> Timestamp {
        self.floor
    }

    /// A majority has answered in a round of heartbeats that began after this number was given out.
    pub fn on_confirmed(&mut self, timestamp: Timestamp) {
        self.confirmed = self.confirmed.max(Some(timestamp));
    }

    /// Whether a reader needs no such round. This leader may have been deposed, but its successors write above the reader.
    #[must_use]
    pub fn is_vouched_for(&self, timestamp: Timestamp, window: LeaderWindow) -> bool {
        self.confirmed >= Some(window.after) && timestamp <= window.through
    }

    /// The number of the [`Advance`](super::Entry::Advance) that must enter the log before the next write does.
    #[must_use]
    pub fn before_write(&self) -> Option<Timestamp> {
        let is_owed = self.has_timestamp && self.first_logged.is_none();
        let is_behind = self.floor > self.logged && !mutant!(M180);
        (is_owed || is_behind).then_some(self.floor)
    }

    /// It stands there in the log.
    pub fn on_logged(&mut self, timestamp: Timestamp, at: Index) {
        self.logged = self.logged.max(timestamp);
        if self.has_timestamp && self.first_logged.is_none() {
            self.first_logged = Some(at);
        }
    }
}
