//! Checks that a running replica's term and indexes never decrease, and that purged ≤ applied ≤ committed ≤ last.

use kotoba_db_cluster::raft::{GroupId, Index, Replica, ReplicaId, RoleKind, Term};

use super::{Check, Verdict, Violation};

/// A replica's term and indexes at its last check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Marks {
    term: Term,
    /// Whom it voted for in that term.
    vote: Option<ReplicaId>,
    commit: Index,
    applied: Index,
    /// Whether it led then.
    led: bool,
}

impl Marks {
    /// Checks the replica against its previous values.
    ///
    /// # Errors
    /// If a value decreased, or the indexes are out of order.
    pub fn observe(&mut self, group: GroupId, replica: &Replica, applied: Index, start: Index) -> Verdict {
        let report = replica.role();
        let led = report.role == RoleKind::Leader;
        let vote = replica.vote();
        let now = Self { term: report.term, vote, commit: replica.commit(), applied, led };
        let last = replica.last().index;
        let fault = if now.term < self.term {
            Some(format!("its term falls from {} to {}", self.term, now.term))
        } else if now.term == self.term && self.vote.is_some() && vote != self.vote {
            Some(format!("its vote in {} changes from {:?} to {vote:?}", now.term, self.vote))
        } else if applied < self.applied {
            Some(format!("its applied index falls from {} to {applied}", self.applied))
        } else if now.commit < self.commit {
            Some(format!("its commit falls from {} to {}", self.commit, now.commit))
        } else if start > applied || applied > now.commit.max(start) || now.commit > last {
            Some(format!(
                "start {start}, applied {applied}, commit {}, last {last} are out of order",
                now.commit
            ))
        } else {
            None
        };
        *self = now;
        fault.map_or(Ok(()), |fault| Err(violation(group, replica.id(), &fault)))
    }

    /// Whether it has led continuously since its last check, and advanced its commit index.
    pub fn has_committed_as_leader(&self, replica: &Replica) -> bool {
        let report = replica.role();
        self.led
            && report.role == RoleKind::Leader
            && report.term == self.term
            && replica.commit() > self.commit
    }
}

fn violation(group: GroupId, replica: ReplicaId, fault: &str) -> Violation {
    Violation::new(Check::Monotonicity, format!("{group} {replica}: {fault}"))
}
