//! What the engine holds of one group besides its replica.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

use kotoba_consensus::{
    multiraft::GroupMessage,
    raft::{PeerId, Position, ReplicaId},
};
use kotoba_storage::wal::Entry;

use super::{
    apply::ApplyQueue,
    checkpoint::Snapshots,
    install::{Incoming, Install},
    membership::Changes,
    requests::Requests,
};
use crate::StateMachine;

/// The state machine, requests and snapshots of one replica.
#[derive(Clone, Debug)]
pub struct Group<M: StateMachine, T> {
    /// `None` for a witness, and while a task restores it.
    pub(super) machine: Option<M>,
    pub(super) witness: bool,
    /// Its log is beyond repair and takes no writes.
    pub(super) damaged: bool,
    /// No pending request can succeed any more.
    pub(super) failed: bool,
    /// Its replica was taken out of the core.
    pub(super) stopped: bool,
    pub(super) applied: Position,
    pub(super) queue: ApplyQueue,
    pub(super) requests: Requests<M::Query, T>,
    pub(super) changes: Changes<T>,
    pub(super) snapshots: Snapshots,
    pub(super) incoming: Option<Box<Incoming>>,
    pub(super) install: Option<Install>,
    /// Messages that wait for the disk. The payload of each queue's first one is being read.
    pub(super) outboxes: BTreeMap<PeerId, VecDeque<Box<GroupMessage>>>,
    /// The replicas heard of, oldest first, if routes follow from their ids.
    pub(super) learned_routes: Option<Vec<ReplicaId>>,
}

impl<M: StateMachine, T> Group<M, T> {
    pub(super) fn new(machine: Option<M>, applied: Position, snapshots: Snapshots) -> Self {
        Self {
            witness: machine.is_none(),
            machine,
            damaged: false,
            failed: false,
            stopped: false,
            applied,
            queue: ApplyQueue::after(applied.index),
            requests: Requests::default(),
            changes: Changes::default(),
            snapshots,
            incoming: None,
            install: None,
            outboxes: BTreeMap::new(),
            learned_routes: None,
        }
    }

    /// The state machine.
    pub fn machine(&self) -> Option<&M> {
        self.machine.as_ref()
    }

    /// The last applied entry.
    pub fn applied(&self) -> Position {
        self.applied
    }

    /// Committed entries that are loaded and not applied yet.
    pub fn unapplied(&self) -> &VecDeque<Entry> {
        &self.queue.entries
    }

    /// Whether the log is beyond repair.
    pub fn is_damaged(&self) -> bool {
        self.damaged
    }

    /// Whether the log begins at a snapshot that the state machine does not hold yet.
    pub fn is_installing(&self) -> bool {
        self.install.is_some()
    }
}
