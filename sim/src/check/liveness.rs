//! Hosts that hold a quorum of every group and are left in peace elect, commit and answer, whatever became
//! of the others. What was asked before does not count: it may have taken effect long ago.

use std::time::Duration;

use kotoba_base::hashed::HashMap;
use kotoba_db_cluster::raft::GroupId;

use super::{Check, Verdict, Violation};
use crate::history::TrueTime;

/// A core has this long to elect, write and read.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(40);
/// The released name of [`WAIT_TIMEOUT`].
pub const PATIENCE: Duration = WAIT_TIMEOUT;
/// So many writes, and so many reads, must each group answer.
const ANSWERS_MIN: u64 = 2;

/// What clients were answered since a core was left alone.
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
    /// A core is left alone now.
    #[must_use]
    pub fn since(now: TrueTime) -> Self {
        Self { since: now, answered: HashMap::default() }
    }

    /// A write was answered that was asked for then.
    pub fn wrote(&mut self, group: GroupId, invoked: TrueTime) {
        self.answered.entry(group).or_default().writes += u64::from(invoked >= self.since);
    }

    /// A read was answered that was asked for then.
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

    /// Time is up: `core` names who was left alone, `replicas` says how they are.
    ///
    /// # Errors
    /// Where a group does not serve.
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
