//! Where numbers come from: the leader of one group, the only one that gives any out.

use alloc::vec::Vec;
use core::mem::take;

use serde::{Deserialize, Serialize};

use super::Timestamp;
use crate::raft::Index;

/// Numbers of which none was given to a new leader of a partition. That stays true for ever, wherever it is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderWindow {
    /// They are above this one …
    pub after: Timestamp,
    /// … and this is the last of them.
    pub through: Timestamp,
}

/// How far the wall clock may drift from the last anchor before a new one is logged.
const DRIFT_MICROS_MAX: u64 = 100_000;

/// Two readings of one moment, in microseconds.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    /// Since any fixed point. It never falls.
    pub monotonic_micros: u64,
    /// Since 1970. It may jump.
    pub unix_micros: u64,
}

/// Gives out rising numbers. The group's state holds up to which they are *reserved*; a leader takes from what it has reserved
/// itself, so no number is given out twice, and none costs an entry. `T` names whoever wants one.
#[derive(Clone, Debug)]
pub struct Oracle<T> {
    /// Where the log of earlier leaders ends.
    inherited: Index,
    /// How many numbers are reserved at a time.
    share: u64,
    /// The last number that was given out, or may have been. Nothing: earlier leaders' reservations are not all known.
    last: Option<Timestamp>,
    reserved: Timestamp,
    /// The next timestamp is at least this one, which follows the monotonic clock.
    due: Timestamp,
    /// The last anchor: a timestamp, and the clocks when it was due.
    anchor: Option<(Timestamp, ClockReading)>,
    /// The last number that a new leader of a partition got, or may have.
    succession: Timestamp,
    /// The reservation that is on its way.
    asked_for: Timestamp,
    waiting: Vec<T>,
    /// Those who wait for the round of heartbeats that is under way.
    in_round: Vec<T>,
    /// Those who waited when a round began that has confirmed the leader.
    confirmed: Vec<T>,
}

impl<T> Oracle<T> {
    /// That of a leader whose log ended there when it was elected.
    #[must_use]
    pub const fn new(inherited: Index, share: u64) -> Self {
        Self {
            inherited,
            share,
            last: None,
            reserved: Timestamp::ZERO,
            due: Timestamp::ZERO,
            anchor: None,
            succession: Timestamp::ZERO,
            asked_for: Timestamp::ZERO,
            waiting: Vec::new(),
            in_round: Vec::new(),
            confirmed: Vec::new(),
        }
    }

    /// The leader has applied its log up to there, and numbers are reserved up to this one.
    pub fn on_applied(&mut self, index: Index, reserved: Timestamp) {
        if index < self.inherited {
            return;
        }
        if self.last.is_none() {
            // Any of these may have been given out.
            let unsure = if mutant!(M198) { self.share } else { 0 };
            self.last = Some(Timestamp(reserved.0.saturating_sub(unsure)));
            self.asked_for = reserved;
            self.succession = if mutant!(M205) { Timestamp::ZERO } else { reserved };
        }
        self.reserved = reserved;
    }

    /// Advances the timestamps by one per microsecond. Returns a timestamp that must be logged as an anchor for this wall-clock
    /// time before the next one is issued.
    #[must_use]
    pub fn on_time(&mut self, now: ClockReading) -> Option<Timestamp> {
        let next = Timestamp(self.last?.0 + 1);
        let (anchor, then) = self.anchor.unwrap_or((next, now));
        let elapsed = now.monotonic_micros.saturating_sub(then.monotonic_micros);
        self.due = Timestamp(anchor.0 + elapsed).max(next);
        let drift = now.unix_micros.abs_diff(then.unix_micros.saturating_add(self.due.0 - anchor.0));
        (self.anchor.is_none() || drift > DRIFT_MICROS_MAX).then(|| self.anchor.insert((self.due, now)).0)
    }

    /// Somebody wants a number.
    pub fn ask(&mut self, who: T) {
        self.waiting.push(who);
    }

    /// Up to where numbers are to be reserved by an entry, if they are: before the last one is gone.
    #[must_use]
    pub fn reservation(&mut self) -> Option<Timestamp> {
        let last = self.last?.max(self.due);
        if last.0 + self.share / 2 < self.asked_for.0 {
            return None;
        }
        self.asked_for.0 = self.asked_for.max(self.due).0 + self.share;
        Some(self.asked_for)
    }

    /// The reservation that the next timestamp has to wait for, if it has to.
    #[must_use]
    pub fn shortfall(&self) -> Option<Timestamp> {
        (Timestamp(self.last?.0 + 1).max(self.due) > self.reserved).then_some(self.asked_for)
    }

    /// Whether the leader is to find out that it still leads. Whoever waits by now gets a number when it does.
    #[must_use]
    pub fn begin_round(&mut self) -> bool {
        if !self.in_round.is_empty() || self.waiting.is_empty() {
            return false;
        }
        self.in_round = take(&mut self.waiting);
        true
    }

    /// A majority has answered in that round.
    pub fn on_confirmed(&mut self) {
        self.confirmed.append(&mut self.in_round);
    }

    /// A number, and all who get it. They asked before anybody else gave out numbers.
    #[must_use]
    pub fn answer(&mut self) -> Option<(Timestamp, Vec<T>)> {
        self.answer_telling(|_| true).map(|(window, askers)| (window.through, askers))
    }

    /// The same, where it is known who may be a new leader of a partition. The number is the last one of the calm.
    #[must_use]
    pub fn answer_telling(&mut self, may_lead: impl Fn(&T) -> bool) -> Option<(LeaderWindow, Vec<T>)> {
        if mutant!(M197) {
            self.confirmed.append(&mut self.waiting);
        }
        let next = Timestamp(self.last?.0 + 1).max(self.due);
        if self.confirmed.is_empty() || next > self.reserved {
            return None;
        }
        self.last = Some(next);
        if self.confirmed.iter().any(may_lead) && !mutant!(M204) {
            self.succession = next;
        }
        Some((LeaderWindow { after: self.succession, through: next }, take(&mut self.confirmed)))
    }

    /// Those who get no number here any more, and are to ask another one.
    pub fn into_waiting(self) -> impl Iterator<Item = T> {
        self.waiting.into_iter().chain(self.in_round).chain(self.confirmed)
    }
}
