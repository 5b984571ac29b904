//! What the leader of a partition remembers of its readers.

use super::{Calm, Timestamp};
use crate::raft::Index;

/// Lets readers in, and keeps what is written later above what they see. Begins anew with each leader: what the one before
/// knew is lost, so a leader first writes down a number of its own.
#[derive(Clone, Debug)]
pub struct Gate {
    /// Where the log of earlier leaders ends.
    inherited: Index,
    /// Whether readers may have been let in by them.
    had_readers: Option<bool>,
    is_wanted: bool,
    /// A number was drawn for this leader.
    is_drawn: bool,
    /// Where it stands in the log.
    numbered: Option<Index>,
    /// Nothing may be written below it any more: what was drawn, and what readers were let in with.
    floor: Timestamp,
    /// The largest one that this leader has written down.
    logged: Timestamp,
    /// The numbers of all later leaders are above this one.
    confirmed: Option<Timestamp>,
}

impl Gate {
    /// That of a leader whose log ended there when it was elected.
    #[must_use]
    pub const fn new(inherited: Index) -> Self {
        let (floor, logged) = (Timestamp::ZERO, Timestamp::ZERO);
        let (had_readers, is_wanted, is_drawn, numbered) = (None, false, false, None);
        Self { inherited, had_readers, is_wanted, is_drawn, numbered, floor, logged, confirmed: None }
    }

    /// The leader has applied its log up to there, and has this clock.
    pub fn on_applied(&mut self, index: Index, clock: Timestamp) {
        if index >= self.inherited && self.had_readers.is_none() {
            self.had_readers = Some(clock > Timestamp::ZERO);
        }
    }

    /// Whether a number is to be drawn for the leader.
    #[must_use]
    pub fn needs_number(&self) -> bool {
        !self.is_drawn && (self.is_wanted || self.had_readers == Some(true))
    }

    /// It was drawn. [`Gate::before_write`] wants it in the log now, also where there is nothing to write.
    pub fn on_number(&mut self, drawn: Timestamp) {
        self.is_drawn = true;
        if !mutant!(M181) {
            self.floor = self.floor.max(drawn);
        }
    }

    /// Whether writes may be proposed. A partition that never had readers needs no number for them.
    #[must_use]
    pub fn takes_writes(&self) -> bool {
        self.is_drawn || self.had_readers == Some(false) || mutant!(M181)
    }

    /// Whether readers are let in, by a leader that has applied its log up to there. If not, it is worth asking again soon.
    #[must_use]
    pub fn takes_readers(&mut self, applied: Index) -> bool {
        self.is_wanted = true;
        self.numbered.is_some_and(|numbered| numbered <= applied || mutant!(M199))
    }

    /// A reader comes in. It may be answered by replicas that hold the leader's whole log of now, once it is sure that it
    /// led all the time, or it [is vouched for](Self::is_vouched_for).
    pub fn admit(&mut self, number: Timestamp) {
        self.floor = self.floor.max(number);
        if mutant!(M206) {
            self.on_confirmed(number);
        }
    }

    /// Nothing is written below it any more.
    pub(super) const fn floor(&self) -> Timestamp {
        self.floor
    }

    /// A majority has answered in a round of heartbeats that began after this number was given out.
    pub fn on_confirmed(&mut self, number: Timestamp) {
        self.confirmed = self.confirmed.max(Some(number));
    }

    /// Whether a reader needs no such round. This leader may have been deposed, but its successors write above the reader.
    #[must_use]
    pub fn is_vouched_for(&self, number: Timestamp, calm: Calm) -> bool {
        self.confirmed >= Some(calm.after) && number <= calm.through
    }

    /// The number of the [`Advance`](super::Entry::Advance) that must enter the log before the next write does.
    #[must_use]
    pub fn before_write(&self) -> Option<Timestamp> {
        let is_owed = self.is_drawn && self.numbered.is_none();
        let is_behind = self.floor > self.logged && !mutant!(M180);
        (is_owed || is_behind).then_some(self.floor)
    }

    /// It stands there in the log.
    pub fn on_logged(&mut self, number: Timestamp, at: Index) {
        self.logged = self.logged.max(number);
        if self.is_drawn && self.numbered.is_none() {
            self.numbered = Some(at);
        }
    }
}
