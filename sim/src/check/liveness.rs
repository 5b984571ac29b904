//! Checks that a *core* of fault-free hosts with a quorum of every group elects, commits and answers, whatever the other hosts do. Earlier
//! requests do not count, since they may have taken effect long ago.

use std::time::Duration;

use kotoba_base::hashed::HashMap;
use kotoba_db_cluster::raft::GroupId;

use super::{Check, Verdict, Violation};
use crate::history::TrueTime;

/// A core has this long to elect, write and read.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(40);
/// The released name of [`WAIT_TIMEOUT`].
pub const PATIENCE: Duration = WAIT_TIMEOUT;
/// Each group must answer this many writes, and as many reads.
const ANSWERS_MIN: u64 = 2;

/// Counts the answers to requests made since the core became fault-free.
#[derive(Clone, Debug, Default)]
pub struct Liveness {
    since: TrueTime,
    answered: HashMap<GroupId, Answered>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Answered {
    writes: u64,
    reads: u64,
}

impl Liveness {
    /// Starts counting at `now`.
    #[must_use]
    pub fn since(now: TrueTime) -> Self {
        Self { since: now, answered: HashMap::default() }
    }

    /// Records the answer to a write that was invoked at `invoked`.
    pub fn wrote(&mut self, group: GroupId, invoked: TrueTime) {
        self.answered.entry(group).or_default().writes += u64::from(invoked >= self.since);
    }

    /// Records the answer to a read that was invoked at `invoked`.
    pub fn read(&mut self, group: GroupId, invoked: TrueTime) {
        self.answered.entry(group).or_default().reads += u64::from(invoked >= self.since);
    }

    /// The first group that does not serve yet.
    pub fn first_idle(&self, groups: impl IntoIterator<Item = GroupId>) -> Option<GroupId> {
        groups.into_iter().find(|group| {
            let Answered { writes, reads } = self.answered.get(group).copied().unwrap_or_default();
            writes.min(reads) < ANSWERS_MIN
        })
    }

    /// Checks at the deadline. `core` and `replicas` describe the hosts for the error message.
    ///
    /// # Errors
    /// If a group does not serve.
    pub fn check(
        &self,
        groups: impl IntoIterator<Item = GroupId>,
        core: &str,
        replicas: impl FnOnce(GroupId) -> String,
    ) -> Verdict {
        let Some(idle) = self.first_idle(groups) else { return Ok(()) };
        let what = format!("{core} alone do not serve {idle} in time: {}", replicas(idle));
        Err(Violation::new(Check::Liveness, what))
    }
}
