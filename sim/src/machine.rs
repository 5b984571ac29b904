//! The state machine under test: ours, or yours.
//!
//! A state machine of the host layer runs as it is, given a [`Workload`].
//!
//! Or implement [`Machine`] for a value that can be serialised, and every fault, check and command of
//! this crate works on it: [`ExactlyOnce`] puts client sessions around it, so that a request that
//! is retried takes effect once. A machine that has sessions, a format and a store of its own, as
//! the graph has, implements [`StateMachine`] instead.

mod embedded;
mod embedded_registers;
mod exactly_once;
mod graph;
mod registers;
mod upgrades;

pub use embedded::{Call, Embedded, Workload};
pub use embedded_registers::EmbeddedRegisters;
pub use exactly_once::ExactlyOnce;
pub use graph::{Entity, Found, Graph, GraphAnswer, GraphOperation, Neighbor, PlainGraph, Refusal};
pub use registers::{RegisterAnswer, RegisterOperation, Registers};
pub use upgrades::{UpgradeAnswer, UpgradeOperation, Upgrades};

use std::fmt::Debug;

use bytes::Bytes;
use kotoba_db_cluster::raft::{GroupId, Position};
use serde::{Serialize, de::DeserializeOwned};

use crate::{choice::Chooser, difference};

/// A request id, which stays the same across retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Request {
    /// The client.
    pub client: u32,
    /// The client's sequence number.
    pub serial: u64,
    /// The client has the answers of all requests before this one, and will not repeat them.
    pub acked_below: u64,
}

/// A deterministic state machine, as a user writes one.
///
/// Every replica starts its own copy from `default()`, and applies the log's operations in order. The copies stay equal only if applying
/// depends on nothing but the state and the operation: no clocks, randomness, unordered maps, addresses, threads or platform-dependent
/// floating point.
///
/// Its serialised form ([`postcard`]) is its snapshot, from which a replica restarts, so a field that serde skips is lost. A panic in any
/// method is a violation. If a run has several groups, each has its own machine.
///
/// `docs/engine/your-own-state-machine.md` goes through an implementation.
pub trait Machine: Clone + Debug + Default + Serialize + DeserializeOwned {
    /// A client's operation. The log holds its serialised form.
    type Operation: Clone + Debug + PartialEq + Serialize + DeserializeOwned;
    /// The result of an operation. The more of the state it reveals, the sooner a bug is noticed.
    type Answer: Clone + Debug + PartialEq + Serialize + DeserializeOwned;

    /// The next operation of a client.
    ///
    /// Draw all randomness from `choices`, with [`Topic::Client`](crate::choice::Topic) and this client's number. Zero should give the
    /// simplest operation, because shrinking lowers numbers. `serial` is unique in the run and never zero, so as a value it identifies a
    /// write. Use few keys, so that clients contend. Draw both reads and writes, because every group must answer some of each at the end.
    fn draw(choices: &mut Chooser, client: u32, serial: u64) -> Self::Operation;

    /// Whether the operation is read-only, so that [`Machine::read`] answers it without a log entry. It must depend only on the operation.
    fn is_read(operation: &Self::Operation) -> bool;

    /// Applies a write. A refusal is an answer too.
    fn apply(&mut self, operation: &Self::Operation) -> Self::Answer;

    /// Answers a read; never called with anything else.
    fn read(&self, operation: &Self::Operation) -> Self::Answer;

    /// Checks the state's invariant, after every log entry.
    ///
    /// # Errors
    /// A description of the violated invariant.
    fn invariant(&self) -> Result<(), String> {
        Ok(())
    }

    /// The part of the state that the operation reads and writes. Histories are checked per key, which keeps that fast, and runs with
    /// several groups assign each key to one group. If operations span several parts, return the same key for all.
    fn key(operation: &Self::Operation) -> u64;

    /// The number of entries between two comparisons of digests. Use 1 if digests are cheap.
    const DIGEST_EVERY: u64 = 16;

    /// Restores this deserialised state over `before`, for a machine that restores in place and could keep stale data.
    ///
    /// # Errors
    /// If it cannot be restored.
    fn restored_over(self, before: &Self) -> Result<Self, String> {
        let _ = before;
        Ok(self)
    }

    /// See [`StateMachine::HOST_FAULTS`].
    const HOST_FAULTS: bool = false;

    /// A hash of the state. The default serialises the state; a large machine can maintain the hash incrementally instead.
    fn digest(&self) -> u64 {
        let bytes = postcard::to_vec(self).expect("a machine serialises");
        xxhash_rust::xxh3::xxh3_64(&bytes)
    }
}

/// What the simulator replicates: a machine that handles request ids, log positions and snapshots.
///
/// [`ExactlyOnce`] builds one from any [`Machine`]. Implement this trait instead to test your own implementation of those parts, as
/// [`Graph`] does.
pub trait StateMachine: Clone + Debug {
    /// A client's operation.
    type Operation: Clone + Debug + PartialEq + Serialize + DeserializeOwned;
    /// The result of an operation.
    type Answer: Clone + Debug + PartialEq + Serialize + DeserializeOwned;
    /// The sequential specification against which histories are checked: the machine without sessions, replicas or an entry format.
    type Model: Machine<Operation = Self::Operation, Answer = Self::Answer>;

    /// The initial state of a group.
    fn create(group: GroupId, position: Position) -> Self;

    /// See [`Machine::draw`].
    fn draw(choices: &mut Chooser, client: u32, serial: u64) -> Self::Operation;

    /// See [`Machine::is_read`].
    fn is_read(operation: &Self::Operation) -> bool;

    /// Encodes a request as an entry's payload.
    fn encode(request: Request, operation: &Self::Operation) -> Bytes;

    /// Decodes the request id from a payload.
    fn request_of(payload: &Bytes) -> Request;

    /// Whether `answer` refuses a request whose id was used for another operation. `None` if the machine does not detect that.
    fn refuses_reuse(answer: Option<&Self::Answer>) -> Option<bool> {
        let _ = answer;
        None
    }

    /// Applies an entry with a payload. Returns `None`, and skips it, if the client has already acknowledged this request.
    fn apply(&mut self, position: Position, payload: &Bytes) -> Option<Self::Answer>;

    /// Applies several entries, as one batch if the machine can.
    fn apply_batch(&mut self, entries: &[(Position, Bytes)]) -> Vec<Option<Self::Answer>> {
        entries.iter().map(|(position, payload)| self.apply(*position, payload)).collect()
    }

    /// Answers a read.
    fn read(&self, operation: &Self::Operation) -> Self::Answer;

    /// Whether an entry with this payload may change a read's answer. A leader needs this to read on an inherited lease. `true` is always
    /// safe.
    fn touches(payload: &Bytes, read: &Self::Operation) -> bool {
        let _ = (payload, read);
        true
    }

    /// Serialises the whole state.
    fn snapshot(&self, position: Position) -> Bytes;

    /// Restores a state from a snapshot.
    ///
    /// # Errors
    /// If the bytes are not a snapshot.
    fn restore(group: GroupId, position: Position, snapshot: &Bytes) -> Result<Self, String>;

    /// Restores a snapshot over this state. The default uses nothing of this state.
    ///
    /// # Errors
    /// If the bytes are not a snapshot.
    fn replaced(&self, group: GroupId, position: Position, snapshot: &Bytes) -> Result<Self, String> {
        Self::restore(group, position, snapshot)
    }

    /// This state after a process restart, without its volatile parts.
    #[must_use]
    fn restarted(&self) -> Self {
        self.clone()
    }

    /// A hash of the state.
    fn digest(&self) -> u64;

    /// Describes how this state differs from the expected one. It is called when their digests differ.
    fn difference(&self, expected: &Self) -> String {
        difference::told(("the log gives", expected), ("the replica has", self))
    }

    /// Describes an entry's payload.
    fn describe(payload: &Bytes) -> String {
        format!("{} bytes", payload.len())
    }

    /// The number of entries between two comparisons of digests. Use 1 if digests are cheap.
    const DIGEST_EVERY: u64 = 16;

    /// Whether runs also draw the host layer's settings and faults: states in memory or flushed lazily, automatic compaction,
    /// short request timeouts, and snapshot tasks that are late, fail or meet damage. It changes what every seed means.
    const HOST_FAULTS: bool = false;

    /// See [`Machine::invariant`].
    ///
    /// # Errors
    /// A description of the violated invariant.
    fn invariant(&self) -> Result<(), String>;

    /// Checks the whole state. It is called rarely, and may be slow.
    ///
    /// # Errors
    /// A description of the violated invariant.
    fn audit(&self) -> Result<(), String> {
        self.invariant()
    }

    /// See [`Machine::key`].
    fn key(operation: &Self::Operation) -> u64;
}
