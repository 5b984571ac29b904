//! Checks real-time order: an operation that was answered before another began precedes it in the log (Herlihy and Wing, "Linearizability",
//! 1990).
//!
//! Every answer carries a log index, so this takes one comparison per operation. The black-box search in
//! [`linearizability`](super::linearizability) runs on a sample of the runs.

use std::collections::BTreeMap;

use kotoba_db_cluster::raft::{GroupId, Index};

use super::{Check, Verdict, Violation};

/// The highest log index of each group that a client has been told.
#[derive(Clone, Debug, Default)]
pub struct RealTime {
    told: BTreeMap<GroupId, Index>,
}

impl RealTime {
    /// Returns the index that an operation which begins now must follow.
    #[must_use]
    pub fn invoked(&self, group: GroupId) -> Index {
        self.told.get(&group).copied().unwrap_or_default()
    }

    /// Checks the answer to a write that took effect at `index`.
    ///
    /// # Errors
    /// If it took effect before its invocation.
    pub fn wrote(&mut self, group: GroupId, after: Index, index: Index) -> Verdict {
        self.tell(group, index);
        if index > after {
            return Ok(());
        }
        let message =
            format!("{group}: a write took effect at {index}, yet {after} was known when it was asked for");
        Err(Violation::new(Check::RealTime, message))
    }

    /// Checks the answer to a read of the state at `index`.
    ///
    /// # Errors
    /// If it misses a result that was known at its invocation.
    pub fn read(&mut self, group: GroupId, after: Index, index: Index) -> Verdict {
        self.tell(group, index);
        if index >= after {
            return Ok(());
        }
        let message =
            format!("{group}: a read saw the state at {index}, yet {after} was known when it was asked for");
        Err(Violation::new(Check::RealTime, message))
    }

    fn tell(&mut self, group: GroupId, index: Index) {
        let told = self.told.entry(group).or_default();
        *told = index.max(*told);
    }
}
