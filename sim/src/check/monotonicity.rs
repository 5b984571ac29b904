//! Checks that a running replica's applied index never decreases, and that purged ≤ applied ≤ committed.

use kotoba_db_cluster::raft::{GroupId, Index, Replica};

use super::{Check, Verdict, Violation};

/// A replica's applied index at its last check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Marks(Index);

impl Marks {
    /// Checks the replica against its previous value.
    ///
    /// # Errors
    /// If it decreased, or the indexes are out of order.
    pub fn observe(&mut self, group: GroupId, replica: &Replica, applied: Index, start: Index) -> Verdict {
        let (before, commit) = (std::mem::replace(&mut self.0, applied), replica.commit());
        let fault = if applied < before {
            format!("its applied index falls from {before} to {applied}")
        } else if start > applied || applied > commit.max(start) {
            format!("start {start}, applied {applied} and commit {commit} are out of order")
        } else {
            return Ok(());
        };
        Err(Violation::new(Check::Monotonicity, format!("{group} {}: {fault}", replica.id())))
    }
}
