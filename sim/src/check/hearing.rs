//! Checks a replica's reaction to one message.
//!
//! Joins the checks that compare a replica before and after: [`later_terms`](super::later_terms),
//! [`stickiness`], [`transfer`] and [`pre_vote`].

use kotoba_db_cluster::{
    multiraft::Node,
    raft::{Body, GroupId, Message, Replica, ReplicaId, Term, TimeoutNow},
};

use super::{
    Verdict,
    later_terms::{Owed, ReceivedTerm},
    pre_vote::{self, PreVote},
    stickiness, transfer,
};

/// The senders and receivers of the messages sent while one message was handled.
#[derive(Clone, Debug, Default)]
pub struct SentMessages(Vec<(GroupId, ReplicaId, ReplicaId)>);

impl SentMessages {
    /// Records a sent message.
    pub fn note(&mut self, group: GroupId, message: &Message) {
        self.0.push((group, message.from, message.to));
    }

    /// Clears the record before the next message is handled.
    pub fn forget(&mut self) {
        self.0.clear();
    }
}

/// The state before a message is handled, for comparison afterwards.
#[derive(Clone, Copy, Debug)]
pub struct Hearing {
    term: Option<ReceivedTerm>,
    owed: Option<Owed>,
    /// The term that the replica leads, if the message must not depose it.
    led: Option<Term>,
    wish: Option<TimeoutNow>,
    answers_pre_vote: bool,
    is_needed: bool,
}

impl Hearing {
    /// Captures the state before a node's replica of `group` handles `message`. Returns `None` if the node has no such replica. `pre_vote`
    /// is the tally of the replica's own pre-vote, which only pre-vote replies need.
    pub fn begin(
        node: &Node,
        group: GroupId,
        message: &Message,
        pre_vote: Option<&mut PreVote>,
    ) -> Option<Self> {
        let replica = node.replica(group)?;
        // A sender without a known route gets no reply.
        let is_known = |_: &Owed| node.peer_of(group, message.from).is_some();
        let wish = match &message.body {
            Body::TimeoutNow(wish) if replica.role().term <= message.term => Some(*wish),
            _ => None,
        };
        Some(Self {
            term: ReceivedTerm::of(message),
            owed: Owed::for_message(replica, message).filter(is_known),
            led: stickiness::led(replica, message),
            wish,
            answers_pre_vote: pre_vote.is_some_and(|pre_vote| pre_vote.hear(replica, message)),
            is_needed: false,
        })
    }

    /// Sets whether the replica must campaign after this message.
    #[must_use]
    pub fn needing(self, is_needed: bool) -> Self {
        Self { is_needed, ..self }
    }

    /// Checks the replica after it handled the message.
    ///
    /// # Errors
    /// The first violation.
    pub fn end(
        self,
        group: GroupId,
        replica: &Replica,
        pre_vote: Option<&PreVote>,
        said: &SentMessages,
    ) -> Verdict {
        self.term.map_or(Ok(()), |term| term.check(group, replica))?;
        let has_told = |other| said.0.contains(&(group, replica.id(), other));
        self.owed.map_or(Ok(()), |owed| owed.check(group, replica, has_told))?;
        self.led.map_or(Ok(()), |led| stickiness::asked(group, replica, led))?;
        self.wish.map_or(Ok(()), |wish| transfer::told(group, replica, wish))?;
        if self.is_needed {
            pre_vote::heeds(group, replica)?;
        }
        pre_vote.filter(|_| self.answers_pre_vote).map_or(Ok(()), |pre_vote| pre_vote.check(group, replica))
    }
}
