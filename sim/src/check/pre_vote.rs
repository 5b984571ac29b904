//! Checks pre-vote (Raft thesis, section 9.6): a pre-candidate with a quorum becomes a candidate. A grant from a voter that is several
//! terms behind counts, because the quorum may need it.
//!
//! A grant promises that a vote would follow. A replica with a stalled disk could not vote, and a candidate that it keeps encouraging would
//! disrupt the one that can win. For the same reason a replica does not campaign before its pending log writes are durable. A follower that
//! learns that its leader's node is gone does not wait for a timeout.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster::raft::{Body, GroupId, Instant, Message, Replica, ReplicaId, RoleKind, VoteKind};

use super::{Check, Verdict, Violation};

/// Checks a message that `replica` sends, given the age of its oldest pending write by its own clock.
///
/// # Errors
/// If it grants a pre-vote although its disk has stalled for well over the allowed time.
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

/// Checks a message that `replica` sends, given the age of its oldest pending write by its own clock.
///
/// # Errors
/// If it requests a pre-vote while a write is pending.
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

/// Checks a message that a replica sends while its disk is full.
///
/// # Errors
/// If it requests a pre-vote, although it could not persist anything.
pub fn asked_without_room(group: GroupId, message: &Message) -> Verdict {
    if !matches!(&message.body, Body::RequestVote(ask) if ask.ballot == VoteKind::PreVote) {
        return Ok(());
    }
    let message = format!("{group}: {} asks for votes, and has no room on its disk", message.from);
    Err(Violation::new(Check::PreVote, message))
}

/// Checks a `replica` that was notified, at `now` by its clock, that its leader's node is gone.
///
/// # Errors
/// If it does not shorten its election timeout.
pub fn told_of_end(group: GroupId, replica: &Replica, now: Instant) -> Verdict {
    let timing = replica.timing();
    // Voters campaign in turn, and those with a low priority last.
    let patience = timing.election * 3 / 4 + timing.election_delay.min(timing.election);
    let waits = replica.deadline().map_or(Duration::ZERO, |deadline| deadline.since(now));
    // A lease promise holds despite the notification.
    if waits <= patience || timing.lease.is_some() || !replica.configuration().is_voter(replica.id()) {
        return Ok(());
    }
    let message =
        format!("{group}: {} was told that its leader's node is gone, and waits for {waits:?}", replica.id());
    Err(Violation::new(Check::PreVote, message))
}

/// Whether `replica` must campaign although it is no voter in its own configuration, because a candidate with a shorter log needs its vote.
/// This applies only if it has not heard from a leader for long, and is bound by no lease promise.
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

/// Checks a replica for which [`calls_upon`] held.
///
/// # Errors
/// If it has no election timer, so that a partly replicated configuration change leaves the group leaderless (thesis, section 4.2.2).
pub fn heeds(group: GroupId, replica: &Replica) -> Verdict {
    if replica.role().role == RoleKind::Faulted || replica.deadline().is_some() {
        return Ok(());
    }
    let message = format!("{group}: {} is needed to elect a leader, and will never stand", replica.id());
    Err(Violation::new(Check::PreVote, message))
}

/// The first reply of each voter to a replica's current pre-vote.
#[derive(Clone, Debug, Default)]
pub struct PreVote {
    campaign: u64,
    answers: BTreeMap<ReplicaId, bool>,
}

impl PreVote {
    /// Records the message if it is a reply to the replica's pre-vote. Returns whether it is one.
    pub fn hear(&mut self, replica: &Replica, message: &Message) -> bool {
        let Body::RequestVoteReply(reply) = &message.body else { return false };
        let report = replica.role();
        if reply.ballot != VoteKind::PreVote
            || report.role != RoleKind::PreCandidate
            || message.to != replica.id()
            || reply.campaign_term != report.term.next()
            // A later term makes it a follower again.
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

    /// Checks the replica after it handled that reply.
    ///
    /// # Errors
    /// If it has a quorum and is still a pre-candidate.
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
