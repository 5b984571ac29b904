//! Messages from other replicas: what may be believed, and who handles it.
//!
//! Everything in a message was chosen by somebody else. What is not well formed, not for this
//! replica or impossible in its term is counted and dropped: it changes nothing and panics nowhere.

use kotoba_base::limits::APPEND_ENTRIES_MAX;

use super::{
    message::{Append, Body, CampaignReason, Delegate, Message, SnapshotChunk, VoteKind},
    replica::Replica,
    role::{Follower, Role},
    types::{Index, Now, PayloadId, Position, ReplicaId, Term},
};

/// Terms and indexes above this are nobody's: they leave room to count on.
const NUMBER_MAX: u64 = 1 << 62;
/// No message has as many payload bytes, whatever it claims: they can be summed up without end.
const PAYLOAD_BYTES_MAX: u64 = 1 << 40;
/// Terms that may pass while a replica is away, at most: an election each millisecond for a month. One message with a
/// term near the end of all numbers would leave none to elect anybody in.
const TERMS_MISSED_MAX: u64 = 1 << 32;

impl Replica {
    /// A message arrived.
    pub(super) fn receive(&mut self, now: Now, message: &Message, payload: Option<PayloadId>) {
        let Message { from, to, term, ref body } = *message;
        if to != self.settings.id || from == to || term.0 > NUMBER_MAX || !is_well_formed(term, body) {
            self.counters.hostile += 1;
            return;
        }
        let furthest = Term(self.term().0.saturating_add(TERMS_MISSED_MAX));
        if term > furthest {
            self.counters.hostile += 1;
            // Whoever was made to believe it is met in steps.
            self.adopt_term(now, furthest);
            return;
        }
        if let Body::RequestVote(ask) = body {
            self.on_request_vote(now, from, *ask);
            return;
        }
        let late = mutant!(StaleTermChunkAccepted) && matches!(body, Body::SnapshotChunk(_));
        let deaf = mutant!(PreVoteRejectionTermIgnored)
            && matches!(body, Body::RequestVoteReply(reply) if reply.ballot == VoteKind::PreVote && !reply.granted);
        let deaf = deaf || mutant!(LeaderIgnoresHigherTerm) && matches!(self.role, Role::Leader(_));
        if term > self.term() && !deaf {
            self.adopt_term(now, term);
        }
        // Whoever lacks entries may be terms behind, and what they are depends on no term.
        if let Body::AppendReply(reply) = body
            && self.on_question_for_entries(now, from, reply)
        {
            return;
        }
        if term < self.term() && !late {
            match body {
                // A pre-vote raises nobody's term, so the one who answers it may be behind, and stay so.
                Body::RequestVoteReply(reply)
                    if reply.ballot == VoteKind::PreVote && !mutant!(LowerTermPreVoteDropped) =>
                {
                    self.on_request_vote_reply(now, from, *reply);
                }
                body => self.teach_term(from, body),
            }
            return;
        }
        match *body {
            Body::Append(ref append) if append.gives_back() => {
                self.take_given(now, from, &append.entries, payload);
            }
            Body::RequestVote(_) => unreachable!("handled before terms are compared"),
            Body::RequestVoteReply(reply) => self.on_request_vote_reply(now, from, reply),
            Body::Append(ref append) => {
                if self.accept_leader(now, from) {
                    self.on_append(now, append, payload);
                }
            }
            Body::Heartbeat(heartbeat) => {
                if self.accept_leader(now, from) {
                    self.on_heartbeat(now, heartbeat);
                }
            }
            Body::SnapshotChunk(ref chunk) => {
                if late && matches!(self.role, Role::Leader(_)) {
                    self.step_down(now);
                }
                let follows = if chunk.delegated && !mutant!(DelegateTakenForLeader) {
                    self.follows_another_than(from) || self.is_given_state_by(now, from)
                } else {
                    self.accept_leader(now, from)
                };
                if follows {
                    self.on_snapshot_chunk(now, chunk.clone(), payload);
                }
            }
            Body::LogStart(ref start) => {
                if self.accept_leader(now, from) {
                    self.on_log_start(now, start);
                }
            }
            Body::AppendReply(reply) => {
                self.heard_from(now, from, reply.round);
                self.on_append_reply(now, from, reply);
            }
            Body::HeartbeatReply(reply) => {
                self.heard_from(now, from, reply.round);
                self.on_heartbeat_reply(now, from, reply);
            }
            Body::SnapshotReply(reply) => self.on_snapshot_reply(now, from, reply),
            Body::Delegate(ref delegate) => self.on_delegate(now, from, delegate),
            Body::TimeoutNow(ask) => {
                if self.accept_leader(now, from) {
                    self.on_timeout_now(now, from, ask);
                }
            }
            Body::ReadIndex(ask) => self.on_read_index(now, from, ask),
            Body::ReadIndexReply(reply) => self.on_read_index_reply(now, from, reply),
        }
    }

    /// One who still speaks for an earlier term learns ours; an answer to one is of no use.
    fn teach_term(&mut self, from: ReplicaId, body: &Body) {
        match body {
            Body::Append(_)
            | Body::Heartbeat(_)
            | Body::SnapshotChunk(_)
            | Body::LogStart(_)
            | Body::TimeoutNow(_)
                if !mutant!(StaleLeaderNotToldTerm) =>
            {
                self.answer_stale_leader(from);
            }
            Body::Append(_)
            | Body::Heartbeat(_)
            | Body::SnapshotChunk(_)
            | Body::LogStart(_)
            | Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::AppendReply(_)
            | Body::HeartbeatReply(_)
            | Body::SnapshotReply(_)
            | Body::Delegate(_)
            | Body::ReadIndexReply(_)
            | Body::TimeoutNow(_) => {}
            // The leader it asks has long been followed by another.
            Body::ReadIndex(ask) => self.answer_read_index(from, ask.question, None),
        }
    }

    /// Whether it follows somebody else, in whose place `from` may write.
    fn follows_another_than(&self, from: ReplicaId) -> bool {
        matches!(
            &self.role,
            Role::Follower(Follower { leader: Some(following), .. }) if following.leader != from
        )
    }

    /// Follows the sender of a leader's message. Election Safety: where another replica leads this
    /// term, the message is a lie.
    #[inline(always)]
    pub(super) fn accept_leader(&mut self, now: Now, from: ReplicaId) -> bool {
        let rival = match &self.role {
            Role::Leader(_) => true,
            Role::Follower(Follower { leader: Some(following), .. }) => following.leader != from,
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => false,
        };
        if rival {
            self.counters.hostile += 1;
            return false;
        }
        self.follow(now, from);
        true
    }
}

fn is_well_formed(term: Term, body: &Body) -> bool {
    let sane = |position| is_sane(term, position);
    match body {
        Body::RequestVote(ask) => {
            let expected = match ask.ballot {
                VoteKind::PreVote => term.next(),
                VoteKind::Vote => term,
            };
            let reasoned = ask.ballot == VoteKind::Vote || ask.reason == CampaignReason::LeaderLost;
            ask.campaign_term == expected && sane(ask.last) && reasoned
        }
        Body::TimeoutNow(ask) => sane(ask.last),
        Body::Append(append) => sane(append.prev) && append_is_well_formed(term, append),
        Body::SnapshotChunk(chunk) => chunk_is_well_formed(term, chunk),
        Body::Delegate(delegate) => match &**delegate {
            Delegate::Send { chunk, .. } => chunk.delegated && chunk_is_well_formed(term, chunk),
            Delegate::Prepare { at_least } => at_least.0 <= NUMBER_MAX,
            Delegate::Ready(built) => built.is_none_or(|built| built.index.0 <= NUMBER_MAX),
        },
        Body::LogStart(start) => {
            sane(start.position) && start.position.index > Index::ZERO && start.configuration.check().is_ok()
        }
        Body::RequestVoteReply(_)
        | Body::AppendReply(_)
        | Body::Heartbeat(_)
        | Body::HeartbeatReply(_)
        | Body::SnapshotReply(_)
        | Body::ReadIndex(_) => true,
        Body::ReadIndexReply(reply) => reply.index.is_none_or(|index| index.0 <= NUMBER_MAX),
    }
}

/// No entry is of a later term than the message about it.
fn is_sane(term: Term, position: Position) -> bool {
    position.index.0 <= NUMBER_MAX && position.term <= term
}

fn chunk_is_well_formed(term: Term, chunk: &SnapshotChunk) -> bool {
    let meta = &chunk.snapshot.meta;
    is_sane(term, meta.position)
        && meta.position.index > Index::ZERO
        && chunk.length > 0
        && chunk.offset.checked_add(chunk.length).is_some_and(|end| end <= chunk.snapshot.bytes)
        && meta.configuration.check().is_ok()
}

fn append_is_well_formed(term: Term, append: &Append) -> bool {
    let Some(last) = append.entries.last() else {
        return append.configurations.is_empty();
    };
    let mut before = append.prev;
    let rising = append.entries.runs.as_slice().iter().all(|&run| {
        let rises = run.index > before.index && run.term >= before.term;
        before = run;
        rises
    });
    let mut at = append.prev.index;
    // As many as there are entries, at most: a group that nobody writes to holds little else.
    let configurations = append.configurations.iter().all(|entry| {
        let inside = entry.index > at && entry.index <= last.index;
        at = entry.index;
        inside && entry.configuration.check().is_ok()
    });
    append.entries.first == append.prev.index.next()
        && rising
        && !(mutant!(AppendWithManyConfigsRefused)
            && append.configurations.len() > kotoba_base::limits::MEMBERS_MAX)
        && last.term <= term
        && last.index.0 <= NUMBER_MAX
        && append.entries.count() <= APPEND_ENTRIES_MAX
        && append.entries.bytes <= PAYLOAD_BYTES_MAX
        && configurations
}
