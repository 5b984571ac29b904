//! etcd's v3 API for keys, transactions, watches and leases, on `kotoba_db_cluster::service`.
//!
//! Begin with `machine.rs`, the replicated state machine, and `grpc.rs`, which serves it. The machine is deterministic, and has
//! these layers: `kv` and `lease` on `mvcc` on `store`.

mod error;
mod grpc;
mod kv;
mod lease;
mod machine;
mod mvcc;
pub mod proto;
mod store;
mod watch;

pub use error::Error;
pub use grpc::Member;
pub use machine::{Etcd, Query};
