//! Threads, tasks, clocks, randomness and files, real or simulated. This crate must know nothing of consensus or graphs.
//!
//! With `net`, `node/probe` and `node/driver/watcher`, this is what differs between a node in production and the same node under a
//! deterministic simulator (`--cfg madsim`, with tokio's tasks and timers replaced by the
//! simulator's as a dependency). Both sides have the same modules with the same items:
//!
//! | module | in production | simulated |
//! |---|---|---|
//! | `clock` | the system's monotonic clock | a clock of the node's own: drift, jumps |
//! | `fs` | `std::fs` | a disk that loses what was not flushed, tears, fails, fills, stalls |
//! | `process` | its open files and memory | not known |
//! | `random` | the system's randomness | the run's seed |
//! | `scheduler` | long computations move to threads of their own | they run inline |
//! | `tasks` | tokio's | what the simulator's tokio lacks |
//! | `thread` | threads of the system | tasks that do the same jobs, with pauses before each |
// The simulator's `tokio::time::Instant` is the standard library's by another name, and no real time.
#![cfg_attr(madsim, allow(clippy::disallowed_methods))]
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

#[cfg(not(madsim))]
mod production;
#[cfg(not(madsim))]
pub use self::production::fs;
#[cfg(all(not(madsim), feature = "node"))]
pub use self::production::{clock, process, random, scheduler, tasks, thread};

#[cfg(madsim)]
#[expect(
    clippy::new_without_default,
    clippy::len_without_is_empty,
    reason = "it mirrors the production side"
)]
mod simulated;
#[cfg(madsim)]
pub use self::simulated::host::{Acceptor, Access, Connection, Disk, FileId, Host, Kind, Waiting, install};
#[cfg(madsim)]
pub use self::simulated::{clock, fs, host::host, process, random, scheduler, tasks, thread};

#[cfg(feature = "node")]
mod backoff;
#[cfg(feature = "node")]
mod interrupt;
#[cfg(feature = "node")]
mod locking;
#[cfg(feature = "node")]
mod spawn;
#[cfg(feature = "node")]
mod timer;
#[cfg(feature = "node")]
pub use self::{
    backoff::{Backoff, jittered},
    interrupt::{Interrupt, Step},
    locking::{MutexExt, RwLockExt},
    spawn::spawn,
    timer::{left, sleep_until},
};
