//! One who asks whether an election would be won, and hears so from a majority, stands (Raft thesis,
//! section 9.6). A yes from a voter that is terms behind counts: where it is needed for a majority
//! there may be no other.
//!
//! A yes means that a vote would follow. One whose disk does not answer could not give it, and a candidate that it
//! encourages again and again would disturb the one that can win. For the same reason nobody asks before
//! its own disk has written what its log will be. And who hears that its leader's node is gone does not wait for a time-out.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster::raft::{Body, GroupId, Instant, Message, Replica, ReplicaId, RoleKind, VoteKind};

use super::{Check, Verdict, Violation};

/// `replica` sends a message, while its oldest write has been under way for so long, by its own clock.
///
/// # Errors
/// Where it encourages somebody, and its disk has not answered for well over the time that it may take.
pub fn encouraged(
    group: GroupId,
    replica: &Replica,
    message: &Message,
    waits: impl FnOnce() -> Option<Duration>,
) -> Verdict {
    let yes = matches!(&message.body, Body::RequestVoteReply(reply) if reply.ballot == VoteKind::PreVote && reply.granted);
    let patience = replica.timing().disk_stall;
    let stalled = yes.then(waits).flatten().filter(|waits| *waits > patience + patience / 4);
    let Some(waits) = stalled else { return Ok(()) };
    let (id, to) = (replica.id(), message.to);
    let message = format!("{group}: {id} encourages {to}, and its disk has not answered for {waits:?}");
    Err(Violation::new(Check::PreVote, message))
}

/// `replica` sends a message, while its oldest write has been under way for so long, by its own clock.
///
/// # Errors
/// Where it asks for a vote.
pub fn asked(
    group: GroupId,
    replica: &Replica,
    message: &Message,
    waits: impl FnOnce() -> Option<Duration>,
) -> Verdict {
    let asks = matches!(&message.body, Body::RequestVote(ask) if ask.ballot == VoteKind::PreVote);
    let Some(waits) = asks.then(waits).flatten() else { return Ok(()) };
    let message =
        format!("{group}: {} asks for votes, and has been writing to its log for {waits:?}", replica.id());
    Err(Violation::new(Check::PreVote, message))
}

/// A replica sends a message while its disk is full.
///
/// # Errors
/// Where it asks for a vote: it could not write down what it would be asked for.
pub fn asked_without_room(group: GroupId, message: &Message) -> Verdict {
    if !matches!(&message.body, Body::RequestVote(ask) if ask.ballot == VoteKind::PreVote) {
        return Ok(());
    }
    let message = format!("{group}: {} asks for votes, and has no room on its disk", message.from);
    Err(Violation::new(Check::PreVote, message))
}

/// `replica`, whose clock shows `now`, was told that the node of the leader it follows is gone.
///
/// # Errors
/// Where it waits as if nothing had happened.
pub fn told_of_end(group: GroupId, replica: &Replica, now: Instant) -> Verdict {
    let timing = replica.timing();
    // The last of many voters comes after the others, and one of a low priority after that.
    let patience = timing.election * 3 / 4 + timing.election_delay.min(timing.election);
    let waits = replica.deadline().map_or(Duration::ZERO, |deadline| deadline.since(now));
    // A promise is kept whatever one hears.
    if waits <= patience || timing.lease.is_some() || !replica.configuration().is_voter(replica.id()) {
        return Ok(());
    }
    let message =
        format!("{group}: {} was told that its leader's node is gone, and waits for {waits:?}", replica.id());
    Err(Violation::new(Check::PreVote, message))
}

/// Whether others need `replica` to stand for election: it is asked for its word by one whose log lacks what it holds, and
/// is no voter by its own. Only where it has not heard of a leader for long, and has promised nothing to one.
pub fn calls_upon(replica: &Replica, message: &Message) -> bool {
    let Body::RequestVote(ask) = &message.body else { return false };
    let id = replica.id();
    let free = replica.role().role == RoleKind::Follower && replica.timing().lease.is_none();
    // A witness could not lead.
    let can_lead = !replica.configuration().is_witness(id);
    free && can_lead
        && message.to == id
        && !replica.configuration().is_voter(id)
        && !ask.last.is_up_to_date_with(replica.last())
}

/// It was called upon.
///
/// # Errors
/// Where it waits for nothing, so that a change of members that is in some logs only leaves the group without a leader
/// (thesis, section 4.2.2).
pub fn heeds(group: GroupId, replica: &Replica) -> Verdict {
    if replica.role().role == RoleKind::Faulted || replica.deadline().is_some() {
        return Ok(());
    }
    let message = format!("{group}: {} is needed to elect a leader, and will never stand", replica.id());
    Err(Violation::new(Check::PreVote, message))
}

/// The first answer of each voter to the pre-vote of one replica that is under way.
#[derive(Clone, Debug, Default)]
pub struct PreVote {
    campaign: u64,
    answers: BTreeMap<ReplicaId, bool>,
}

impl PreVote {
    /// A replica is given a message: notes an answer to its pre-vote. Returns whether it is one.
    pub fn hear(&mut self, replica: &Replica, message: &Message) -> bool {
        let Body::RequestVoteReply(reply) = &message.body else { return false };
        let report = replica.role();
        if reply.ballot != VoteKind::PreVote
            || report.role != RoleKind::PreCandidate
            || message.to != replica.id()
            || reply.campaign_term != report.term.next()
            // It is taken back to a follower by that.
            || message.term > report.term
        {
            return false;
        }
        let campaign = replica.status().counters.campaigns;
        if self.campaign != campaign {
            *self = Self { campaign, answers: BTreeMap::new() };
        }
        self.answers.entry(message.from).or_insert(reply.granted);
        true
    }

    /// It has handled that answer.
    ///
    /// # Errors
    /// Where it has a majority and goes on asking.
    pub fn check(&self, group: GroupId, replica: &Replica) -> Verdict {
        let asks = replica.role().role == RoleKind::PreCandidate
            && replica.status().counters.campaigns == self.campaign;
        let yes = |voter: &ReplicaId| *voter == replica.id() || self.answers.get(voter) == Some(&true);
        let configuration = replica.configuration();
        let won = [&configuration.voters, &configuration.outgoing]
            .into_iter()
            .all(|half| half.is_empty() || 2 * half.iter().filter(|voter| yes(voter)).count() > half.len());
        if !asks || !won {
            return Ok(());
        }
        let message = format!(
            "{group}: {} has a majority of {:?} for it and does not stand: {:?}",
            replica.id(),
            configuration.voters,
            self.answers
        );
        Err(Violation::new(Check::PreVote, message))
    }
}
