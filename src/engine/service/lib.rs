//! A replicated service: any member accepts any request, and each command is applied once. It must not depend on the graph database.
//!
//! [`Service`] adds forwarding, retries, client sessions and members' addresses to a [`Host`](kotoba_host::Host), without I/O.
//! With the feature `server`, `Server` runs it on tokio and tonic. `docs/engine/embedding.md` in the repository is the guide.
#![cfg_attr(not(feature = "std"), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;
#[macro_use]
extern crate kotoba_base;

mod addresses;
mod admission;
pub mod application;
#[cfg(feature = "std")]
mod client;
mod context;
mod error;
mod executor;
mod export;
mod files;
mod gateway;
mod group;
mod machine;
mod member;
mod protocol;
mod requests;
mod round;
mod serialized;
#[cfg(feature = "server")]
mod server;
mod settings;
mod state;
mod wire;

pub use application::{Raw, ServiceMachine};
#[cfg(feature = "std")]
pub use client::{BoxFuture, CallError, Client, Network, Subscription};
pub use context::{Commit, Context, TimerId};
pub use error::ServiceError;
pub use export::{Export, import};
#[doc(no_inline)]
pub use kotoba_host::{
    ApplyError, ApplyMode, Bytes, DiskError, Disks, Event, GroupId, GroupMetrics, Index, LogBackend,
    LogChange, LogKey, PeerId, Position, ReplicaId, Response, Snapshot, SnapshotError, SnapshotReader,
    SnapshotWriter, Start, StateMachine, Survivor, check_log_backend,
};
pub use machine::Deduplicated;
pub use member::{Change, Output, Service};
pub use protocol::ReadConsistency;
pub use serialized::{Serialized, deserialize};
#[cfg(feature = "server")]
pub use server::{ClientService, Leader, Security, Server, ServerConfig, ServerError, ServerEvent};
pub use settings::Settings;
