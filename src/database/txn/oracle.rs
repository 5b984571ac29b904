//! The timestamp oracle: the meta group's leader, the only issuer of timestamps.

use alloc::vec::Vec;
use core::mem::{replace, take};

use kotoba_consensus::raft::Index;
use serde::{Deserialize, Serialize};

use super::Timestamp;

/// A stable-leader window: a range of timestamps none of which was issued to a new partition leader. That fact never changes, so any
/// node may forward a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderWindow {
    /// The exclusive lower bound.
    pub after: Timestamp,
    /// The inclusive upper bound.
    pub through: Timestamp,
}

/// What a timestamp is requested for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Requester {
    /// A new partition leader, or a caller of unknown kind.
    Leader,
    /// A commit, which never shares its timestamp with another commit.
    Committer,
    /// Any other caller.
    Reader,
}

/// How far the wall clock may drift from the last anchor before a new one is logged.
const DRIFT_MICROS_MAX: u64 = 100_000;

/// Simultaneous readings of the monotonic clock and the wall clock, in microseconds.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    /// Since an arbitrary fixed point. Never decreases.
    pub monotonic_micros: u64,
    /// Since 1970. May jump.
    pub unix_micros: u64,
}

/// Issues increasing timestamps. The group's state records an upper bound up to which timestamps are *reserved*. A leader issues only
/// from its own reservations, so no timestamp is issued twice, and none needs its own log entry. `T` identifies a requester.
#[derive(Clone, Debug)]
pub struct Oracle<T> {
    /// The last log index when this leader was elected.
    inherited: Index,
    /// How many timestamps are reserved at a time.
    reservation_size: u64,
    /// Only multiples of this are issued.
    stride: u64,
    /// The last timestamp that was issued, or may have been. `None` until all reservations of earlier leaders are known.
    last: Option<Timestamp>,
    reserved: Timestamp,
    /// A lower bound for the next timestamp, which follows the monotonic clock.
    due: Timestamp,
    /// The last anchor: a timestamp, and the clocks when it was due.
    anchor: Option<(Timestamp, ClockReading)>,
    /// The last timestamp that was issued to a new partition leader, or may have been.
    last_leader_change: Timestamp,
    /// The upper bound of the latest proposed reservation.
    requested: Timestamp,
    waiting: Vec<T>,
    /// Requesters that wait for the heartbeat round in progress.
    in_round: Vec<T>,
    /// Requesters that were waiting at the start of a round that has confirmed leadership.
    confirmed: Vec<T>,
}

impl<T> Oracle<T> {
    /// The oracle of a leader whose log ended at `inherited` when it was elected.
    #[must_use]
    pub const fn new(inherited: Index, reservation_size: u64) -> Self {
        Self {
            inherited,
            reservation_size,
            stride: 1,
            last: None,
            reserved: Timestamp::ZERO,
            due: Timestamp::ZERO,
            anchor: None,
            last_leader_change: Timestamp::ZERO,
            requested: Timestamp::ZERO,
            waiting: Vec::new(),
            in_round: Vec::new(),
            confirmed: Vec::new(),
        }
    }

    /// From now on, leaves room after each timestamp for partitions to use: see [`Timestamp::STRIDE`].
    pub const fn use_strides(&mut self) {
        self.stride = Timestamp::STRIDE;
    }

    fn next(&self) -> Option<Timestamp> {
        Some(Timestamp((self.last?.0 + 1).max(self.due.0).next_multiple_of(self.stride)))
    }

    /// Records that the leader has applied its log up to `index`, and that timestamps are reserved up to `reserved`.
    pub fn on_applied(&mut self, index: Index, reserved: Timestamp) {
        if index < self.inherited {
            return;
        }
        if self.last.is_none() {
            // An earlier leader may have issued any reserved timestamp.
            let reused = if mutant!(OracleReusesReservedRange) { self.reservation_size } else { 0 };
            self.last = Some(Timestamp(reserved.0.saturating_sub(reused)));
            self.requested = reserved;
            self.last_leader_change =
                if mutant!(NewOracleWindowTooWide) { Timestamp::ZERO } else { reserved };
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

    /// Queues a request for a timestamp.
    pub fn enqueue(&mut self, requester: T) {
        self.waiting.push(requester);
    }

    /// The upper bound of the next reservation to log, if one is due. It is due before the current range runs out.
    #[must_use]
    pub fn reservation(&mut self) -> Option<Timestamp> {
        let last = self.last?.max(self.due);
        if last.0 + self.reservation_size / 2 < self.requested.0 {
            return None;
        }
        self.requested.0 = self.requested.max(self.due).0 + self.reservation_size;
        Some(self.requested)
    }

    /// The reservation that the next timestamp has to wait for, if any.
    #[must_use]
    pub fn shortfall(&self) -> Option<Timestamp> {
        (self.next()? > self.reserved).then_some(self.requested)
    }

    /// Whether to start a heartbeat round. All requesters waiting now get a timestamp once it confirms leadership.
    #[must_use]
    pub fn begin_round(&mut self) -> bool {
        if !self.in_round.is_empty() || self.waiting.is_empty() {
            return false;
        }
        self.in_round = take(&mut self.waiting);
        true
    }

    /// The requesters of the round in progress.
    #[must_use]
    pub fn round(&self) -> &[T] {
        &self.in_round
    }

    /// Records that a majority has acknowledged the round.
    pub fn on_confirmed(&mut self) {
        self.confirmed.append(&mut self.in_round);
    }

    /// Whether any entry must be appended and committed before the confirmed requesters are answered. It lifts the
    /// [fences](super::Fence) that a new leader's predecessor may have accepted.
    #[must_use]
    pub fn needs_barrier(&self, may_lead: impl Fn(&T) -> bool) -> bool {
        self.confirmed.iter().any(may_lead) && !mutant!(OracleSkipsBarrier)
    }

    /// Issues one timestamp to all confirmed requesters. Their requests arrived before any later leader issued timestamps.
    #[must_use]
    pub fn answer(&mut self) -> Option<(Timestamp, Vec<T>)> {
        self.answer_by_kind(|_| Requester::Leader).map(|(window, requesters)| (window.through, requesters))
    }

    /// Like [`Self::answer`], but serves at most one committer: call it again for the others. The issued timestamp is the upper bound
    /// of the returned window.
    #[must_use]
    pub fn answer_by_kind(&mut self, kind: impl Fn(&T) -> Requester) -> Option<(LeaderWindow, Vec<T>)> {
        if mutant!(OracleSkipsLeadershipCheck) {
            self.confirmed.append(&mut self.waiting);
        }
        let next = self.next()?;
        if self.confirmed.is_empty() || next > self.reserved {
            return None;
        }
        self.last = Some(next);
        if self.confirmed.iter().any(|requester| kind(requester) == Requester::Leader)
            && !mutant!(OracleHidesLeaderChange)
        {
            self.last_leader_change = next;
        }
        let mut has_committer = false;
        let is_served =
            |requester: &mut T| kind(requester) != Requester::Committer || !replace(&mut has_committer, true);
        let served = self.confirmed.extract_if(.., is_served).collect();
        Some((LeaderWindow { after: self.last_leader_change, through: next }, served))
    }

    /// Whether any confirmed requester still waits for a timestamp.
    #[must_use]
    pub const fn has_confirmed(&self) -> bool {
        !self.confirmed.is_empty()
    }

    /// The unanswered requesters, which must retry at the next leader.
    pub fn into_waiting(self) -> impl Iterator<Item = T> {
        self.waiting.into_iter().chain(self.in_round).chain(self.confirmed)
    }
}
