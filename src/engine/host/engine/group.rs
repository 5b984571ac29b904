//! The engine's per-group state outside the Raft core.

use alloc::{boxed::Box, vec::Vec};

use kotoba_consensus::raft::{Position, ReplicaId};

use super::{
    apply::Applying, checkpoint::Snapshots, membership::Changes, requests::Requests,
    snapshot_transfer::Received,
};
use crate::{StateMachine, pacing::BatchSize};

/// The state machine, requests and snapshots of one replica.
#[derive(Clone, Debug)]
pub struct Group<M: StateMachine, T> {
    /// `None` for a witness, and while a task owns the state machine.
    pub(super) machine: Option<M>,
    pub(super) witness: bool,
    /// No pending request can succeed any more.
    pub(super) failed: bool,
    /// The replica was removed from the core.
    pub(super) stopped: bool,
    pub(super) applied: Position,
    pub(super) applying: Option<Applying>,
    pub(super) batch_size: BatchSize,
    pub(super) requests: Requests<M::Query, T>,
    pub(super) changes: Changes<T>,
    pub(super) snapshots: Snapshots,
    pub(super) received: Option<Box<Received>>,
    /// The known replicas, oldest first, if routes are derived from replica ids.
    pub(super) learned_routes: Option<Vec<ReplicaId>>,
}

impl<M: StateMachine, T> Group<M, T> {
    pub(super) fn new(machine: Option<M>, applied: Position, snapshots: Snapshots) -> Self {
        Self {
            witness: machine.is_none(),
            machine,
            failed: false,
            stopped: false,
            applied,
            applying: None,
            batch_size: BatchSize::default(),
            requests: Requests::default(),
            changes: Changes::default(),
            snapshots,
            received: None,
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
}
