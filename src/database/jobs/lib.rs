//! Work of several steps that spans Raft groups, without I/O. It must have no clock, randomness, file, socket or thread: a node or the
//! simulator provides the [`Node`] and its [`Layout`]s.
//!
//! Every step is idempotent, so a job may stop anywhere, and several nodes may run it at once. `docs/internals/databases.md` and
//! `docs/internals/history.md` have the protocols.
//!
//! | module | role |
//! |---|---|
//! | `node` | the interface to a node |
//! | `waiting` | timeouts, and retries across a switch of layouts |
//! | `names` | resolves a database's name |
//! | `lifecycle` | creates, seals, drops and purges databases |
//! | `schedule` | when the meta group's leader resumes a job |
//! | `copy` | branches and repartitioning |
//! | `split` | decides on automatic repartitioning |
//! | `replacement` | `CREATE OR REPLACE DATABASE` |
//! | `retention` | collects expired history, and removes tombstones |
//! | `erasure` | `db.erase` |
#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

mod copy;
pub mod erasure;
mod lifecycle;
mod names;
mod node;
mod replacement;
pub mod retention;
mod schedule;
mod split;
mod waiting;

pub use self::{
    copy::Origin,
    names::is_visible,
    node::{CopyPhase, DirectoryEdit, Layout, Node, Pending, RegisterEdit, Settings, SteadyNodes},
    replacement::{StageRefusal, Successor},
    schedule::Schedule,
    split::{SplitPolicy, Splitter},
    waiting::PAUSE_MAX,
};

/// Runs jobs on a node.
#[derive(Clone, Copy)]
pub struct Jobs<'a> {
    node: &'a dyn Node,
}

impl<'a> Jobs<'a> {
    pub fn on(node: &'a dyn Node) -> Self {
        Self { node }
    }
}
