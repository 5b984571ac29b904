//! A replicated state machine for any runtime: the place to start embedding.
//!
//! You supply a [`StateMachine`], move packets, run disk tasks and pass the time. A [`Member`] does the rest: recovery, log
//! repair, snapshots, compaction, membership changes and linearizable reads. [`Host`] does the same for many groups. Neither
//! has a thread, a socket or a clock, and the simulator runs this code under all its faults.
//!
//! Three members in one process:
//!
//! ```
#![doc = include_str!("../../examples/counter.rs")]
//! ```
//!
//! `docs/embedding.md` in the repository is the guide: real files and threads, outcomes, members, failures and formats.

mod action;
mod config;
#[doc(hidden)]
pub mod engine;
mod envelope;
mod error;
mod machine;
mod member;
mod scheduler;
mod storage;

pub use action::{Action, Event, Response};
#[doc(no_inline)]
pub use bytes::Bytes;
pub use config::{ClusterId, Config, GroupConfig, Start};
pub use envelope::PACKET_BYTES_MAX;
pub use error::{PacketError, ReplicaError, RequestError, StartError};
pub use machine::{ApplyError, Snapshot, SnapshotError, StateMachine};
pub use member::Member;
pub use scheduler::Host;
#[cfg(feature = "disk")]
pub use storage::SharedStorage;
pub use storage::{
    Completion, Disks, LogStore, LogTask, SnapshotReader, SnapshotStore, SnapshotTask, SnapshotWriter,
    Storage, Task, restore_from_slice, snapshot_to_vec,
};

#[doc(no_inline)]
pub use crate::raft::{ConfigurationChange, Index, Position, ReplicaId};
