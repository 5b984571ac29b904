//! Feeds requests to the core: proposals, batched per group, reads, and peers' frames.

use std::{collections::BTreeMap, ops::Bound};

use bytes::Bytes;
use kotoba_base::{
    level::FeatureLevel,
    limits::{APPEND_BYTES_MAX, APPEND_ENTRIES_MAX, BACKLOG_MAX},
};
use kotoba_consensus::{
    multiraft::NodeInput,
    raft::{
        Body, BusyReason, GroupId, Index, Input, Message, PeerId, Position, ReadId, ReadMode, Refusal, Term,
    },
};
use kotoba_graph::transaction::{advance_bytes, with_advance};
use kotoba_host::replicas::Rejection;
use kotoba_placement::{GroupIdExt as _, database::LayoutId};
use kotoba_rpc::wire::{InboundFrame, InboundPayload};
use kotoba_storage::wal::Payload;
use kotoba_txn::{ReadTracker, Timestamp, WriteScope};
use tokio::{sync::oneshot, time::Instant};

use super::{Driver, groups::GroupState};
use crate::handle::{ReadUntil, RequestError, Responder, status::GroupFault};

/// Proposals that are not in the log yet.
#[derive(Debug, Default)]
pub(super) struct Proposals {
    /// This turn's batch for each group, and those held back until the leader may write.
    pub(super) batches: BTreeMap<GroupId, ProposalBatch>,
    /// The batch being handed to the core, which reports its indexes within the same step.
    proposed: Option<Proposed>,
}

#[derive(Debug)]
struct Proposed {
    responders: Vec<Responder>,
    /// The timestamp that the entry advances the clock to.
    timestamp: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub(super) struct ProposalBatch {
    entries: Vec<Bytes>,
    responders: Vec<Responder>,
    bytes: u64,
    changes: WriteScope,
}

impl ProposalBatch {
    /// A batch up to this size carries its `Advance` as a prefix, for which its first entry is copied.
    const PREFIXED_BYTES_MAX: u64 = 64 << 10;

    /// Makes the first entry raise the clock. Returns false if that needs a separate entry.
    fn advance_first(&mut self, to: Timestamp) -> bool {
        let Some(first) = self.entries.first_mut().filter(|_| self.bytes <= Self::PREFIXED_BYTES_MAX) else {
            return false;
        };
        let prefixed = with_advance(to, first);
        self.bytes += (prefixed.len() - first.len()) as u64;
        *first = prefixed;
        true
    }
}

/// A read that the core has not answered.
#[derive(Debug)]
pub(super) struct PendingRead {
    group: GroupId,
    until: ReadUntil,
    requested_at: Instant,
    /// The timestamp of a reader that this node admits as the leader of this term.
    admits: Option<(Term, Timestamp)>,
    reply: oneshot::Sender<Result<Index, RequestError>>,
}

impl<V: Send + 'static> Driver<V> {
    /// Adds a proposal to its group's batch for this turn.
    pub(super) fn enqueue_proposal(
        &mut self,
        group: GroupId,
        entry: Bytes,
        changes: WriteScope,
        responder: Responder,
    ) {
        // A write must not overtake the level entry, or its entity would get no id.
        if !group.is_control()
            && self.groups.get(&group).is_some_and(|state| state.level < self.shared.level())
        {
            self.raise_partitions(&[group]);
        }
        let Some(state) = self.groups.get(&group) else {
            return responder.answer(Err(RequestError::NotHere));
        };
        if let Some(fault) = state.fault() {
            return responder.answer(Err(RequestError::Faulted(fault.clone())));
        }
        if self.replicas.backlog(group) > BACKLOG_MAX
            || !self.catch_ups.admits(group, entry.len() as u64)
            || !self.copy_throttle.admits(self.now.monotonic, group, &entry)
        {
            let busy = RequestError::Refused(Refusal::Busy(BusyReason::UncommittedBytes));
            return responder.answer(Err(busy));
        }
        let bytes = entry.len() as u64;
        let full = self.proposals.batches.get(&group).is_some_and(|batch| {
            batch.bytes + bytes > APPEND_BYTES_MAX || batch.entries.len() as u64 >= APPEND_ENTRIES_MAX
        });
        if full {
            self.propose_for(group);
            if self.proposals.batches.contains_key(&group) {
                let busy = RequestError::Refused(Refusal::Busy(BusyReason::UncommittedBytes));
                return responder.answer(Err(busy));
            }
        }
        let batch = self.proposals.batches.entry(group).or_default();
        let is_alike = batch.entries.is_empty() || batch.changes == changes;
        batch.changes = if is_alike { changes } else { WriteScope::All };
        batch.entries.push(entry);
        batch.responders.push(responder);
        batch.bytes += bytes;
    }

    /// Hands all batches to the core, one per group.
    pub(super) fn propose_batches(&mut self) {
        let mut next = self.proposals.batches.first_key_value().map(|(&group, _)| group);
        while let Some(group) = next {
            self.propose_for(group);
            // A leader that may not write yet keeps its proposals.
            let behind = (Bound::Excluded(group), Bound::Unbounded);
            next = self.proposals.batches.range(behind).next().map(|(&group, _)| group);
        }
    }

    pub(super) fn propose_for(&mut self, group: GroupId) {
        let is_blocked = |driver: &Self| {
            driver.read_tracker(group).is_some_and(|read_tracker| !read_tracker.accepts_writes())
        };
        if is_blocked(self) && self.proposals.batches.contains_key(&group) {
            self.lift_fence(group);
        }
        if is_blocked(self) {
            return;
        }
        let Some(mut batch) = self.proposals.batches.remove(&group) else { return };
        let has_prefix =
            self.groups.get(&group).is_some_and(|state| state.level >= FeatureLevel::CHANGE_ROWS);
        let advance = self.read_tracker(group).and_then(ReadTracker::before_write);
        let prefixed = advance.filter(|timestamp| has_prefix && batch.advance_first(*timestamp));
        if let Some(timestamp) = advance.filter(|_| prefixed.is_none()) {
            assert!(
                self.groups.get(&group).is_some_and(GroupState::has_clock),
                "{group} would pass over its read tracker's timestamp"
            );
            let (entries, responders) = (vec![advance_bytes(timestamp)], vec![Responder::Nobody]);
            let bytes = entries[0].len() as u64;
            self.propose(
                group,
                ProposalBatch { entries, responders, bytes, changes: WriteScope::All },
                Some(timestamp),
            );
            if self.read_tracker(group).is_some_and(|read_tracker| read_tracker.before_write().is_some()) {
                for responder in batch.responders {
                    let busy = Refusal::Busy(BusyReason::UncommittedBytes);
                    responder.answer(Err(RequestError::Refused(busy)));
                }
                return;
            }
        }
        if !batch.entries.is_empty() {
            if let Some(state) = self.groups.get(&group).filter(|_| !group.is_control()) {
                state.layout.database.append_counts().on_appended(batch.changes);
            }
            self.propose(group, batch, prefixed);
        }
    }

    pub(super) fn read_tracker(&self, group: GroupId) -> Option<&ReadTracker> {
        Some(&self.groups.get(&group)?.leader_state.as_ref()?.read_tracker)
    }

    /// `timestamp` is what the first entry raises the clock to.
    fn propose(&mut self, group: GroupId, batch: ProposalBatch, timestamp: Option<Timestamp>) {
        let input = self.replicas.propose(batch.entries);
        self.proposals.proposed = Some(Proposed { responders: batch.responders, timestamp });
        self.step_group(group, input);
        // The core reports no result if this step has quarantined the group.
        let left = self.proposals.proposed.take();
        for responder in left.into_iter().flat_map(|proposed| proposed.responders) {
            responder.answer(Err(RequestError::OutcomeUnknown));
        }
    }

    /// The core appended a proposal.
    pub(super) fn on_proposed(&mut self, group: GroupId, first: Index, last: Position) {
        let Some(Proposed { responders, timestamp }) = self.proposals.proposed.take() else { return };
        self.shared.metrics.proposals.inc_by(responders.len() as u64);
        if let Some(state) = self.groups.get_mut(&group) {
            if let (Some(timestamp), Some(leader_state)) = (timestamp, &mut state.leader_state) {
                leader_state.read_tracker.on_logged(timestamp, first);
            }
            state.await_commit(first, last.term, responders);
        }
    }

    /// The core refused a proposal.
    pub(super) fn on_proposal_refused(&mut self, group: GroupId, reason: Refusal) {
        if let Refusal::Reconfiguration(why) = reason {
            self.moves.refused(group, why);
        }
        let Some(Proposed { responders, .. }) = self.proposals.proposed.take() else { return };
        self.shared.metrics.proposals_refused.inc_by(responders.len() as u64);
        for responder in responders {
            responder.answer(Err(RequestError::Refused(reason)));
        }
    }

    pub(super) fn begin_read(
        &mut self,
        group: GroupId,
        mode: ReadMode,
        until: ReadUntil,
        admits: Option<(Term, Timestamp)>,
        reply: oneshot::Sender<Result<Index, RequestError>>,
    ) {
        let error = match self.groups.get(&group) {
            None => Some(RequestError::NotHere),
            Some(state) => state.fault().cloned().map(RequestError::Faulted),
        };
        if let Some(error) = error {
            let _ = reply.send(Err(error));
            return;
        }
        self.next_read += 1;
        let read = ReadId(self.next_read);
        // Use the time at which the lease is checked: the process may have been paused since.
        let requested_at = self.clock.shown_at(self.now.monotonic);
        self.reads.insert(read, PendingRead { group, until, requested_at, admits, reply });
        self.step_group(group, Input::Read { read, mode });
    }

    pub(super) fn on_read_ready(&mut self, read: ReadId, index: Index) {
        let Some(PendingRead { group, until, requested_at, admits, reply }) = self.reads.remove(&read) else {
            return;
        };
        if let Some(state) = self.groups.get(&group) {
            state.hint.confirmed(requested_at, index);
        }
        if let Some((term, timestamp)) = admits {
            self.on_confirmed(group, term, timestamp);
        }
        match until {
            ReadUntil::Applied => self.await_applied(group, index, reply),
            ReadUntil::Includes(entry) => self.await_applied(group, index.max(entry), reply),
            // The caller may have stopped waiting.
            ReadUntil::Confirmed => drop(reply.send(Ok(index))),
        }
    }

    pub(super) fn on_read_refused(&mut self, read: ReadId, reason: Refusal) {
        let Some(PendingRead { reply, .. }) = self.reads.remove(&read) else { return };
        let _ = reply.send(Err(RequestError::Refused(reason)));
    }

    /// Fails the pending reads of a group that is out of service.
    pub(super) fn refuse_reads(&mut self, group: GroupId, fault: &GroupFault) {
        for (_, read) in self.reads.extract_if(.., |_, read| read.group == group) {
            // The caller may have stopped waiting.
            let _ = read.reply.send(Err(RequestError::Faulted(fault.clone())));
        }
    }

    pub(super) fn on_frame(&mut self, peer: PeerId, frame: InboundFrame) {
        for inbound in frame.messages {
            let payload = match inbound.payload {
                InboundPayload::Entries(entries) => {
                    Payload::Entries(entries.into_iter().map(|entry| (entry.kind, entry.payload)).collect())
                }
                InboundPayload::Chunk(bytes) => Payload::Chunk(bytes),
                InboundPayload::None => Payload::None,
            };
            self.on_message(Some(peer), inbound.message.group, inbound.message.message, payload);
        }
        if let Some(pulse) = frame.pulse {
            self.step(NodeInput::Pulse { peer, pulse });
        }
    }

    pub(super) fn on_message(
        &mut self,
        sender: Option<PeerId>,
        group: GroupId,
        message: Message,
        payload: Payload,
    ) {
        if matches!(message.body, Body::RequestVote(_))
            && !LayoutId::of(group).is_genesis()
            && !self.groups.contains_key(&group)
        {
            return self.founding.keep_vote_request(sender, group, message);
        }
        let (peer, from) = (sender.map(|peer| peer.0), message.from);
        match self.replicas.receive(sender, group, message, payload) {
            Ok(input) => self.step_group(group, input),
            Err(Rejection::WrongSender) => {
                tracing::warn!(%group, peer, "a message of replica {from} came from a node that it is not on");
            }
            Err(Rejection::WrongRepair) => {
                tracing::warn!(%group, peer, "entries given back by replica {from} are not those that were lost");
            }
        }
    }
}
