//! The engine that runs the whole program: driver loop, log writer, gRPC services and streams.
//!
//! Nodes and clients are the production code, including protobuf, HTTP/2 and TLS. `madsim` replaces tokio's tasks and timers, and `inside`
//! provides the clocks, disks and network under the `runtime` module. That needs `--cfg madsim` for every crate, so it is a separate
//! program (`kotoba-sim-madsim`) with its own target directory. [`launch`] builds it and starts one process for each seed, because a run's
//! leftover state would change the next.

#[cfg(madsim)]
pub mod inside;
/// The parts that need no simulator, which are tested in every build.
#[cfg(all(test, not(madsim)))]
#[path = "inside"]
#[allow(dead_code, reason = "the rest of it uses what is left")]
mod tested {
    mod file;
    mod registers;
}
pub mod launch;
pub mod outcome;
pub(crate) mod scenarios;
pub mod shrink;
