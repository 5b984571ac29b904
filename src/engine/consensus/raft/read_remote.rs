//! Follower reads: ReadIndex through the leader (thesis, section 6.4).
//!
//! The follower requests a read index from its leader, and serves the read itself once it has applied that index. One request is in
//! flight at a time. Reads that arrive meanwhile are batched into the next, because a reply may miss entries that were committed
//! after its request was sent.
//!
//! Request ids are unique, even across restarts, so a delayed reply cannot confirm a later read.
//!
//! If the follower's log has not reached the read index, it may do so through a snapshot, which emits no [`Output::Commit`]. An
//! embedder that checks its waiting reads at each commit would miss that, so such a read is held until the log reaches its index.

use alloc::vec::Vec;

use kotoba_base::limits::READS_WAITING_MAX;

use super::{
    contract::{BusyReason, Output, ReadMode, Refusal},
    message::{Body, ReadIndex, ReadIndexId, ReadIndexReply},
    replica::Replica,
    role::{Follower, Reader, Role},
    types::{Index, Instant, Now, ReadId, ReplicaId, Term},
};

/// A request without a reply is resent after this many heartbeat intervals.
const TIMEOUT_HEARTBEATS: u32 = 2;

/// A follower's reads that wait for its leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct FollowerReads {
    /// The number of the last request.
    requests: u64,
    /// The leader the reads wait for, and its term.
    leader: Option<(ReplicaId, Term)>,
    in_flight: Option<InFlight>,
    /// The reads for the next request. `mode` is the strictest of their modes.
    waiting: Vec<ReadId>,
    mode: ReadMode,
    /// Confirmed reads whose index the log does not reach.
    held: Vec<(ReadId, Index)>,
}

/// A ReadIndex request in flight, and the reads that it covers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InFlight {
    request: ReadIndex,
    sent_at: Instant,
    reads: Vec<ReadId>,
}

impl FollowerReads {
    pub(super) fn count(&self) -> usize {
        self.waiting.len() + self.in_flight.as_ref().map_or(0, |in_flight| in_flight.reads.len())
    }

    /// A replica that has lost its disk repeats its predecessor's boot epochs, but has another floor.
    pub(super) fn restart_ids(&mut self, floor: Index) {
        self.requests = floor.0.rotate_left(32);
    }

    /// Whether no read is pending.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.in_flight.is_none() && self.held.is_empty()
    }
}

impl Replica {
    /// Queues a local read for the next request to the leader.
    pub(super) fn read_as_follower(&mut self, now: Now, read: ReadId, mode: ReadMode) {
        if self.follower_reads.count() >= self.settings.limits.reads_waiting {
            let reason = Refusal::Busy(BusyReason::ReadsWaiting);
            self.outputs.push_back(Output::ReadRefused { read, reason });
            return;
        }
        let first = self.follower_reads.waiting.is_empty();
        self.follower_reads.mode =
            if first || mode == ReadMode::Index { mode } else { self.follower_reads.mode };
        self.follower_reads.leader = self.followed();
        self.follower_reads.waiting.push(read);
        self.request_read_index(now);
    }

    /// The leader that this replica follows, and its term.
    pub(super) fn followed(&self) -> Option<(ReplicaId, Term)> {
        match &self.role {
            Role::Follower(Follower { leader: Some(following), .. }) => Some((following.leader, self.term())),
            Role::Follower(_)
            | Role::PreCandidate(_)
            | Role::Candidate(_)
            | Role::Leader(_)
            | Role::Faulted(_) => None,
        }
    }

    fn request_read_index(&mut self, now: Now) {
        let state = &mut self.follower_reads;
        let Some((leader, _)) = state.leader else { return };
        if state.waiting.is_empty() || state.in_flight.is_some() {
            return;
        }
        state.requests = state.requests.wrapping_add(1);
        let id = ReadIndexId { boot: self.settings.boot, number: state.requests };
        let request = ReadIndex { id, mode: state.mode };
        let reads = core::mem::take(&mut state.waiting);
        state.in_flight = Some(InFlight { request, sent_at: now.monotonic, reads });
        self.send_when_term_durable(leader, Body::ReadIndex(request));
    }

    /// When the request in flight times out.
    pub(super) fn read_index_due(&self) -> Option<Instant> {
        let timeout = self.settings.timing.heartbeat * TIMEOUT_HEARTBEATS;
        self.follower_reads.in_flight.as_ref().map(|in_flight| in_flight.sent_at + timeout)
    }

    /// Resends a request that has timed out. It keeps its id, because all its reads arrived before it was first sent.
    pub(super) fn retry_read_index(&mut self, now: Now) {
        let due = self.read_index_due().is_some_and(|at| at <= now.monotonic);
        if let (Some((leader, _)), Some(in_flight)) =
            (self.follower_reads.leader, &mut self.follower_reads.in_flight)
            && due
        {
            in_flight.sent_at = now.monotonic;
            let request = in_flight.request;
            self.send_when_term_durable(leader, Body::ReadIndex(request));
            self.probe_hibernating_leader(now);
        }
    }

    /// Releases, holds or refuses the reads of the request that `reply` answers.
    pub(super) fn on_read_index_reply(&mut self, now: Now, from: ReplicaId, reply: ReadIndexReply) {
        let from_leader = self.follower_reads.leader.is_some_and(|(leader, _)| leader == from);
        let is_answered = |in_flight: &mut InFlight| {
            from_leader && (in_flight.request.id == reply.id || mutant!(StaleReadIndexReplyAccepted))
        };
        let Some(in_flight) = self.follower_reads.in_flight.take_if(is_answered) else { return };
        for read in in_flight.reads {
            if mutant!(ReadIndexRefusalDropped) && reply.index.is_none() {
                continue;
            }
            self.outputs.push_back(match reply.index {
                Some(index)
                    if index > self.reached_by_log()
                        && self.follower_reads.held.len() < READS_WAITING_MAX =>
                {
                    self.follower_reads.held.push((read, index));
                    continue;
                }
                Some(index) if index <= self.reached_by_log() => Output::ReadReady { read, index },
                Some(_) | None => {
                    Output::ReadRefused { read, reason: Refusal::Busy(BusyReason::ReadsWaiting) }
                }
            });
        }
        self.request_read_index(now);
    }

    /// The last entry that this replica can apply without a snapshot.
    fn reached_by_log(&self) -> Index {
        if self.durability.is_installing() {
            return self.applied;
        }
        let is_receiving = self.snapshots.incoming.is_some();
        let matching =
            if is_receiving { Index::ZERO } else { self.verified().min(self.durability.intact_to()) };
        matching.max(self.announced)
    }

    /// Releases the held reads that the log has reached, and refuses all reads if the leader has changed.
    #[inline(always)]
    pub(super) fn settle_follower_reads(&mut self) {
        if !self.follower_reads.is_empty() {
            self.release_held_reads();
            self.refuse_reads_if_leader_changed();
        }
    }

    #[inline(never)]
    fn release_held_reads(&mut self) {
        let reached = self.reached_by_log();
        for (read, index) in self.follower_reads.held.extract_if(.., |(_, index)| *index <= reached) {
            self.outputs.push_back(Output::ReadReady { read, index });
        }
    }

    #[inline(never)]
    fn refuse_reads_if_leader_changed(&mut self) {
        if self.follower_reads.leader == self.followed() {
            return;
        }
        let held = core::mem::take(&mut self.follower_reads.held).into_iter().map(|(read, _)| read);
        let in_flight = self.follower_reads.in_flight.take().map(|in_flight| in_flight.reads);
        let mut waiting = core::mem::take(&mut self.follower_reads.waiting);
        waiting.retain(|_| !mutant!(LeaderChangeDropsQueuedReads));
        for read in in_flight.into_iter().flatten().chain(waiting).chain(held) {
            self.outputs.push_back(Output::ReadRefused { read, reason: Refusal::LeadershipLost });
        }
    }

    /// Handles a follower's ReadIndex request.
    pub(super) fn on_read_index(&mut self, now: Now, from: ReplicaId, request: ReadIndex) {
        let full = |reads: usize| reads >= self.settings.limits.reads_waiting;
        let accepts = match &self.role {
            Role::Leader(leader) => {
                leader.progress(from).is_some()
                    && (!full(leader.reads.count) || mutant!(FollowerReadsBypassLimit))
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => false,
        };
        if accepts {
            self.confirm(now, Reader::Follower(from, request.id), request.mode);
        } else {
            self.send_read_index_reply(from, request.id, None);
        }
    }

    pub(super) fn send_read_index_reply(&mut self, to: ReplicaId, id: ReadIndexId, index: Option<Index>) {
        self.send_when_term_durable(to, Body::ReadIndexReply(ReadIndexReply { id, index }));
    }
}
