//! Snapshots: sending a replica the state instead of the log (Raft paper, section 7).
//!
//! The core decides who needs one, orders the chunks and installs the result; it never sees a
//! byte. The embedder builds the snapshot from its state machine, holds it under a
//! [`SnapshotId`], reads chunks from it and stores chunks that arrive.

use alloc::boxed::Box;

use super::{
    configuration::Configuration,
    contract::BuiltSnapshot,
    types::{Position, SnapshotId},
};

/// What stands for the log up to a position.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct SnapshotMeta {
    /// The last entry whose effect the snapshot holds.
    pub position: Position,
    /// The members in force at that entry.
    pub configuration: Configuration,
}

/// A snapshot that can be sent.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotDescriptor {
    /// The sender's name for it.
    pub id: SnapshotId,
    /// What it stands for.
    pub meta: SnapshotMeta,
    /// Its length in bytes; never zero.
    pub bytes: u64,
}

/// What the embedder built, or builds, and what arrives.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Snapshots {
    pub(super) building: bool,
    pub(super) latest: Option<BuiltSnapshot>,
    /// It outlives the leader that sends it: whoever leads next goes on where that one stopped.
    pub(super) incoming: Option<Box<Incoming>>,
}

/// A snapshot that is arriving.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Incoming {
    pub(super) snapshot: SnapshotDescriptor,
    /// Every byte before this one was handed over to be stored.
    pub(super) next_offset: u64,
    /// Every byte before this one is stored.
    pub(super) stored: u64,
}
