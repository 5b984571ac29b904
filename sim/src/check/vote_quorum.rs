//! Checks that a leader has the votes of a majority of its configuration, and in a joint configuration of each half (Raft paper, section
//! 5.2; thesis, 4.3).

use std::collections::BTreeSet;

use kotoba_base::hashed::HashMap;
use kotoba_db_cluster::raft::{Body, Configuration, GroupId, Message, ReplicaId, Term, VoteKind};

use super::{Check, Verdict, Violation};

/// Who voted for whom.
#[derive(Clone, Debug, Default)]
pub struct VoteQuorum {
    voters: HashMap<(GroupId, Term, ReplicaId), BTreeSet<ReplicaId>>,
}

impl VoteQuorum {
    /// Records the message if it grants a vote.
    pub fn sent(&mut self, group: GroupId, message: &Message) {
        if let Body::RequestVoteReply(reply) = &message.body
            && reply.ballot == VoteKind::Vote
            && reply.granted
        {
            self.voters.entry((group, message.term, message.to)).or_default().insert(message.from);
        }
    }

    /// Checks a replica that was elected with this configuration.
    ///
    /// # Errors
    /// If too few voted for it.
    pub fn elected(
        &self,
        group: GroupId,
        term: Term,
        leader: ReplicaId,
        configuration: &Configuration,
    ) -> Verdict {
        let votes = self.voters.get(&(group, term, leader));
        let voted = |voter: &ReplicaId| *voter == leader || votes.is_some_and(|votes| votes.contains(voter));
        for half in [&configuration.voters, &configuration.outgoing] {
            let count = half.iter().filter(|voter| voted(voter)).count();
            if !half.is_empty() && 2 * count <= half.len() {
                let message =
                    format!("{group}: {leader} leads in {term} with the votes of {count} of {half:?}");
                return Err(Violation::new(Check::VoteQuorum, message));
            }
        }
        Ok(())
    }
}
