//! Replication lag in time: the age of the oldest committed entry that some replica lacks.
//!
//! A leader samples its commit index while a replica is behind it. A busy follower is always behind the newest entry, but soon
//! passes each sample, so its lag stays small. A group whose replicas have everything keeps no samples.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use kotoba_consensus::{
    placement::{GroupDescriptor, MetaState},
    raft::{GroupId, Index, Replica, RoleKind, Status},
};
use tokio::time::Instant;

/// Samples kept per group.
const SAMPLES_MAX: usize = 64;

/// The commit history of each group that is led here and has a replica behind.
#[derive(Debug, Default)]
pub(super) struct LagTracker(BTreeMap<GroupId, CommitHistory>);

impl LagTracker {
    /// Samples one group, continuing its history in the `previous` round.
    pub(super) fn sample(&mut self, previous: &mut Self, group: GroupId, progress: Option<Progress>) {
        if let Some(progress) = progress.filter(|progress| progress.slowest < progress.commit) {
            let mut history = previous.0.remove(&group).unwrap_or_default();
            history.record(Instant::now(), progress);
            self.0.insert(group, history);
        }
    }

    pub(super) fn lag(&self, group: GroupId, progress: Option<Progress>) -> Duration {
        let known = self.0.get(&group).zip(progress);
        known.map_or(Duration::ZERO, |(history, progress)| history.lag(Instant::now(), progress.slowest))
    }
}

/// A group as its leader sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    commit: Index,
    /// The last entry that all replicas have on disk, except witnesses and those being added or removed.
    slowest: Index,
}

impl Progress {
    /// `None` unless the replica leads.
    pub(super) fn of(meta: &MetaState, group: GroupId, replica: &Replica, status: &Status) -> Option<Self> {
        let GroupDescriptor { replicas, learners, changing, .. } =
            meta.map.group(group).filter(|_| status.role.role == RoleKind::Leader)?;
        let counts = |id| {
            let mut places = replicas.iter().chain(learners);
            !changing.contains(&id)
                && places.any(|place| place.replica == id && !place.peer.is_witness_of(group))
        };
        let behind = replica.followers().filter(|&(id, matched)| matched < status.commit && counts(id));
        let slowest = behind.map(|(_, matched)| matched).fold(status.durable, Index::min);
        Some(Self { commit: status.commit, slowest })
    }
}

/// When commit indexes were first seen, oldest first.
#[derive(Debug, Default)]
struct CommitHistory(VecDeque<(Instant, Index)>);

impl CommitHistory {
    fn record(&mut self, now: Instant, Progress { commit, slowest }: Progress) {
        let samples = &mut self.0;
        samples.retain(|(_, index)| *index > slowest);
        if samples.back().is_none_or(|(_, last)| *last < commit) {
            samples.push_back((now, commit));
        }
        if samples.len() > SAMPLES_MAX {
            // Dropping a sample can only understate the lag; the one between the closest neighbours does so least.
            let densest = (1..SAMPLES_MAX).min_by_key(|at| samples[at + 1].0 - samples[at - 1].0);
            samples.remove(densest.expect("the range is not empty"));
        }
    }

    fn lag(&self, now: Instant, slowest: Index) -> Duration {
        let oldest = self.0.iter().find(|(_, index)| *index > slowest);
        oldest.map_or(Duration::ZERO, |(at, _)| now.duration_since(*at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lag in seconds after 1,000 s in which commit index and slowest replica follow `indexes`.
    fn lag_after(indexes: impl Fn(u64) -> (u64, u64)) -> u64 {
        let (mut history, start) = (CommitHistory::default(), Instant::now());
        for second in 0..=1000 {
            let (commit, slowest) = indexes(second);
            history.record(
                start + Duration::from_secs(second),
                Progress { commit: Index(commit), slowest: Index(slowest) },
            );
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
