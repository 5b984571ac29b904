//! The traits that an application implements.

use alloc::{boxed::Box, vec::Vec};

use bytes::Bytes;
use kotoba_consensus::raft::{Index, Position};

use super::{SnapshotReader, SnapshotWriter};

/// Why a snapshot could not be written or restored.
pub type SnapshotError = Box<dyn core::error::Error + Send + Sync>;

/// Why a state machine's own storage could not apply a batch.
pub type ApplyError = Box<dyn core::error::Error + Send + Sync>;

/// A replicated state machine.
///
/// It must be deterministic: equal commands in equal order give equal states and replies on every replica.
pub trait StateMachine {
    /// A read request. It stays in this process and needs no encoding.
    type Query;
    /// The result of a command or a query.
    type Reply;
    /// A point-in-time view of the state.
    type Snapshot: Snapshot;

    /// Applies a committed command. Positions increase, with gaps for Raft's own entries.
    ///
    /// Answer an invalid command with a reply: a panic would repeat on every replica and at every restart. `command` may
    /// share a large buffer, so copy the parts that you keep.
    fn apply(&mut self, position: Position, command: &Bytes) -> Self::Reply;

    /// Answers a query from the current state.
    fn query(&self, query: &Self::Query) -> Self::Reply;

    /// Takes a point-in-time view of the state. A task writes the view while commands are applied or another snapshot is restored, and
    /// neither may change it. This call blocks the replica, so a large state should be copy-on-write.
    fn snapshot(&self) -> Self::Snapshot;

    /// Replaces the whole state with what [`Snapshot::write`] wrote. All bytes have passed a checksum.
    ///
    /// # Errors
    /// If the snapshot cannot be read. The replica then stops, so a half-restored state is never served.
    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError>;

    /// `None` for a state in memory: the host stores snapshots and restores the newest at a restart.
    ///
    /// A machine with its own storage returns the index of the last command or snapshot that would survive a power failure,
    /// or zero if there is none. The log is compacted up to there. When the host is opened, the state must be exactly the one
    /// at that index. In `restore`, record [`SnapshotReader::position`] last: an interrupted restore is then repeated.
    fn durable_index(&self) -> Option<Index> {
        None
    }

    /// The entry up to which a restart must replay the log before the machine can give a snapshot. It is known to be committed.
    #[doc(hidden)]
    fn replay_end(&self) -> Option<Index> {
        None
    }

    /// Applies one or more commands, and pushes one reply for each. Override it to use one storage transaction.
    ///
    /// # Errors
    /// If the machine's own storage fails. The replica then stops.
    fn apply_batch(
        &mut self,
        commands: &[(Position, Bytes)],
        replies: &mut Vec<Self::Reply>,
    ) -> Result<(), ApplyError> {
        replies.extend(commands.iter().map(|(position, command)| self.apply(*position, command)));
        Ok(())
    }

    /// Whether a command may change the reply to a query; `true` is always safe. It is called only when a new leader reads under an
    /// inherited [log lease](kotoba_consensus::raft::LeaseKind::Log).
    fn conflicts(command: &Bytes, query: &Self::Query) -> bool {
        let _ = (command, query);
        true
    }
}

/// A point-in-time view of a [`StateMachine`].
pub trait Snapshot {
    /// Streams the state to a file. Equal states need not give equal bytes.
    ///
    /// # Errors
    /// If the state cannot be written. The log is kept, and another snapshot is taken later.
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError>;
}

/// A small state, already encoded. Read it back with [`SnapshotReader::rest`].
impl Snapshot for Vec<u8> {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        Ok(out.put(&self)?)
    }
}
