//! Follow-the-workload: the leaders of a database with one partition move to the node that coordinates most of its commits.
//!
//! A transaction that runs beside the leaders of its partition and its oracle saves three round trips. This only chooses the target of an
//! ordinary leadership transfer, so safety does not depend on it.

use std::{collections::BTreeMap, time::Duration};

use kotoba_consensus::raft::PeerId;
use tokio::time::Instant;

/// A window with fewer commits moves no leader.
const COMMITS_MIN: u32 = 100;
/// For this many windows a leader stays after its own node last coordinated most commits, so that pauses do not move it back and forth.
const HOLD_WINDOWS: u32 = 30;

/// Counts a partition's commits by their coordinator, in consecutive windows.
#[derive(Debug)]
pub(super) struct Workload {
    began: Instant,
    commits: BTreeMap<PeerId, u32>,
    /// The node that should lead, and until when.
    leader: Option<(PeerId, Instant)>,
}

impl Workload {
    pub(super) const fn new(now: Instant) -> Self {
        Self { began: now, commits: BTreeMap::new(), leader: None }
    }

    /// Counts a commit on the leader `own`.
    pub(super) fn count(&mut self, now: Instant, window: Duration, own: PeerId, coordinator: PeerId) {
        if now >= self.began + window {
            self.end_window(now, window, own);
        }
        *self.commits.entry(coordinator).or_default() += 1;
    }

    fn end_window(&mut self, now: Instant, window: Duration, own: PeerId) {
        let commits = std::mem::take(&mut self.commits);
        let is_recent = now < std::mem::replace(&mut self.began, now) + 2 * window;
        let total: u32 = commits.values().sum();
        let is_busy = is_recent && total >= bound!(COMMITS_MIN, 2);
        let dominant =
            commits.into_iter().find(|(_, count)| *count >= total - total / 4).map(|(peer, _)| peer);
        if dominant == Some(own) && (is_busy || self.leader(now) == dominant) {
            self.leader = Some((own, now + HOLD_WINDOWS * window));
        } else if is_busy {
            self.leader = dominant.map(|peer| (peer, now + 2 * window));
        }
    }

    /// The node that has recently coordinated three quarters of the commits.
    pub(super) fn leader(&self, now: Instant) -> Option<PeerId> {
        self.leader.filter(|(_, until)| now < *until).map(|(peer, _)| peer)
    }

    /// Whether forgetting it would change nothing.
    pub(super) fn is_stale(&self, now: Instant, window: Duration) -> bool {
        self.leader(now).is_none() && now >= self.began + 2 * window
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(10);
    const OWN: PeerId = PeerId(1);
    const OTHER: PeerId = PeerId(2);

    /// The leader after each phase: its seconds, its commits a second, and their coordinators in turn.
    fn leaders<const N: usize>(phases: [(u32, u32, &[PeerId]); N]) -> [Option<PeerId>; N] {
        let mut now = Instant::now();
        let mut workload = Workload::new(now);
        phases.map(|(seconds, rate, coordinators)| {
            for (number, coordinator) in (0..seconds * rate).zip(coordinators.iter().cycle()) {
                workload.count(now + Duration::from_secs(number.into()) / rate, WINDOW, OWN, *coordinator);
            }
            now += Duration::from_secs(seconds.into());
            workload.leader(now)
        })
    }

    #[tokio::test]
    async fn only_a_busy_and_dominant_coordinator_attracts_the_leader() {
        assert_eq!(
            leaders([(9, 500, &[OTHER]), (2, 500, &[OTHER]), (21, 0, &[])]),
            [None, Some(OTHER), None]
        );
        assert_eq!(leaders([(60, 9, &[OTHER])]), [None]);
        assert_eq!(leaders([(60, 500, &[OTHER, OTHER, OWN])]), [None]);
        assert_eq!(leaders([(1, 500, &[OTHER]), (60, 0, &[]), (1, 1, &[OTHER])]), [None; 3], "an old burst");
    }

    #[tokio::test]
    async fn a_leader_stays_through_pauses_until_the_workload_moves() {
        let (busy, own) = ((11, 500, &[OWN][..]), Some(OWN));
        assert_eq!(leaders([busy, (200, 0, &[]), (600, 1, &[OWN]), (301, 0, &[])]), [own, own, own, None]);
        assert_eq!(leaders([busy, (20, 500, &[OTHER])]), [own, Some(OTHER)]);
        assert_eq!(leaders([busy, (20, 500, &[OTHER, OWN])]), [own, None]);
    }
}
