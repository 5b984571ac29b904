//! Staleness bounds for reads that do not wait for a replica to catch up.
//!
//! If a ReadIndex request is sent at time t, a state that includes the returned index includes every write acknowledged before t. Both ends
//! of the age are read from the node's clock, so network delay never makes it too low. That clock keeps running while the machine is
//! suspended.

use std::time::Duration;

use kotoba_consensus::raft::Index;
use kotoba_rpc::types::Staleness;
use tokio::time::Instant;

/// The minimum interval between ReadIndex requests on behalf of such reads.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

/// Tracks the staleness of one local replica.
#[derive(Debug, Default)]
pub(crate) struct Recency {
    /// The state includes everything acknowledged before this time.
    complete: Option<Instant>,
    /// The send time and result of a ReadIndex request whose index is not applied yet.
    pending: Option<(Instant, Index)>,
    /// The highest index known to be committed.
    committed: Index,
    requested_at: Option<Instant>,
}

impl Recency {
    /// Records the result of a ReadIndex request.
    pub(crate) fn confirmed(&mut self, requested_at: Instant, index: Index, applied: Index) {
        self.committed = self.committed.max(index);
        self.on_applied(applied);
        if index <= applied {
            self.complete = self.complete.max(Some(requested_at));
        } else if self.pending.is_none() {
            // Keep the earlier request, whose index is applied first.
            self.pending = Some((requested_at, index));
        }
    }

    fn on_applied(&mut self, applied: Index) {
        if let Some((requested_at, _)) = self.pending.take_if(|(_, index)| *index <= applied) {
            self.complete = self.complete.max(Some(requested_at));
        }
    }

    /// The staleness bound of the state at `applied`.
    pub(crate) fn staleness(&mut self, now: Instant, applied: Index) -> Staleness {
        self.on_applied(applied);
        Staleness {
            age: self.complete.map(|complete| now.saturating_duration_since(complete)),
            entries: self.committed.0.saturating_sub(applied.0),
        }
    }

    /// Whether a ReadIndex request is due. If so, it is recorded as sent.
    pub(crate) fn should_refresh(&mut self, now: Instant) -> bool {
        let due = self
            .requested_at
            .is_none_or(|requested_at| now.saturating_duration_since(requested_at) >= REFRESH_INTERVAL);
        if due {
            self.requested_at = Some(now);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_counts_from_the_request_whose_index_is_applied() {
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
    fn read_index_requests_are_rate_limited() {
        let begin = Instant::now();
        let mut recency = Recency::default();
        assert!(recency.should_refresh(begin));
        assert!(!recency.should_refresh(begin + REFRESH_INTERVAL / 2));
        assert!(recency.should_refresh(begin + REFRESH_INTERVAL));
    }
}
