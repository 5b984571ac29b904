//! Carrying out what the core wants.

use kotoba_consensus::{
    multiraft::{GroupMessage, NodeOutput},
    placement::PartitionId,
    raft::{
        AppendPlan, Body, BusyReason, EntrySource, GroupId, Index, Input, Output, PeerId, Refusal, RoleKind,
        RoleReport, SnapshotMeta, WriteFault, WritePlan,
    },
};
use kotoba_rpc::{
    error::ErrorCode,
    types::ClusterEvent,
    wire::{self, WireEntry, wire_entries},
};
use kotoba_storage::wal::{Entry, EntryKind, GatherError, GroupWrite, WalRequest, WriteError, WriteReceipt};

use super::{Driver, Event, Submitted, Then, payloads::Payload};
use crate::{
    driver::watcher,
    handle::status::GroupFault,
    state::{
        applier::{Job, ViewReceiver},
        snapshots::{BuildJob, SnapshotEvent, SnapshotJob, received_name},
    },
};

impl<V: Send + 'static> Driver<V> {
    pub(super) fn carry_out(&mut self, output: NodeOutput) {
        match output {
            NodeOutput::Group { group, output } => self.carry_out_for(group, output),
            NodeOutput::Send { peer, message } => self.send(peer, message),
            NodeOutput::Pulse { peer, pulse } => {
                let messages: Vec<GroupMessage> = pulse
                    .messages
                    .into_iter()
                    .filter_map(|GroupMessage { group, message }| {
                        let message = self.unary.intercept(group, message)?;
                        Some(GroupMessage { group, message })
                    })
                    .collect();
                let (beats, replies) = wire::beats_to_wire(&messages);
                self.peers.send_pulse(peer, pulse.boot, beats, replies);
            }
        }
    }

    fn carry_out_for(&mut self, group: GroupId, output: Output) {
        match output {
            Output::Write(plan) => self.write(group, plan),
            Output::Send(_) => unreachable!("multiraft routes messages to peers"),
            Output::Commit(index) => self.on_commit(group, index),
            Output::Proposed { payload, first, last } => self.on_proposed(group, payload, first, last),
            Output::ProposalRefused { payload, reason } => self.on_proposal_refused(group, payload, reason),
            Output::ReadReady { read, index } => self.on_read_ready(read, index),
            // Asked again, it is confirmed like any other: a node's clock has no bounds of wall time.
            Output::ReadInherited { read, .. } => {
                self.on_read_refused(read, Refusal::Busy(BusyReason::ReadsWaiting));
            }
            Output::ReadRefused { read, reason } => self.on_read_refused(read, reason),
            Output::TransferRefused(reason) => self.on_transfer_refused(reason),
            Output::TransferEnded(outcome) => self.on_transfer_ended(group, outcome),
            Output::RoleChanged(report) => self.on_role(group, report),
            Output::Members(members) => kotoba_runtime::debug!(%group, ?members, "members changed"),
            Output::Purge(meta) => self.purge(group, *meta),
            Output::BuildSnapshot { .. } => self.build_snapshot(group),
            Output::StoreChunk { chunk, payload } => {
                if let Some(Payload::Chunk(bytes)) = self.payloads.take(payload) {
                    self.shared.metrics.snapshots.bytes_received.inc_by(bytes.len() as u64);
                    self.snapshots.send(SnapshotJob::Store { group, chunk, bytes });
                }
            }
            Output::Faulted(fault) => self.on_fault(group, fault),
        }
    }

    /// Adds a plan to this turn's submission.
    fn write(&mut self, group: GroupId, plan: WritePlan) {
        let WritePlan { token, hard_state, install, truncate_from, append } = plan;
        self.shared.advance_append_epoch();
        let install = install.map(|meta| *meta);
        let entries = append.map(|append| self.entries_of(append)).unwrap_or_default();
        let write = GroupWrite {
            hard_state: hard_state.map(|state| *state),
            install: install.clone(),
            truncate_from,
            entries,
            ..GroupWrite::of(group)
        };
        // Bytes that are not yet durable can be read: they may already leave for the peers.
        self.log.submitted(&write);
        watcher::wrote(&write, &self.log);
        self.writes.push(write);
        // A witness has no state to install: its log begins anew, and that is all.
        let then = match install.filter(|_| !self.shared.peer.is_witness_of(group)) {
            Some(meta) => {
                self.supersede(group);
                Then::Install(token, meta)
            }
            None => Then::Report(token),
        };
        self.submitting.push(Submitted { group, then });
    }

    fn entries_of(&mut self, append: AppendPlan) -> Vec<Entry> {
        let AppendPlan { range, source } = append;
        let term_of =
            |index| range.runs.term_at(index).expect("a range names the term of each of its entries");
        let entry = |index: u64, kind, payload| {
            let index = Index(index);
            Entry { index, term: term_of(index), kind, payload }
        };
        match source {
            EntrySource::Empty => vec![entry(range.first.0, EntryKind::Empty, bytes::Bytes::new())],
            EntrySource::Configuration(configuration) => {
                vec![entry(range.first.0, EntryKind::Configuration, configuration.encode().into())]
            }
            EntrySource::Payload(id) => match self.payloads.take(id) {
                Some(Payload::Proposal(entries)) => (range.first.0..)
                    .zip(entries)
                    .map(|(index, payload)| entry(index, EntryKind::Normal, payload))
                    .collect(),
                Some(Payload::Entries { first, entries }) => (first.0..)
                    .zip(entries)
                    .skip_while(|(index, _)| *index < range.first.0)
                    .map(|(index, WireEntry { kind, payload })| entry(index, kind, payload))
                    .collect(),
                Some(Payload::Chunk(_)) | None => unreachable!("the core names the payload it was given"),
            },
        }
    }

    /// Hands this turn's writes to the log writer, as one.
    pub(super) fn submit_writes(&mut self) {
        if !self.writes.is_empty() {
            self.submit();
        }
    }

    /// The same, also without writes.
    pub(super) fn submit(&mut self) {
        self.next_submission += 1;
        let tag = self.next_submission;
        // The next turn gathers in the same memory.
        let (writes, submitted) = (self.writes.split_off(0), self.submitting.split_off(0));
        self.submitted.insert(tag, submitted);
        self.shared.flushes.begin();
        watcher::submitted(tag);
        if self.wal.submit(WalRequest { tag, writes }).is_err() {
            self.on_written(&[tag], &Err(WriteError::Fault(WriteFault::WriteFailed)));
            self.submit_writes();
        }
    }

    /// A submission is durable, or failed.
    pub(super) fn on_written(&mut self, tags: &[u64], result: &Result<WriteReceipt, WriteError>) {
        watcher::completed(tags, result);
        if let Ok(receipt) = result {
            self.log.written(receipt);
        }
        let result = result.as_ref().map(|_| ()).map_err(WriteError::as_fault);
        let submitted: Vec<_> = tags.iter().filter_map(|tag| self.submitted.remove(tag)).collect();
        self.shared.flushes.finish();
        if !self.submitted.is_empty() {
            self.shared.flushes.begin();
        }
        for Submitted { group, then } in submitted.into_iter().flatten() {
            match (then, result) {
                // Durable in the log; the write is complete when the state is installed too.
                (Then::Install(token, meta), Ok(())) => {
                    let file = self.settings.snapshots_dir.join(received_name(group, meta.position));
                    self.applier.send(Job::Install { group, token, meta, file });
                }
                (Then::Report(token) | Then::Install(token, _), result) => {
                    self.step_group(group, Input::Persisted { token, result });
                }
                (Then::ForgetState, Ok(())) => self.forget_state(group),
                // The log takes nothing more: what is left is forgotten at the next start.
                (Then::ForgetState, Err(_)) => {}
            }
        }
    }

    fn send(&mut self, peer: PeerId, message: GroupMessage) {
        let GroupMessage { group, message } = message;
        let Some(message) = self.unary.intercept(group, message) else { return };
        if watcher::loses(&message.body, self.settings.failure_rate) {
            return;
        }
        match &message.body {
            Body::Append(append) if !append.entries.is_empty() => {
                let (first, to) = (append.entries.first, message.to);
                match self.log.gather(group, first, &append.entries.runs) {
                    Ok(entries) => {
                        let entries = wire_entries(entries);
                        self.peers.send(peer, wire::append_to_wire(group, &message, entries));
                    }
                    Err(GatherError::OnDisk(plan)) => {
                        self.snapshots.send(SnapshotJob::Gather { group, peer, message, plan });
                    }
                    Err(GatherError::Gone | GatherError::Damaged) => {
                        // A driver that is gone needs no answer.
                        let _ = self.event_sender.send(Event::GatherFailed { group, to, index: first });
                    }
                }
            }
            Body::Append(_) => self.peers.send(peer, wire::append_to_wire(group, &message, [].into_iter())),
            Body::SnapshotChunk(chunk) => {
                self.shared.metrics.snapshots.bytes_sent.inc_by(chunk.length);
                self.snapshots.send(SnapshotJob::Send { group, peer, message });
            }
            Body::VoteAsk(_)
            | Body::VoteReply(_)
            | Body::AppendReply(_)
            | Body::LogStart(_)
            | Body::SnapshotReply(_)
            | Body::Delegate(_)
            | Body::TimeoutNow(_)
            | Body::ReadAsk(_)
            | Body::ReadReply(_)
            | Body::Beat(_)
            | Body::BeatReply(_) => {
                if let Some(message) = wire::message_to_wire(group, &message) {
                    self.peers.send(peer, message);
                }
            }
        }
    }

    pub(super) fn on_role(&mut self, group: GroupId, report: RoleReport) {
        let leader = report.leader.and_then(|leader| self.node.peer_of(group, leader));
        let Some(state) = self.groups.get_mut(&group) else { return };
        let before = state.hint.leader();
        state.hint.set_role(report.role, report.term, leader);
        if report.role == RoleKind::Leader {
            self.dispatch(group);
            self.begin_to_lead(group, report.term);
        } else {
            state.leadership_lost();
        }
        if group == GroupId::META {
            self.moves.plan_again();
        }
        self.shared.changes.send_modify(|changes| *changes += 1);
        kotoba_runtime::debug!(%group, role = ?report.role, term = %report.term, ?leader, "role changed");
        if let Some(leader) = leader
            && before != Some(leader)
            && let Some(member) = self.meta.members.get(&leader)
        {
            let node = member.node.clone();
            let event = match PartitionId::of_group(group) {
                None => ClusterEvent::LeaderElected(node),
                Some(partition) => ClusterEvent::PartitionLeaderElected(partition, node),
            };
            self.shared.metrics.leader_changes.inc();
            // Nobody has to listen.
            let _ = self.shared.events.send(event);
        }
    }

    fn on_fault(&mut self, group: GroupId, fault: WriteFault) {
        self.shared.flushes.fail();
        let what = format!("the log's disk failed ({fault:?})");
        self.fail(group, &GroupFault::new(ErrorCode::DiskFailed, what));
    }

    fn purge(&mut self, group: GroupId, meta: SnapshotMeta) {
        let write = GroupWrite { purge: Some(meta), ..GroupWrite::of(group) };
        self.log.submitted(&write);
        watcher::wrote(&write, &self.log);
        self.writes.push(write);
    }

    fn build_snapshot(&mut self, group: GroupId) {
        let jobs = self.builder.sender();
        let to = ViewReceiver(Box::new(move |view| {
            // A builder that is gone builds nothing.
            let _ = jobs.send(BuildJob::Build { group, view });
        }));
        self.applier.send(Job::View { group, to });
    }

    /// The snapshot worker reports.
    #[expect(clippy::needless_pass_by_value, reason = "an event is handled once")]
    pub(super) fn on_snapshot_event(&mut self, event: SnapshotEvent) {
        match event {
            SnapshotEvent::Built { group, built } => {
                let snapshots = &self.shared.metrics.snapshots;
                if built.is_some() { &snapshots.built } else { &snapshots.failed }.inc();
                self.step_group(group, Input::SnapshotBuilt(built));
            }
            SnapshotEvent::Stored { group, position, next_offset } => {
                self.step_group(group, Input::ChunkStored { position, next_offset });
            }
            SnapshotEvent::Complete { group, position, bytes } => {
                self.builder.send(BuildJob::Check { group, position, bytes });
            }
            SnapshotEvent::Doubted { group, id } => self.builder.send(BuildJob::Inspect { group, id }),
            SnapshotEvent::Damaged { group, position } => {
                self.step_group(group, Input::SnapshotDamaged(position));
            }
            SnapshotEvent::Lost { group, to, index } => {
                self.step_group(group, Input::GatherFailed { to, index });
            }
            SnapshotEvent::Forgotten(group) => self.on_forgotten(group),
        }
    }
}
