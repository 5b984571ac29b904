//! Raft replication of a state machine on any runtime (sans-IO), and the recovery and ordering rules that the database shares. This
//! crate must not own a thread, a socket or a clock, nor depend on the graph database.
//!
//! You supply a [`StateMachine`], move packets, run disk tasks and pass the time. A [`Member`] does the rest: recovery, log
//! repair, snapshots, compaction, membership changes and linearizable reads. [`Host`] does the same for many groups. Neither
//! has a thread, a socket or a clock, and the simulator runs this code under all its faults.
//!
//! `docs/engine/host.md` in the repository is the guide: real files and threads, outcomes, members, failures and formats.
#![cfg_attr(not(feature = "std"), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;
#[macro_use]
extern crate kotoba_base;
#[cfg(all(test, not(feature = "std")))]
extern crate std;

mod action;
mod apply_task;
mod config;
#[doc(hidden)]
pub mod engine;
mod envelope;
mod error;
#[doc(hidden)]
pub mod export;
#[doc(hidden)]
pub mod lag;
mod machine;
mod member;
mod monitor;
mod pacing;
#[doc(hidden)]
pub mod replicas;
mod scheduler;
mod split;
mod storage;
mod survivor;

pub use action::{Action, Event, Response};
pub use apply_task::{ApplyCompletion, ApplyTask};
#[doc(no_inline)]
pub use bytes::Bytes;
pub use config::{ApplyMode, ClusterId, Config, GroupConfig, Start};
pub use envelope::PACKET_BYTES_MAX;
pub use error::{PacketError, ReplicaError, RequestError, StartError};
#[doc(no_inline)]
pub use kotoba_consensus::raft::{
    ConfigurationChange, GroupId, Index, PeerId, Position, ReadMode, ReplicaId,
};
#[doc(no_inline)]
pub use kotoba_storage::disk::DiskError;
pub use machine::{ApplyError, Snapshot, SnapshotError, StateMachine};
pub use member::Member;
pub use monitor::{FollowerMetrics, GroupMetrics};
pub use scheduler::Host;
#[cfg(feature = "disk")]
pub use storage::SharedStorage;
pub use storage::{
    BackendLogStore, BackendStorage, Completion, Disks, LogBackend, LogChange, LogKey, LogStore, LogTask,
    MemLogBackend, SnapshotReader, SnapshotStore, SnapshotTask, SnapshotWriter, Storage, Task,
    check_log_backend, restore_from_slice, snapshot_to_vec,
};
pub use survivor::Survivor;
