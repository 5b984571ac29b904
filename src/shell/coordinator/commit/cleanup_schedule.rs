//! When a commit's cleanup is proposed. Entries that wait for the same tick share frames and flushes.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use kotoba_runtime::MutexExt as _;
use kotoba_txn::Entry;
use tokio::time::Instant;

/// Nobody waits for the deletion of a transaction record.
const FORGET_INTERVAL: Duration = Duration::from_millis(200);
/// Intents slow reads down, so they are resolved soon.
const FINISH_INTERVAL: Duration = Duration::from_millis(20);
/// How long intents are resolved eagerly after one has blocked a transaction.
const EAGER_PERIOD: Duration = Duration::from_secs(2);

/// Tracks this node's concurrent commits, and when an intent last blocked a transaction.
#[derive(Debug, Default)]
pub(crate) struct CleanupSchedule(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    begun: u64,
    undecided: u64,
    intent_met_at: Option<Instant>,
}

/// One commit. It counts as undecided until it proposes its cleanup, or is dropped.
#[derive(Debug)]
pub(super) struct Commit<'a> {
    schedule: &'a CleanupSchedule,
    /// The count of commits at its start. `None`: another one was undecided then.
    alone_since: Option<u64>,
    is_urgent: bool,
    is_undecided: bool,
}

impl CleanupSchedule {
    /// The intents of an urgent commit are always resolved at once.
    pub(super) fn begin(&self, is_urgent: bool) -> Commit<'_> {
        let mut state = self.state();
        (state.begun, state.undecided) = (state.begun + 1, state.undecided + 1);
        let alone_since = (state.undecided == 1).then_some(state.begun);
        Commit { schedule: self, alone_since, is_urgent, is_undecided: true }
    }

    /// A reader or writer on this node has had to resolve another transaction's intents.
    pub(crate) fn on_intent_met(&self) {
        self.state().intent_met_at = Some(Instant::now());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.locked()
    }
}

impl Commit<'_> {
    /// `None`: the entry is proposed at once. Without concurrent commits there is nothing to share.
    pub(super) fn interval_for<W, R>(&mut self, entry: &Entry<W, R>) -> Option<Duration> {
        match entry {
            Entry::Forget(_) => {
                self.decide();
                Some(FORGET_INTERVAL)
            }
            Entry::Finish { decision, .. } => {
                self.decide();
                let state = self.schedule.state();
                let is_awaited = state.intent_met_at.is_some_and(|at| at.elapsed() < EAGER_PERIOD);
                let is_alone = self.alone_since == Some(state.begun);
                (decision.is_some() && !self.is_urgent && !is_awaited && !is_alone).then_some(FINISH_INTERVAL)
            }
            _ => None,
        }
    }

    fn decide(&mut self) {
        if std::mem::take(&mut self.is_undecided) {
            self.schedule.state().undecided -= 1;
        }
    }
}

impl Drop for Commit<'_> {
    fn drop(&mut self) {
        self.decide();
    }
}

#[cfg(test)]
mod tests {
    use kotoba_txn::{Attempt, Timestamp};

    use super::*;

    #[test]
    fn intents_wait_only_beside_other_commits_and_while_nobody_meets_them() {
        let attempt = Attempt { age: Timestamp(1), coordinator: 1, number: 1 };
        let finish = Entry::<(), ()>::Finish { attempt, decision: Some(Timestamp(2)) };
        let schedule = CleanupSchedule::default();
        let mut first = schedule.begin(false);
        assert_eq!(first.interval_for(&finish), None);
        assert_eq!(schedule.begin(false).interval_for(&finish), None, "the first one is decided");
        let mut commits = [false, false, true].map(|is_urgent| schedule.begin(is_urgent));
        let intervals = commits.each_mut().map(|commit| commit.interval_for(&finish));
        assert_eq!(intervals, [Some(FINISH_INTERVAL), Some(FINISH_INTERVAL), None]);
        schedule.on_intent_met();
        assert_eq!(commits[0].interval_for(&finish), None);
    }
}
