//! Whoever hears of a later term adopts it (Raft paper, section 5.1). A request for a vote is the
//! exception: a pre-vote is for a term that nobody is in, and one who has a leader does not listen
//! (thesis, sections 9.6 and 4.2.3), unless that leader wishes it (3.10).
//!
//! And whoever knows better says so: a leader of an earlier term that is ignored without a word goes on sending to one
//! who never takes anything.

use kotoba_db_cluster::raft::{
    Body, CampaignReason, GroupId, Message, Replica, ReplicaId, RoleKind, RoleReport, Term,
};

use super::{Check, Verdict, Violation};

/// A leader of an earlier term speaks to one who would remember the later one: it is to be told.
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

    /// It has handled the message; `has_told` says whether it has sent something to a replica meanwhile.
    ///
    /// # Errors
    /// Where it has not, and is in no later term by now, which might not be durable yet.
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

/// What a message says about terms, kept until its receiver has handled it.
#[derive(Clone, Copy, Debug)]
pub struct Told {
    to: ReplicaId,
    term: Term,
}

impl Told {
    /// What is to be learnt from a message, if anything is.
    pub fn by(message: &Message) -> Option<Self> {
        let Message { to, term, .. } = *message;
        let teaches = match &message.body {
            Body::RequestVote(ask) => ask.reason == CampaignReason::Transfer,
            _ => true,
        };
        teaches.then_some(Self { to, term })
    }

    /// The receiver has handled the message.
    ///
    /// # Errors
    /// Where it is still in an earlier term. One that has stopped for good learns nothing.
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
