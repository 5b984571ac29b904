//! Deterministic simulation testing: runs a cluster under injected faults and checks its invariants. A seed always gives the same run.
//!
//! [`main`] builds a program with all commands for your own state machine, in one line.

#![forbid(unsafe_code)]
// The madsim build leaves out the code that starts runs of the fast engine, which is slow to compile.
#![cfg_attr(madsim, allow(dead_code, reason = "the commands use it"))]

pub mod atlas;
pub mod check;
pub mod choice;
#[cfg(not(madsim))]
pub mod cli;
pub mod difference;
pub mod faults;
mod feedback;
#[cfg(not(madsim))]
pub mod fuzzed;
pub mod history;
#[cfg(not(madsim))]
mod hosts;
#[cfg(not(madsim))]
mod log;
pub mod machine;
pub mod madsim;
pub mod profile;
pub mod report;
pub mod runner;
#[cfg(any(test, madsim))]
mod serial;
#[cfg(not(madsim))]
mod services;
pub mod shrink;
mod sites;
pub mod situations;
mod stream_hash;
pub mod trace;
mod transactions;
pub mod workload;
pub mod world;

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
#[cfg(not(madsim))]
pub fn main<M: machine::Machine + 'static>() -> std::process::ExitCode {
    cli::main_of::<machine::ExactlyOnce<M>>()
}

/// The same program for a workload's state machine in a [`Service`](kotoba_db_cluster::service::Service), with the sessions,
/// forwarding and background applying that `Server` runs.
#[cfg(not(madsim))]
pub fn service_main<W: machine::Workload<Machine: kotoba_db_cluster::service::ServiceMachine> + 'static>()
-> std::process::ExitCode {
    cli::service_main::<W>()
}
