//! Validation and dispatch of incoming messages, and the term rules for all servers (Raft paper, figure 2 and section 5.1).
//!
//! A message is untrusted input. One that is malformed, misaddressed or impossible in its term is counted and dropped. No message
//! may cause a panic.

use core::hint::cold_path;

use kotoba_base::limits::APPEND_ENTRIES_MAX;

use super::{
    message::{Append, AppendOutcome, Body, CampaignReason, Delegate, Message, SnapshotChunk, VoteKind},
    replica::Replica,
    role::{Follower, Role},
    types::{Index, Now, PayloadId, Position, ReplicaId, Term},
};

/// The largest valid term or index. It leaves headroom, so that increments cannot overflow.
const NUMBER_MAX: u64 = 1 << 62;
/// The most payload bytes that a message may claim, so that sums of them cannot overflow.
const PAYLOAD_BYTES_MAX: u64 = 1 << 40;
/// The most that one message may raise the term: an election per millisecond for a month. Otherwise a single message with a huge
/// term could use up all terms.
const TERMS_MISSED_MAX: u64 = 1 << 32;

impl Replica {
    /// Handles a message. Nearly all are appends and acknowledgements of the current term, to which no term rule applies. They take a
    /// fast path with the same effect as `receive_any`.
    #[inline(always)]
    pub(super) fn receive(&mut self, now: Now, message: &Message, payload: Option<PayloadId>) {
        let Message { from, term, ref body, .. } = *message;
        if term == self.term() && self.has_valid_header(message) && !self.is_below_floor(term) {
            match body {
                Body::Append(append) => return self.receive_append(now, message, append, payload),
                Body::AppendReply(reply) if matches!(reply.outcome, AppendOutcome::Accepted(_)) => {
                    return self.on_append_reply(now, from, reply);
                }
                _ => {}
            }
        }
        self.receive_any(now, message, payload);
    }

    /// Handles an append of the current term, with a valid header.
    #[inline(never)]
    fn receive_append(&mut self, now: Now, message: &Message, append: &Append, payload: Option<PayloadId>) {
        if !append_is_well_formed(message.term, append) || append.is_repair_response() {
            cold_path();
            self.receive_any(now, message, payload);
        } else if self.accept_leader(now, message.from) {
            self.on_append(now, append, payload);
        }
    }

    /// Counts a message that is dropped as invalid.
    #[cold]
    pub(super) fn count_hostile(&mut self) {
        self.counters.hostile += 1;
    }

    fn has_valid_header(&self, message: &Message) -> bool {
        message.to == self.settings.id && message.from != message.to && message.term.0 <= NUMBER_MAX
    }

    /// Validates a message, compares terms, and dispatches it.
    #[inline(never)]
    fn receive_any(&mut self, now: Now, message: &Message, payload: Option<PayloadId>) {
        let Message { from, term, ref body, .. } = *message;
        if !self.has_valid_header(message) || !is_well_formed(term, body) {
            self.count_hostile();
            return;
        }
        if self.is_below_floor(term) {
            return;
        }
        let term_max = Term(self.term().0.saturating_add(TERMS_MISSED_MAX));
        if term > term_max {
            self.count_hostile();
            // If the sender really has that term, catch up with it in steps.
            self.adopt_term(now, term_max);
            return;
        }
        if let Body::RequestVote(request) = body {
            self.on_request_vote(now, from, *request);
            return;
        }
        // A later term turns any role into a follower.
        let mut is_later = term > self.term();
        if mutant!(PreVoteRejectionTermIgnored) {
            is_later &= !matches!(body, Body::RequestVoteReply(reply) if reply.ballot == VoteKind::PreVote && !reply.granted);
        }
        if mutant!(LeaderIgnoresHigherTerm) {
            is_later &= !matches!(self.role, Role::Leader(_));
        }
        if is_later {
            self.adopt_term(now, term);
        }
        // A repair request is served in any term: its sender may be terms behind, and the entries do not depend on the current term.
        if let Body::AppendReply(reply) = body
            && self.on_repair_request(now, from, reply)
        {
            return;
        }
        let mut is_stale = term < self.term();
        if mutant!(StaleTermChunkAccepted) {
            is_stale &= !matches!(body, Body::SnapshotChunk(_));
        }
        if is_stale {
            match body {
                // A pre-vote raises no term, so a voter may validly reply from an earlier one.
                Body::RequestVoteReply(reply)
                    if reply.ballot == VoteKind::PreVote && !mutant!(LowerTermPreVoteDropped) =>
                {
                    self.on_request_vote_reply(now, from, *reply);
                }
                body => self.on_stale_message(from, body),
            }
            return;
        }
        match *body {
            Body::Append(ref append) if append.is_repair_response() => {
                self.on_repair_entries(now, from, &append.entries, payload);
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
                if mutant!(StaleTermChunkAccepted) && matches!(self.role, Role::Leader(_)) {
                    self.step_down(now);
                }
                let follows = if chunk.delegated && !mutant!(DelegateTakenForLeader) {
                    self.follows_other_than(from) || self.accept_snapshot_source(now, from)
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
            Body::AppendReply(ref reply) => self.on_append_reply(now, from, reply),
            Body::HeartbeatReply(reply) => {
                self.record_response(now, from, reply.round);
                self.on_heartbeat_reply(now, from, reply);
            }
            Body::SnapshotReply(reply) => self.on_snapshot_reply(now, from, reply),
            Body::Delegate(ref delegate) => self.on_delegate(now, from, delegate),
            Body::TimeoutNow(request) => {
                if self.accept_leader(now, from) {
                    self.on_timeout_now(now, from, request);
                }
            }
            Body::ReadIndex(request) => self.on_read_index(now, from, request),
            Body::ReadIndexReply(reply) => self.on_read_index_reply(now, from, reply),
        }
    }

    /// Handles a message of an earlier term. A stale leader is told the current term, and stale replies are dropped.
    fn on_stale_message(&mut self, from: ReplicaId, body: &Body) {
        match body {
            Body::Append(_)
            | Body::Heartbeat(_)
            | Body::SnapshotChunk(_)
            | Body::LogStart(_)
            | Body::TimeoutNow(_)
                if !mutant!(StaleLeaderNotToldTerm) =>
            {
                self.notify_stale_leader(from);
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
            // The request was meant for the leader of an earlier term.
            Body::ReadIndex(request) => self.send_read_index_reply(from, request.id, None),
        }
    }

    /// Whether this replica follows a leader other than `from`, for which `from` may be a delegate.
    fn follows_other_than(&self, from: ReplicaId) -> bool {
        matches!(
            &self.role,
            Role::Follower(Follower { leader: Some(following), .. }) if following.leader != from
        )
    }

    /// Accepts the sender as the leader of the current term, unless another is known. By Election Safety the message is then bogus.
    #[inline(always)]
    pub(super) fn accept_leader(&mut self, now: Now, from: ReplicaId) -> bool {
        if self.follows_other_than(from) || matches!(self.role, Role::Leader(_)) {
            self.count_hostile();
            return false;
        }
        self.follow(now, from);
        true
    }
}

fn is_well_formed(term: Term, body: &Body) -> bool {
    let sane = |position| is_sane(term, position);
    match body {
        Body::RequestVote(request) => {
            let expected = match request.ballot {
                VoteKind::PreVote => term.next(),
                VoteKind::Vote => term,
            };
            let valid_reason =
                request.ballot == VoteKind::Vote || request.reason == CampaignReason::LeaderLost;
            request.campaign_term == expected && sane(request.last) && valid_reason
        }
        Body::TimeoutNow(request) => sane(request.last),
        Body::Append(append) => append_is_well_formed(term, append),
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

/// Whether the index is in range, and the entry's term is no later than the message's.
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

#[inline(always)]
fn append_is_well_formed(term: Term, append: &Append) -> bool {
    if !is_sane(term, append.prev) {
        cold_path();
        return false;
    }
    let Some(last) = append.entries.last() else {
        cold_path();
        return append.configurations.is_empty();
    };
    let mut before = append.prev;
    let rising = append.entries.runs.as_slice().iter().all(|&run| {
        let rises = run.index > before.index && run.term >= before.term;
        before = run;
        rises
    });
    rising
        && append.entries.first == append.prev.index.next()
        && is_sane(term, last)
        && append.entries.count() <= APPEND_ENTRIES_MAX
        && append.entries.bytes <= PAYLOAD_BYTES_MAX
        && (append.configurations.is_empty() || configurations_are_well_formed(append, last.index))
}

#[cold]
fn configurations_are_well_formed(append: &Append, last: Index) -> bool {
    let mut at = append.prev.index;
    // Every entry may be a configuration: the log of a group without writes holds little else.
    let are_valid = append.configurations.iter().all(|entry| {
        let inside = entry.index > at && entry.index <= last;
        at = entry.index;
        inside && entry.configuration.check().is_ok()
    });
    are_valid
        && !(mutant!(AppendWithManyConfigsRefused)
            && append.configurations.len() > kotoba_base::limits::MEMBERS_MAX)
}
