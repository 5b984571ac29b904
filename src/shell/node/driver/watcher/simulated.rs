//! The simulator watches what the driver loop does with the core.

use std::sync::{Arc, OnceLock};

use kotoba_consensus::{
    multiraft::{Node, NodeInput, NodeOutput},
    raft::{Body, GroupId, Index, Now},
};
use kotoba_storage::wal::{GroupWrite, LogIndex, Recovery, WriteError, WriteReceipt};

/// What a driver loop does with its core, as it does it.
#[derive(Debug)]
pub enum Moment<'a> {
    /// The log was read back.
    Recovered(&'a Recovery),
    /// A start is about to remove the logs of replicas that have ended. From now on they may be there or not.
    Forgets {
        /// Under this tag.
        tag: u64,
        /// What is written.
        writes: &'a [GroupWrite],
    },
    /// The core is in this state, not by an input: it was restarted, or told of members.
    Set(&'a Node),
    /// The core is about to be given an input.
    Given {
        /// What its clock shows.
        now: Now,
        /// The input.
        input: &'a NodeInput,
        /// The core, as it is before.
        node: &'a Node,
    },
    /// The core wants something; it is about to be carried out.
    Wants {
        /// What.
        output: &'a NodeOutput,
        /// The core.
        node: &'a Node,
        /// The node's logs.
        log: &'a LogIndex,
    },
    /// Everything was carried out that an input led to.
    Done(&'a Node),
    /// A write waits for the end of the turn.
    Wrote {
        /// Which.
        write: &'a GroupWrite,
        /// The node's logs, which hold its entries by now.
        log: &'a LogIndex,
    },
    /// All writes that wait are handed to the log under this tag.
    Submitted(u64),
    /// Writes are durable, or failed.
    Completed {
        /// The tags they were handed over under.
        tags: &'a [u64],
        /// Whether they are.
        result: &'a Result<WriteReceipt, WriteError>,
    },
    /// A group's state includes its entries up to an index.
    Applied {
        /// The group.
        group: GroupId,
        /// The index.
        index: Index,
        /// The state's digest.
        digest: u128,
    },
}

/// Who watches a node. Every call comes from a task of the node it is about.
pub trait Watcher: Send + Sync + 'static {
    /// The node's driver loop did something with its core.
    fn watch(&self, moment: &Moment<'_>);

    /// Whether the message with entries or a chunk of a snapshot that is sent now is lost: what
    /// `ReplicationConfig::failure_rate` asks for, as the node was given it.
    fn fails_replication(&self, failure_rate: f32) -> bool;
}

static WATCHER: OnceLock<Arc<dyn Watcher>> = OnceLock::new();

/// Sets who watches every node of this process. Once only: one process simulates one world.
///
/// # Panics
/// At a second call.
pub fn install(watcher: Arc<dyn Watcher>) {
    assert!(WATCHER.set(watcher).is_ok(), "a process has one watcher");
}

fn watcher() -> &'static dyn Watcher {
    WATCHER.get().expect("the simulator installs a watcher before it starts a node").as_ref()
}

pub(crate) const AT_START: u64 = 0;

pub(crate) fn recovered(recovery: &Recovery) {
    watcher().watch(&Moment::Recovered(recovery));
}

pub(crate) fn forgets(writes: &[GroupWrite]) {
    watcher().watch(&Moment::Forgets { tag: AT_START, writes });
}

pub(crate) fn set(node: &Node) {
    watcher().watch(&Moment::Set(node));
}

pub(crate) fn given(now: Now, input: &NodeInput, node: &Node) {
    watcher().watch(&Moment::Given { now, input, node });
}

pub(crate) fn wants(output: &NodeOutput, node: &Node, log: &LogIndex) {
    watcher().watch(&Moment::Wants { output, node, log });
}

pub(crate) fn done(node: &Node) {
    watcher().watch(&Moment::Done(node));
}

pub(crate) fn wrote(write: &GroupWrite, log: &LogIndex) {
    watcher().watch(&Moment::Wrote { write, log });
}

pub(crate) fn submitted(tag: u64) {
    watcher().watch(&Moment::Submitted(tag));
}

pub(crate) fn completed(tags: &[u64], result: &Result<WriteReceipt, WriteError>) {
    watcher().watch(&Moment::Completed { tags, result });
}

/// Only what replicates something is lost.
pub(crate) fn loses(body: &Body, failure_rate: f32) -> bool {
    let replicates = match body {
        Body::Append(append) => !append.entries.is_empty(),
        Body::SnapshotChunk(_) => true,
        Body::RequestVote(_)
        | Body::RequestVoteReply(_)
        | Body::AppendReply(_)
        | Body::Heartbeat(_)
        | Body::HeartbeatReply(_)
        | Body::SnapshotReply(_)
        | Body::LogStart(_)
        | Body::Delegate(_)
        | Body::TimeoutNow(_)
        | Body::ReadIndex(_)
        | Body::ReadIndexReply(_) => false,
    };
    replicates && watcher().fails_replication(failure_rate)
}

pub(crate) fn applied(group: GroupId, index: Index, digest: u128) {
    watcher().watch(&Moment::Applied { group, index, digest });
}
