//! Replication lag in time: the age of the oldest committed entry that some replica lacks.
//!
//! A leader samples its commit index while a replica is behind it. A busy follower is always behind the newest entry, but soon passes
//! each sample, so its lag stays small. A group whose replicas have all caught up keeps no samples.

use alloc::collections::VecDeque;
use core::time::Duration;

use kotoba_consensus::raft::{Index, Instant};

/// Samples kept per group.
const SAMPLES_MAX: usize = 64;

/// Samples of the commit index, each with the time when it was first seen, oldest first.
#[derive(Debug, Default)]
pub struct CommitHistory(VecDeque<(Instant, Index)>);

impl CommitHistory {
    /// Takes a sample. All replicas have the entries up to `slowest`.
    pub fn record(&mut self, now: Instant, commit: Index, slowest: Index) {
        let samples = &mut self.0;
        samples.retain(|(_, index)| *index > slowest);
        if samples.back().is_none_or(|(_, last)| *last < commit) {
            samples.push_back((now, commit));
        }
        if samples.len() > SAMPLES_MAX {
            // Dropping a sample can only understate the lag. Dropping the one with the closest neighbours loses the least.
            let densest = (1..SAMPLES_MAX).min_by_key(|at| samples[at + 1].0.since(samples[at - 1].0));
            samples.remove(densest.expect("the range is not empty"));
        }
    }

    /// The lag of a replica that has the entries up to `reached`.
    pub fn lag(&self, now: Instant, reached: Index) -> Duration {
        let oldest = self.0.iter().find(|(_, index)| *index > reached);
        oldest.map_or(Duration::ZERO, |(at, _)| now.since(*at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lag in seconds after 1,000 s in which commit index and slowest replica follow `indexes`.
    fn lag_after(indexes: impl Fn(u64) -> (u64, u64)) -> u64 {
        let (mut history, start) = (CommitHistory::default(), Instant(0));
        for second in 0..=1000 {
            let (commit, slowest) = indexes(second);
            history.record(start + Duration::from_secs(second), Index(commit), Index(slowest));
            assert!(history.0.len() <= SAMPLES_MAX);
        }
        history.lag(start + Duration::from_secs(1000), Index(indexes(1000).1)).as_secs()
    }

    #[test]
    fn lag_is_the_age_of_the_oldest_missing_entry() {
        assert_eq!(lag_after(|t| (t * 100 + 50, t * 100)), 0, "busy, and never level with the leader");
        assert_eq!(lag_after(|t| (t + 11, t)), 10, "steadily behind");
        assert_eq!(lag_after(|t| (t + 1, 0)), 1000, "hung");
        assert_eq!(lag_after(|_| (1, 0)), 1000, "hung in a quiet group");
        assert_eq!(lag_after(|t| (1, t / 1000)), 0, "caught up");
        assert!((480..=500).contains(&lag_after(|t| (t + 1, t / 2))), "half as fast as the leader");
    }
}
