//! Checks that a replica adopts any later term that it sees (Raft paper, section 5.1). Vote requests are the exception: a pre-vote names a
//! term that has not begun, and a replica with a live leader ignores them (thesis, sections 9.6 and 4.2.3), except in a leadership transfer
//! (3.10).
//!
//! A replica must also reply to a stale leader. If it silently ignored the messages, that leader would keep sending them.

use kotoba_db_cluster::raft::{
    Body, CampaignReason, GroupId, Message, Replica, ReplicaId, RoleKind, RoleReport, Term,
};

use super::{Check, Verdict, Violation};

/// The reply that a replica with a durable later term owes to a stale leader.
#[derive(Clone, Copy, Debug)]
pub struct Owed {
    term: Term,
    leader: ReplicaId,
}

impl Owed {
    /// What `replica` owes for a message that it is about to handle, if anything.
    pub fn for_message(replica: &Replica, message: &Message) -> Option<Self> {
        let leads = match &message.body {
            Body::SnapshotChunk(chunk) => !chunk.delegated,
            body => matches!(body, Body::Append(_) | Body::Heartbeat(_) | Body::LogStart(_)),
        };
        let RoleReport { role, term, .. } = replica.role();
        let knows_better = role != RoleKind::Faulted && message.term < term && replica.term_is_durable();
        (leads && knows_better && message.to == replica.id()).then_some(Self { term, leader: message.from })
    }

    /// Checks the replica after it handled the message. `has_told` tells whether it sent anything to a given replica meanwhile.
    ///
    /// # Errors
    /// If it did not reply. A replica that has since entered another term is exempt, since that term may not be durable yet.
    pub fn check(self, group: GroupId, replica: &Replica, has_told: impl Fn(ReplicaId) -> bool) -> Verdict {
        let Self { term, leader } = self;
        if replica.role().term != term || has_told(leader) {
            return Ok(());
        }
        let message =
            format!("{group}: {} knows {term} and leaves {leader} to lead an earlier one", replica.id());
        Err(Violation::new(Check::LaterTerms, message))
    }
}

/// A message's term, kept until its receiver has handled it.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedTerm {
    to: ReplicaId,
    term: Term,
}

impl ReceivedTerm {
    /// The term that a message obliges its receiver to adopt, if any.
    pub fn of(message: &Message) -> Option<Self> {
        let Message { to, term, .. } = *message;
        let is_binding = match &message.body {
            Body::RequestVote(ask) => ask.reason == CampaignReason::Transfer,
            _ => true,
        };
        is_binding.then_some(Self { to, term })
    }

    /// Checks the receiver after it handled the message.
    ///
    /// # Errors
    /// If it is still in an earlier term. A faulted replica is exempt.
    pub fn check(self, group: GroupId, replica: &Replica) -> Verdict {
        let report = replica.role();
        if replica.id() != self.to || report.role == RoleKind::Faulted || report.term >= self.term {
            return Ok(());
        }
        let message = format!(
            "{group}: {} was told of {} and stays {:?} in {}",
            self.to, self.term, report.role, report.term
        );
        Err(Violation::new(Check::LaterTerms, message))
    }
}
