//! Deterministic simulation testing: runs a cluster under injected faults and checks its invariants. A seed always gives the same run.
//!
//! [`service()`] tests your own service from a `#[test]`, and needs no features. The default feature `database` adds the graph database,
//! the white-box checks of Raft and the command line, with which `main` builds a program for your own state machine.

#![forbid(unsafe_code)]
// The madsim build leaves out the code that starts runs of the fast engine, which is slow to compile.
#![cfg_attr(any(madsim, not(feature = "database")), allow(dead_code, reason = "the commands use it"))]

/// A violation of a check, unless the condition holds.
#[cfg(feature = "database")]
macro_rules! verdict {
    ($condition:expr, $check:ident, $($message:tt)*) => {
        bool::ok_or_else($condition, || $crate::check::Violation::new($crate::check::Check::$check, format!($($message)*)))
    };
}

/// Returns a violation of a check unless the condition holds.
#[cfg(feature = "database")]
macro_rules! ensure {
    ($($arguments:tt)*) => {
        verdict!($($arguments)*)?
    };
}

mod agenda;
mod cause;
pub mod check;
pub mod choice;
#[cfg(not(madsim))]
mod cluster;
pub mod difference;
pub mod history;
#[cfg_attr(not(feature = "database"), allow(unreachable_pub, reason = "the runner exports it"))]
mod outcome;
mod probe;
mod refinement;
#[cfg(not(madsim))]
mod service;
pub mod shrink;
pub mod situations;
mod stream_hash;
pub mod trace;

#[cfg(feature = "database")]
pub mod atlas;
#[cfg(all(feature = "database", not(madsim)))]
pub mod cli;
#[cfg(all(feature = "database", not(madsim)))]
mod databases;
#[cfg(feature = "database")]
pub mod faults;
#[cfg(all(feature = "database", not(madsim)))]
pub mod fuzzed;
#[cfg(all(feature = "database", not(madsim)))]
mod hosts;
#[cfg(all(feature = "database", not(madsim)))]
mod log;
#[cfg(feature = "database")]
pub mod machine;
#[cfg(feature = "database")]
pub mod madsim;
#[cfg(feature = "database")]
pub mod profile;
#[cfg(feature = "database")]
pub mod report;
#[cfg(feature = "database")]
pub mod runner;
#[cfg(feature = "database")]
mod serial;
#[cfg(all(feature = "database", not(madsim)))]
mod services;
#[cfg(feature = "database")]
mod transactions;
#[cfg(feature = "database")]
pub mod workload;
#[cfg(feature = "database")]
pub mod world;

#[cfg(not(madsim))]
pub use self::service::{Actor, Disk, Simulated, Test, service, service_with};

/// The whole program for one state machine: `run`, `replay`, `shrink`, `report` and `verify` on its command line.
///
/// ```no_run
/// # use kotoba_sim::machine::Registers as MyMachine;
/// fn main() -> std::process::ExitCode {
///     kotoba_sim::main::<MyMachine>()
/// }
/// ```
///
/// For a machine with its own sessions, entry format and snapshots, use [`cli::main_of`].
#[cfg(all(feature = "database", not(madsim)))]
pub fn main<M: machine::Machine + 'static>() -> std::process::ExitCode {
    cli::main_of::<machine::ExactlyOnce<M>>()
}

/// The same program for a workload's state machine in a [`Service`](kotoba_db_cluster::service::Service), with the sessions,
/// forwarding and background applying that `Server` runs.
#[cfg(all(feature = "database", not(madsim)))]
pub fn service_main<W: machine::Workload<Machine: kotoba_db_cluster::service::ServiceMachine> + 'static>()
-> std::process::ExitCode {
    cli::service_main::<W>()
}
