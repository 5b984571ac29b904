//! Since when a replica's state is known to be complete, for reads that do not wait for it to be.
//!
//! Whoever asks the leader for an index at some moment knows: a state that includes it includes everything that
//! was acknowledged before that moment. Both times are of one clock, so however long a message travels, the age
//! that is told is never too low. It is the node's clock, which goes on while the machine is suspended.

use std::time::Duration;

use kotoba_consensus::raft::Index;
use kotoba_rpc::types::Staleness;
use tokio::time::Instant;

/// While a state is read without waiting, the leader is asked this often, at most.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// What is known of one group's state on this node.
#[derive(Debug, Default)]
pub(crate) struct Recency {
    /// The state includes everything that was acknowledged before then.
    complete: Option<Instant>,
    /// When the leader was asked for an index, and which it was, where that is not applied yet.
    pending: Option<(Instant, Index)>,
    /// The highest index known to be committed.
    committed: Index,
    asked: Option<Instant>,
}

impl Recency {
    /// The leader named an index, asked at this moment.
    pub(crate) fn confirmed(&mut self, asked: Instant, index: Index, applied: Index) {
        self.committed = self.committed.max(index);
        self.settle(applied);
        if index <= applied {
            self.complete = self.complete.max(Some(asked));
        } else if self.pending.is_none() {
            // One that came earlier is reached earlier.
            self.pending = Some((asked, index));
        }
    }

    fn settle(&mut self, applied: Index) {
        if let Some((asked, _)) = self.pending.take_if(|(_, index)| *index <= applied) {
            self.complete = self.complete.max(Some(asked));
        }
    }

    /// How old a state may be that has everything up to `applied`.
    pub(crate) fn staleness(&mut self, now: Instant, applied: Index) -> Staleness {
        self.settle(applied);
        Staleness {
            age: self.complete.map(|complete| now.saturating_duration_since(complete)),
            entries: self.committed.0.saturating_sub(applied.0),
        }
    }

    /// Whether it is time to ask the leader again; if so, that is taken for done.
    pub(crate) fn take_turn(&mut self, now: Instant) -> bool {
        let due = self.asked.is_none_or(|asked| now.saturating_duration_since(asked) >= ASK_EVERY);
        if due {
            self.asked = Some(now);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_counts_from_the_question_whose_index_is_applied() {
        let begin = Instant::now();
        let at = |millis| begin + Duration::from_millis(millis);
        let age = |millis| Some(Duration::from_millis(millis));
        let mut recency = Recency::default();
        assert_eq!(recency.staleness(at(0), Index(3)), Staleness { age: None, entries: 0 });

        recency.confirmed(at(10), Index(3), Index(3));
        assert_eq!(recency.staleness(at(15), Index(3)), Staleness { age: age(5), entries: 0 });

        recency.confirmed(at(20), Index(7), Index(4));
        recency.confirmed(at(30), Index(9), Index(5));
        assert_eq!(recency.staleness(at(40), Index(5)), Staleness { age: age(30), entries: 4 });
        // The first of the two is reached, the second is not.
        assert_eq!(recency.staleness(at(40), Index(8)), Staleness { age: age(20), entries: 1 });
        assert_eq!(recency.staleness(at(50), Index(9)), Staleness { age: age(30), entries: 0 });
    }

    #[test]
    fn the_leader_is_not_asked_too_often() {
        let begin = Instant::now();
        let mut recency = Recency::default();
        assert!(recency.take_turn(begin));
        assert!(!recency.take_turn(begin + ASK_EVERY / 2));
        assert!(recency.take_turn(begin + ASK_EVERY));
    }
}
