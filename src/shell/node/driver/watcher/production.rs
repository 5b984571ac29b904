//! The production hooks, which do nothing.

use kotoba_consensus::{
    multiraft::{Node, NodeInput, NodeOutput},
    raft::{Body, GroupId, Index, Now},
};
use kotoba_storage::wal::{GroupWrite, LogIndex, Recovery, WriteError, WriteReceipt};

/// The WAL tag of the removals at startup. The driver's tags are higher.
pub(crate) const AT_START: u64 = 0;

/// The WAL was recovered.
pub(crate) const fn recovered(_: &Recovery) {}

/// Startup is about to delete the logs of removed replicas. From now on they may or may not exist.
pub(crate) const fn removing_logs(_: &[GroupWrite]) {}

/// The core's state has changed without an input: by a restart or a membership update.
pub(crate) const fn state_changed(_: &Node) {}

/// The core is about to be given an input.
pub(crate) const fn input(_: Now, _: &NodeInput, _: &Node) {}

/// The core has emitted an output, which is about to be handled.
pub(crate) const fn output(_: &NodeOutput, _: &Node, _: &LogIndex) {}

/// All outputs of an input were handled.
pub(crate) const fn input_handled(_: &Node) {}

/// A write is queued until the end of the turn. The log index already has its entries.
pub(crate) const fn write_queued(_: &GroupWrite, _: &LogIndex) {}

/// All queued writes are submitted to the WAL under this tag.
pub(crate) const fn submitted(_: u64) {}

/// Writes under these tags are durable, or failed.
pub(crate) const fn completed(_: &[u64], _: &Result<WriteReceipt, WriteError>) {}

/// Whether to drop a message for `ReplicationConfig::failure_rate`: never in production.
pub(crate) const fn should_drop(_: &Body, _: f32) -> bool {
    false
}

/// A group has applied its entries up to an index, and has this digest.
pub(crate) const fn applied(_: GroupId, _: Index, _: u128) {}
