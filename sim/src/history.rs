//! Client histories: the invocations and responses that clients observed, with their times.

#[cfg(feature = "database")]
mod json_lines;

#[cfg(feature = "database")]
pub use json_lines::ReadError;

use std::time::Duration;

use kotoba_db_cluster::raft::{GroupId, Index};
use serde::Serialize;

/// Global simulated time in nanoseconds since the start of the run, independent of any host's clock.
pub type TrueTime = u64;

/// Converts a simulated duration to nanoseconds.
pub(crate) fn nanos(duration: Duration) -> TrueTime {
    TrueTime::try_from(duration.as_nanos()).expect("simulated times are short")
}

/// One operation of a client.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Operation<O, A> {
    /// The client. It has one operation in flight at a time, except in bursts.
    pub client: u32,
    /// The client's sequence number.
    pub serial: u64,
    /// The target group.
    pub group: GroupId,
    /// The operation.
    pub operation: O,
    /// The time of the invocation.
    pub invoked: TrueTime,
    /// How it ended, as far as the client knows.
    pub end: End<A>,
}

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub enum End<A> {
    /// The client was answered.
    Answered {
        /// The time of the response.
        at: TrueTime,
        /// The answer.
        answer: A,
        /// For a write, its log index as reported by the answering host; for a read, the index of the state that it read.
        index: Index,
    },
    /// The client gave up: the operation may have taken effect, may still do so, or never.
    Unknown,
}

/// All operations of a run, in the order they were invoked.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct History<O, A> {
    /// In the order they were invoked.
    pub operations: Vec<Operation<O, A>>,
}

impl<O, A> Default for History<O, A> {
    fn default() -> Self {
        Self { operations: Vec::new() }
    }
}
