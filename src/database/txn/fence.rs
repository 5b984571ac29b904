//! Write fences: how a reader learns that nothing was written, without asking every partition.
//!
//! A fence names a committed index of the meta group's log. A partition's leader that has [accepted](super::ReadTracker::fence) it
//! appends nothing until a later entry of that log is committed. Its successors wait for one too, because the oracle
//! [logs a barrier](super::Oracle::needs_barrier) before it answers them. So while a majority of the meta group has no later entry,
//! no fenced partition has changed. No clock is involved.

use alloc::vec::Vec;

use kotoba_consensus::raft::{Configuration, Index, ReplicaId};
use serde::{Deserialize, Serialize};

/// The last index of a replica's log, committed or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    /// The replica.
    pub replica: ReplicaId,
    /// The index of its last entry.
    pub last: Index,
}

/// A reader's side of a fence. It must exist before the reader requests the timestamp of its snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    index: Index,
    voters: Vec<ReplicaId>,
}

impl Fence {
    /// A fence at the end of a replica's meta group log. `None` while the last entry is uncommitted, or the configuration is joint
    /// or accepts a lone copy.
    #[must_use]
    pub fn at(last: Index, committed: Index, configuration: &Configuration) -> Option<Self> {
        let is_settled = last == committed && !configuration.is_joint() && !configuration.lone_copy;
        is_settled.then(|| Self { index: last, voters: configuration.voters.clone() })
    }

    /// The index that is sent to the partition leaders.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.index
    }

    /// The voters that may be polled.
    #[must_use]
    pub fn voters(&self) -> &[ReplicaId] {
        &self.voters
    }

    /// How many voters must respond.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.voters.len() / 2 + usize::from(!mutant!(MinorityUpholdsFence))
    }

    /// Whether the fence still held when the first of these responses was requested.
    #[must_use]
    pub fn stands(&self, responses: &[LogEnd]) -> bool {
        let has_nothing_later =
            |voter: &&ReplicaId| responses.iter().any(|end| end.replica == **voter && end.last <= self.index);
        self.voters.iter().filter(has_nothing_later).count() >= self.quorum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_holds_only_with_a_majority_of_its_own_voters() {
        let members =
            Configuration { voters: [1, 2, 3, 4].map(ReplicaId).into(), ..Configuration::default() };
        assert_eq!(Fence::at(Index(8), Index(7), &members), None);
        let fence = Fence::at(Index(7), Index(7), &members).unwrap();
        let stands = |responses: [(u64, u64); 3]| {
            fence.stands(
                &responses.map(|(replica, last)| LogEnd { replica: ReplicaId(replica), last: Index(last) }),
            )
        };
        assert!(stands([(1, 7), (2, 5), (4, 7)]));
        assert!(!stands([(1, 7), (2, 8), (4, 7)]));
        assert!(!stands([(1, 7), (1, 7), (4, 7)]));
        assert!(!stands([(1, 7), (9, 0), (4, 7)]), "a successor on the same node has promised nothing");
    }
}
