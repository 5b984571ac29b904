//! The recovery and ordering rules between the consensus core, the log and the state machines.
//!
//! A [`ReplicaSet`] is independent of any state machine, snapshot format or wire format. It turns the core's outputs into
//! [`Directive`]s, and its owner reports when each is done. Every order of completions is safe. This module is public because both the
//! embedders' [engine](crate::engine) and the database's driver own one; its interface is not stable.
//!
//! When a method returns an input, the owner passes that to [`ReplicaSet::handle`] next, and then every output to
//! [`ReplicaSet::process`].

mod apply;
mod install;
mod lifecycle;
mod outbox;
mod waiters;
mod writes;

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use bytes::Bytes;
use kotoba_consensus::{
    multiraft::{GroupMessage, Node, NodeInput, NodeOutput, Pulse, Routes},
    raft::{
        Body, GroupId, GroupMap, Input, Message, Now, Output, PayloadId, PeerId, Position, Proposal,
        ReplicaId, SnapshotChunk, WriteFault, WriteToken,
    },
};
use kotoba_storage::wal::{Entry, EntryKind, LogIndex, Payload, ReadError, ReadPlan};

pub(crate) use self::lifecycle::lost_records;
pub use self::{
    install::{ChunkBatch, TransferId},
    lifecycle::{StoredReplica, configurations, finish_removals, needs_snapshot, removal, was_never_logged},
    waiters::{AppliedWaiters, ProposalQueue},
    writes::Retention,
};
use crate::ReplicaError;

/// The core's id for the payload of the current input. One id is enough, because one input is handled at a time.
pub const STAGED: PayloadId = PayloadId(0);

/// An instruction from a [`ReplicaSet`] to its owner.
#[derive(Clone, Debug)]
pub enum Directive {
    /// Send a message.
    Send(PeerId, GroupMessage, Payload),
    /// Send heartbeats.
    Pulse(PeerId, Pulse),
    /// Give the core this input.
    Input(GroupId, Input),
    /// Report a write to the core and, if it installed a snapshot, then report that position as applied.
    Persisted(GroupId, WriteToken, Result<(), WriteFault>, Option<Position>),
    /// Call [`ReplicaSet::take_entries`], apply them, and call [`ReplicaSet::applied`].
    Apply(GroupId),
    /// Read entries from the log, and call [`ReplicaSet::entries_read`].
    ReadEntries(Box<ReadPlan>, ReadPurpose),
    /// Read a chunk for this replica, and call [`ReplicaSet::payload_read`].
    ReadChunk(GroupId, PeerId, ReplicaId, Box<SnapshotChunk>),
    /// Store chunks, and call [`ReplicaSet::chunks_stored`]. After the last one, first verify the file and make it durable.
    StoreChunks(GroupId, ChunkBatch),
    /// Call [`ReplicaSet::report_chunks`].
    ReportChunks(GroupId, Position, u64),
    /// Restore the state machine from the received snapshot, and call [`ReplicaSet::restored`].
    Restore(GroupId, Position),
    /// A follower needs an unreadable entry: compact the log without retention, so that it gets a snapshot. Repeated on each failed read.
    Compact(GroupId, Box<ReadError>),
    /// The log now begins at this position.
    Purged(GroupId, Position),
    /// A new replica's initial state is durable: call [`ReplicaSet::begin`].
    Created(GroupId),
    /// Once no task of this group is outstanding, delete its state and snapshots, and call [`ReplicaSet::deleted`].
    Delete(GroupId),
    /// The replica was stopped, or cannot be created or removed.
    Failed(GroupId, ReplicaError),
}

/// Why entries are read.
#[derive(Clone, Copy, Debug)]
pub enum ReadPurpose {
    /// To apply them to the state machine.
    Apply,
    /// To send them in the first queued message to this peer.
    Send(PeerId),
}

/// Why a message was dropped before it reached the core.
#[derive(Clone, Copy, Debug)]
pub enum Rejection {
    /// The sending replica is routed to another peer.
    WrongSender,
    /// An entry's checksum differs from that of the damaged entry that it would replace.
    WrongRepair,
}

/// All replicas of one peer, with their log.
#[derive(Clone, Debug)]
pub struct ReplicaSet {
    node: Node,
    log: LogIndex,
    /// The running replicas.
    running: GroupMap<Running>,
    /// Groups whose replica is being deleted.
    removing: BTreeSet<GroupId>,
    writes: writes::Writes,
    staged: Payload,
    transfers_begun: u64,
    apply_window_bytes: u64,
    directives: VecDeque<Directive>,
}

#[derive(Clone, Debug)]
struct Running {
    witness: bool,
    /// The log is beyond repair and accepts no writes.
    damaged: bool,
    queue: apply::ApplyQueue,
    incoming: Option<Box<install::Incoming>>,
    install: Option<install::Install>,
    /// Per-peer queues of messages that wait for a disk read. The payload of each queue's first message is being read.
    outboxes: BTreeMap<PeerId, VecDeque<GroupMessage>>,
}

impl ReplicaSet {
    /// A set without replicas. Each will load about `apply_window_bytes` of entries ahead of its state machine.
    pub fn new(log: LogIndex, apply_window_bytes: u64) -> Self {
        Self {
            node: Node::new(),
            log,
            running: GroupMap::default(),
            removing: BTreeSet::new(),
            writes: writes::Writes::default(),
            staged: Payload::None,
            transfers_begun: 0,
            apply_window_bytes,
            directives: VecDeque::new(),
        }
    }

    /// The consensus core.
    #[inline]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The log, including writes that are not durable yet.
    #[inline]
    pub fn log(&self) -> &LogIndex {
        &self.log
    }

    /// See [`Node::set_routes`].
    pub fn set_routes(&mut self, id: GroupId, routes: Routes) {
        self.node.set_routes(id, routes);
    }

    /// See [`Node::set_election_delay`].
    pub fn set_election_delay(&mut self, election_delay: Duration) {
        self.node.set_election_delay(election_delay);
    }

    /// See [`Node::set_floor`].
    pub fn set_floor(&mut self, now: Now, id: GroupId, floor: Position) {
        self.node.set_floor(now, id, floor);
    }

    /// See [`Node::excuse_lateness`].
    #[inline]
    pub fn excuse_lateness(&mut self, now: Now) -> bool {
        self.node.excuse_lateness(now)
    }

    /// The input that proposes these commands.
    pub fn propose(&mut self, commands: Vec<Bytes>) -> Input {
        let count = u32::try_from(commands.len()).unwrap_or(u32::MAX);
        let bytes = commands.iter().map(|command| command.len() as u64).sum();
        self.staged =
            Payload::Entries(commands.into_iter().map(|command| (EntryKind::Normal, command)).collect());
        Input::Propose(Proposal { count, bytes, payload: STAGED })
    }

    /// The input for a message. `from` is the sending peer, if the transport knows it.
    ///
    /// # Errors
    /// If the message must be dropped.
    pub fn receive(
        &mut self,
        from: Option<PeerId>,
        id: GroupId,
        message: Message,
        payload: Payload,
    ) -> Result<Input, Rejection> {
        if from.is_some_and(|peer| !self.node.may_send_as(peer, id, message.from)) {
            return Err(Rejection::WrongSender);
        }
        if let (Body::Append(append), Payload::Entries(entries)) = (&message.body, &payload)
            && !self.log.fits(id, &append.entries, entries.iter().map(|(_, command)| command))
        {
            return Err(Rejection::WrongRepair);
        }
        let name = (!matches!(payload, Payload::None)).then_some(STAGED);
        self.staged = payload;
        Ok(Input::Message { message, payload: name })
    }

    /// Gives the core an input.
    #[inline]
    pub fn handle(&mut self, now: Now, input: NodeInput) {
        self.node.handle(now, input);
    }

    /// The core's next output.
    #[inline]
    pub fn next_output(&mut self) -> Option<NodeOutput> {
        self.node.poll_output()
    }

    /// Acts on an output of the core. Returns outputs about requests, roles, commits and snapshots to build, which the owner handles.
    #[inline]
    pub fn process(&mut self, output: NodeOutput) -> Option<(GroupId, Output)> {
        match output {
            NodeOutput::Send { peer, message } => self.send(peer, message),
            NodeOutput::Pulse { peer, pulse } => self.directives.push_back(Directive::Pulse(peer, pulse)),
            NodeOutput::Group { group, output: Output::Write(plan) } => self.write(group, plan),
            NodeOutput::Group { group, output: Output::Purge(meta) } => self.purge(group, *meta),
            NodeOutput::Group { group, output: Output::StoreChunk { chunk, .. } } => {
                self.store_chunk(group, &chunk);
            }
            NodeOutput::Group { group, output } => return Some((group, output)),
        }
        None
    }

    /// Pops the oldest pending directive.
    #[inline]
    pub fn next_directive(&mut self) -> Option<Directive> {
        self.directives.pop_front()
    }

    /// Handles the result of a [`Directive::ReadEntries`].
    pub fn entries_read(
        &mut self,
        id: GroupId,
        purpose: ReadPurpose,
        entries: Result<Vec<Entry>, ReadError>,
    ) {
        match purpose {
            ReadPurpose::Apply => self.fetched(id, entries),
            ReadPurpose::Send(peer) => {
                if let Err(error @ (ReadError::Damaged { .. } | ReadError::Disk(_))) = &entries
                    && !mutant!(UnreadableEntryKept)
                {
                    self.directives.push_back(Directive::Compact(id, Box::new(error.clone())));
                }
                self.payload_read(id, peer, entries.ok().map(outbox::payload_of));
            }
        }
    }
}
