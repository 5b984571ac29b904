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
mod error;
mod executor;
mod machine;
mod member;
mod requests;
mod serialized;
#[cfg(feature = "server")]
mod server;
mod sessions;
mod settings;
mod wire;

pub use error::ServiceError;
#[doc(no_inline)]
pub use kotoba_host::{
    ApplyError, ApplyMode, Bytes, Disks, Event, GroupId, GroupMetrics, Index, PeerId, Position, ReplicaId,
    Response, Snapshot, SnapshotError, SnapshotReader, SnapshotWriter, Start, StateMachine, Survivor,
};
pub use machine::{Deduplicated, ServiceMachine};
pub use member::{Change, Output, Service};
pub use serialized::{Serialized, deserialize};
#[cfg(feature = "server")]
pub use server::{Security, Server, ServerConfig, ServerError, ServerEvent};
pub use settings::Settings;
