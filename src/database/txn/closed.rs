//! Closed timestamps: the snapshots that replicas can serve without a leader.
//!
//! A replica is *closed* at T if it has applied every version below T, and no entry can add one. A node's *safe timestamp* is the
//! least over all partitions. A *closing round* takes a fresh timestamp, and advances every partition's clock to it.

use alloc::collections::VecDeque;

use super::Timestamp;

/// The most closing rounds that are kept while the safe timestamp lags behind them.
const ROUNDS_MAX: usize = 32;

/// A replica's closed timestamp. `locks` has, for each transaction with intents, a timestamp that was issued before it wrote one.
///
/// A transaction gets its commit timestamp after writing its intents, so it commits above that timestamp, or above the clock if it has
/// no intent here yet. Single writes and one-phase commits are written at or above the clock.
#[must_use]
pub fn closed_timestamp(clock: Timestamp, locks: impl IntoIterator<Item = Timestamp>) -> Timestamp {
    let clock = Timestamp(clock.0 + u64::from(mutant!(ClosedTimestampAboveClock)));
    locks
        .into_iter()
        .filter(|_| !mutant!(ClosedTimestampIgnoresIntents))
        .map(Timestamp::including)
        .fold(clock, Timestamp::min)
}

impl Timestamp {
    /// The lowest snapshot that includes a commit at this timestamp.
    #[must_use]
    pub fn including(self) -> Self {
        Self(self.0.saturating_add(u64::from(!mutant!(BookmarkExcludesOwnCommit))))
    }
}

/// A node's safe timestamp, and how recent its snapshots are. `I` is an instant of the node's monotonic clock.
#[derive(Clone, Debug)]
pub struct SafeTimestamp<I> {
    safe: Timestamp,
    /// Two timestamps between which nothing was written.
    unchanged: (Timestamp, Timestamp),
    /// The timestamps of rounds in ascending order, each with an instant before it was requested.
    rounds: VecDeque<(Timestamp, I)>,
}

impl<I> Default for SafeTimestamp<I> {
    fn default() -> Self {
        Self { safe: Timestamp::ZERO, unchanged: Default::default(), rounds: VecDeque::new() }
    }
}

impl<I: Copy> SafeTimestamp<I> {
    /// The safe timestamp, at which some replica of every partition is closed. Zero if none is known.
    #[must_use]
    pub const fn get(&self) -> Timestamp {
        self.safe
    }

    /// Updates the safe timestamp from the closed timestamp of one replica per partition. `None`: no replica has answered.
    pub fn on_closed(&mut self, partitions: impl IntoIterator<Item = Option<Timestamp>>) {
        let least = partitions
            .into_iter()
            .filter(|closed| closed.is_some() || !mutant!(SafeTimestampSkipsPartition))
            .min();
        self.safe = self.safe.max(least.flatten().unwrap_or_default());
    }

    /// Records a round's timestamp, which was requested after `began`. Rounds do not overlap.
    pub fn on_round(&mut self, timestamp: Timestamp, began: I) {
        while self.rounds.get(1).is_some_and(|(second, _)| *second <= self.coverage(self.safe)) {
            self.rounds.pop_front();
        }
        if self.rounds.len() >= bound!(ROUNDS_MAX, 2) {
            self.rounds.remove(1);
        }
        self.rounds.push_back((timestamp, began));
    }

    /// Records that the leaders have admitted a reader at `timestamp`, and that `changed` of them have an intent or a version from
    /// `since` on. Returns whether none has, so that the round need not advance the clocks.
    pub fn on_admitted(&mut self, since: Timestamp, timestamp: Timestamp, changed: usize) -> bool {
        let is_unchanged = changed == 0 || changed == 1 && mutant!(RenewalIgnoresChange);
        if is_unchanged {
            self.unchanged = (since, timestamp);
        }
        is_unchanged
    }

    /// The highest timestamp whose snapshot is known to be contained in `snapshot`, which can serve bookmarks up to there.
    #[must_use]
    pub fn coverage(&self, snapshot: Timestamp) -> Timestamp {
        let (since, through) = self.unchanged;
        if snapshot >= since { snapshot.max(through) } else { snapshot }
    }

    /// The snapshot's freshness: an instant such that the snapshot contains every write acknowledged before it.
    #[must_use]
    pub fn complete_at(&self, snapshot: Timestamp) -> Option<I> {
        let covered = self.coverage(snapshot);
        let mut rounds = self.rounds.iter().rev();
        rounds
            .find(|(timestamp, _)| *timestamp <= covered || mutant!(FreshnessFromUnclosedRound))
            .map(|(_, began)| *began)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_as_recent_as_the_last_round_that_it_covers() {
        let mut node = SafeTimestamp::default();
        node.on_round(Timestamp(10), 'a');
        node.on_closed([Some(Timestamp(10)), None]);
        assert_eq!((node.get(), node.complete_at(node.get())), (Timestamp::ZERO, None));
        node.on_closed([10, 12].map(|closed| Some(Timestamp(closed))));
        for timestamp in 20..100 {
            node.on_round(Timestamp(timestamp), 'b');
        }
        assert_eq!(node.complete_at(node.get()), Some('a'), "later rounds do not displace it");
        node.on_round(Timestamp(200), 'c');
        assert!(!node.on_admitted(Timestamp(99), Timestamp(200), 1));
        assert_eq!(node.complete_at(Timestamp(99)), Some('b'));
        assert!(node.on_admitted(Timestamp(99), Timestamp(200), 0));
        assert_eq!([10, 99].map(|snapshot| node.complete_at(Timestamp(snapshot))), [Some('a'), Some('c')]);
    }
}
