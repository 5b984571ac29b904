//! At most one leader is elected in a term (Raft paper, section 5.2).

use kotoba_base::hashed::HashMap;
use kotoba_db_cluster::raft::{GroupId, ReplicaId, Term};

use super::{Check, Verdict, Violation};

/// The leader of each term.
#[derive(Clone, Debug, Default)]
pub struct ElectionSafety {
    leaders: HashMap<(GroupId, Term), ReplicaId>,
}

impl ElectionSafety {
    /// Records that a replica leads a term.
    ///
    /// # Errors
    /// If another replica led that term.
    pub fn leads(&mut self, group: GroupId, term: Term, replica: ReplicaId) -> Verdict {
        let known = *self.leaders.entry((group, term)).or_insert(replica);
        if known == replica {
            return Ok(());
        }
        let message = format!("{group}: {known} and {replica} both lead in {term}");
        Err(Violation::new(Check::ElectionSafety, message))
    }

    /// Checks a replica that follows `leader` in a term.
    ///
    /// # Errors
    /// If `leader` does not lead that term.
    pub fn follows(&self, group: GroupId, term: Term, replica: ReplicaId, leader: ReplicaId) -> Verdict {
        let known = self.leaders.get(&(group, term));
        if known == Some(&leader) {
            return Ok(());
        }
        let message = format!("{group}: {replica} follows {leader} in {term}, led by {known:?}");
        Err(Violation::new(Check::ElectionSafety, message))
    }
}
