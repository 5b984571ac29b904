//! In production nobody watches.

use kotoba_consensus::{
    multiraft::{Node, NodeInput, NodeOutput},
    raft::{Body, GroupId, Index, Now},
};
use kotoba_storage::wal::{GroupWrite, LogIndex, Recovery, WriteError, WriteReceipt};

/// The tag of what a start removes; the driver's begin behind it.
pub(crate) const AT_START: u64 = 0;

/// The log was read back.
pub(crate) const fn recovered(_: &Recovery) {}

/// A start is about to remove the logs of replicas that have ended. From now on they may be there or not.
pub(crate) const fn forgets(_: &[GroupWrite]) {}

/// The core is in this state, not by an input: it was restarted, or told of members.
pub(crate) const fn set(_: &Node) {}

/// The core is about to be given an input.
pub(crate) const fn given(_: Now, _: &NodeInput, _: &Node) {}

/// The core wants something; it is about to be carried out.
pub(crate) const fn wants(_: &NodeOutput, _: &Node, _: &LogIndex) {}

/// Everything was carried out that an input led to.
pub(crate) const fn done(_: &Node) {}

/// A write waits for the end of the turn; the index knows its entries.
pub(crate) const fn wrote(_: &GroupWrite, _: &LogIndex) {}

/// All writes that wait are handed to the log under this tag.
pub(crate) const fn submitted(_: u64) {}

/// Writes under these tags are durable, or failed.
pub(crate) const fn completed(_: &[u64], _: &Result<WriteReceipt, WriteError>) {}

/// Whether a message is lost on purpose, as `ReplicationConfig::failure_rate` asks: never.
pub(crate) const fn loses(_: &Body, _: f32) -> bool {
    false
}

/// A group's state includes its entries up to an index, and has this digest.
pub(crate) const fn applied(_: GroupId, _: Index, _: u128) {}
