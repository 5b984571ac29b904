//! Requests on their way into the core: proposals gathered per group, reads, frames of peers.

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

/// Proposals between a client and the log.
#[derive(Debug, Default)]
pub(super) struct Proposals {
    /// Of this turn, per group, or held back until the leader may write.
    pub(super) gathered: BTreeMap<GroupId, Gathered>,
    /// Handed to the core, which says within the step where they stand.
    proposed: Option<Proposed>,
}

#[derive(Debug)]
struct Proposed {
    responders: Vec<Responder>,
    /// The timestamp that the entry advances the clock to.
    timestamp: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub(super) struct Gathered {
    entries: Vec<Bytes>,
    responders: Vec<Responder>,
    bytes: u64,
    changes: WriteScope,
}

impl Gathered {
    /// A batch up to this size carries its `Advance` as a prefix, for which its first entry is copied.
    const PREFIXED_BYTES_MAX: u64 = 64 << 10;

    /// Makes the first entry raise the clock. Returns false if that takes an entry of its own.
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
    asked: Instant,
    /// The timestamp of a reader that this node admits as the leader of this term.
    admits: Option<(Term, Timestamp)>,
    reply: oneshot::Sender<Result<Index, RequestError>>,
}

impl<V: Send + 'static> Driver<V> {
    /// Puts a proposal beside the others of its group in this turn.
    pub(super) fn gather_proposal(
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
        if self.replicas.backlog(group) > BACKLOG_MAX || !self.catch_ups.admits(group, entry.len() as u64) {
            let busy = RequestError::Refused(Refusal::Busy(BusyReason::UncommittedBytes));
            return responder.answer(Err(busy));
        }
        let bytes = entry.len() as u64;
        let full = self.proposals.gathered.get(&group).is_some_and(|gathered| {
            gathered.bytes + bytes > APPEND_BYTES_MAX || gathered.entries.len() as u64 >= APPEND_ENTRIES_MAX
        });
        if full {
            self.propose_for(group);
            if self.proposals.gathered.contains_key(&group) {
                let busy = RequestError::Refused(Refusal::Busy(BusyReason::UncommittedBytes));
                return responder.answer(Err(busy));
            }
        }
        let gathered = self.proposals.gathered.entry(group).or_default();
        let is_alike = gathered.entries.is_empty() || gathered.changes == changes;
        gathered.changes = if is_alike { changes } else { WriteScope::All };
        gathered.entries.push(entry);
        gathered.responders.push(responder);
        gathered.bytes += bytes;
    }

    /// Hands all gathered proposals to the core, one batch a group.
    pub(super) fn propose_gathered(&mut self) {
        let mut next = self.proposals.gathered.first_key_value().map(|(&group, _)| group);
        while let Some(group) = next {
            self.propose_for(group);
            // A leader that may not write yet keeps its proposals.
            let behind = (Bound::Excluded(group), Bound::Unbounded);
            next = self.proposals.gathered.range(behind).next().map(|(&group, _)| group);
        }
    }

    pub(super) fn propose_for(&mut self, group: GroupId) {
        let is_blocked = |driver: &Self| {
            driver.read_tracker(group).is_some_and(|read_tracker| !read_tracker.takes_writes())
        };
        if is_blocked(self) && self.proposals.gathered.contains_key(&group) {
            self.lift_fence(group);
        }
        if is_blocked(self) {
            return;
        }
        let Some(mut gathered) = self.proposals.gathered.remove(&group) else { return };
        let has_prefix =
            self.groups.get(&group).is_some_and(|state| state.level >= FeatureLevel::CHANGE_ROWS);
        let advance = self.read_tracker(group).and_then(ReadTracker::before_write);
        let prefixed = advance.filter(|timestamp| has_prefix && gathered.advance_first(*timestamp));
        if let Some(timestamp) = advance.filter(|_| prefixed.is_none()) {
            assert!(
                self.groups.get(&group).is_some_and(GroupState::has_clock),
                "{group} would pass over its read tracker's timestamp"
            );
            let (entries, responders) = (vec![advance_bytes(timestamp)], vec![Responder::Nobody]);
            let bytes = entries[0].len() as u64;
            self.propose(
                group,
                Gathered { entries, responders, bytes, changes: WriteScope::All },
                Some(timestamp),
            );
            if self.read_tracker(group).is_some_and(|read_tracker| read_tracker.before_write().is_some()) {
                for responder in gathered.responders {
                    let busy = Refusal::Busy(BusyReason::UncommittedBytes);
                    responder.answer(Err(RequestError::Refused(busy)));
                }
                return;
            }
        }
        if !gathered.entries.is_empty() {
            if let Some(state) = self.groups.get(&group).filter(|_| !group.is_control()) {
                state.layout.database.append_counts().on_appended(gathered.changes);
            }
            self.propose(group, gathered, prefixed);
        }
    }

    pub(super) fn read_tracker(&self, group: GroupId) -> Option<&ReadTracker> {
        Some(&self.groups.get(&group)?.led.as_ref()?.read_tracker)
    }

    /// `timestamp` is what the first entry raises the clock to.
    fn propose(&mut self, group: GroupId, gathered: Gathered, timestamp: Option<Timestamp>) {
        let input = self.replicas.propose(gathered.entries);
        self.proposals.proposed = Some(Proposed { responders: gathered.responders, timestamp });
        self.step_group(group, input);
        // A group that was quarantined by this very step answers nobody.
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
            if let (Some(timestamp), Some(led)) = (timestamp, &mut state.led) {
                led.read_tracker.on_logged(timestamp, first);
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
        // No later than a lease is checked: the process may have stood still since.
        let asked = self.clock.shown_at(self.now.monotonic);
        self.reads.insert(read, PendingRead { group, until, asked, admits, reply });
        self.step_group(group, Input::Read { read, mode });
    }

    pub(super) fn on_read_ready(&mut self, read: ReadId, index: Index) {
        let Some(PendingRead { group, until, asked, admits, reply }) = self.reads.remove(&read) else {
            return;
        };
        if let Some(state) = self.groups.get(&group) {
            state.hint.confirmed(asked, index);
        }
        if let Some((term, timestamp)) = admits {
            self.on_confirmed(group, term, timestamp);
        }
        match until {
            ReadUntil::Applied => self.await_applied(group, index, reply),
            ReadUntil::Includes(entry) => self.await_applied(group, index.max(entry), reply),
            // Who no longer waits does not want it.
            ReadUntil::Confirmed => drop(reply.send(Ok(index))),
        }
    }

    pub(super) fn on_read_refused(&mut self, read: ReadId, reason: Refusal) {
        let Some(PendingRead { reply, .. }) = self.reads.remove(&read) else { return };
        let _ = reply.send(Err(RequestError::Refused(reason)));
    }

    /// A group is out of service: its reads get no answer from the core any more.
    pub(super) fn refuse_reads(&mut self, group: GroupId, fault: &GroupFault) {
        for (_, read) in self.reads.extract_if(.., |_, read| read.group == group) {
            // One who no longer waits does not want the answer.
            let _ = read.reply.send(Err(RequestError::Faulted(fault.clone())));
        }
    }

    /// Messages from a peer.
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
