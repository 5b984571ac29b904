//! Snapshots, which bring a follower up to date when the entries it needs are compacted (Raft paper, section 7).
//!
//! The core decides who needs a snapshot, sequences the chunks and installs the result, but never sees the bytes. The embedder
//! builds the snapshot from its state machine, holds it under a [`SnapshotId`], reads outgoing chunks and stores incoming ones.

use alloc::boxed::Box;

use super::{
    configuration::Configuration,
    contract::BuiltSnapshot,
    types::{Position, SnapshotId},
};

/// The metadata that replaces a compacted log prefix.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct SnapshotMeta {
    /// The last entry that the snapshot includes (`lastIncludedIndex`, `lastIncludedTerm`).
    pub position: Position,
    /// The configuration in force at that entry.
    pub configuration: Configuration,
}

/// A snapshot that can be sent.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotDescriptor {
    /// The sender's id for the snapshot.
    pub id: SnapshotId,
    /// Its position and configuration.
    pub meta: SnapshotMeta,
    /// Its length in bytes; never zero.
    pub bytes: u64,
}

/// A replica's own snapshot, and the one that it is receiving.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Snapshots {
    pub(super) building: bool,
    pub(super) latest: Option<BuiltSnapshot>,
    /// Kept across leader changes, so that the next leader can resume the transfer.
    pub(super) incoming: Option<Box<Incoming>>,
}

/// A partly received snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Incoming {
    pub(super) snapshot: SnapshotDescriptor,
    /// Every byte before this one was passed to the embedder.
    pub(super) next_offset: u64,
    /// Every byte before this one is stored.
    pub(super) stored: u64,
}
