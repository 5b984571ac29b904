//! The simulator's hooks into the driver loop.

use std::sync::{Arc, OnceLock};

use kotoba_consensus::{
    multiraft::{Node, NodeInput, NodeOutput},
    raft::{Body, GroupId, Index, Now},
};
use kotoba_storage::wal::{GroupWrite, LogIndex, Recovery, WriteError, WriteReceipt};

/// An event in a driver loop's interaction with its core.
#[derive(Debug)]
pub enum DriverEvent<'a> {
    /// The WAL was recovered.
    Recovered(&'a Recovery),
    /// Startup is about to delete the logs of removed replicas. From now on they may or may not exist.
    RemovingLogs {
        /// The WAL tag of the deletions.
        tag: u64,
        /// The deletions.
        writes: &'a [GroupWrite],
    },
    /// The core's state has changed without an input: by a restart or a membership update.
    StateChanged(&'a Node),
    /// The core is about to be given an input.
    Input {
        /// The core's time.
        now: Now,
        /// The input.
        input: &'a NodeInput,
        /// The core before the input.
        node: &'a Node,
    },
    /// The core has emitted an output, which is about to be handled.
    Output {
        /// The output.
        output: &'a NodeOutput,
        /// The core.
        node: &'a Node,
        /// The node's logs.
        log: &'a LogIndex,
    },
    /// All outputs of an input were handled.
    InputHandled(&'a Node),
    /// A write is queued until the end of the turn.
    WriteQueued {
        /// The write.
        write: &'a GroupWrite,
        /// The node's logs, which hold its entries by now.
        log: &'a LogIndex,
    },
    /// All queued writes are submitted to the WAL under this tag.
    Submitted(u64),
    /// Writes are durable, or failed.
    Completed {
        /// The tags of their submissions.
        tags: &'a [u64],
        /// The result.
        result: &'a Result<WriteReceipt, WriteError>,
    },
    /// A group has applied its entries up to an index.
    Applied {
        /// The group.
        group: GroupId,
        /// The index.
        index: Index,
        /// The state's digest.
        digest: u128,
    },
}

/// Observes the nodes. Every call comes from a task of the observed node.
pub trait Watcher: Send + Sync + 'static {
    /// Reports an event of the node's driver loop.
    fn watch(&self, event: &DriverEvent<'_>);

    /// Whether to drop the append or snapshot chunk being sent, given the node's `ReplicationConfig::failure_rate`.
    fn fails_replication(&self, failure_rate: f32) -> bool;
}

static WATCHER: OnceLock<Arc<dyn Watcher>> = OnceLock::new();

/// Sets the watcher for all nodes of this process. It can be set only once: a process simulates one world.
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
    watcher().watch(&DriverEvent::Recovered(recovery));
}

pub(crate) fn removing_logs(writes: &[GroupWrite]) {
    watcher().watch(&DriverEvent::RemovingLogs { tag: AT_START, writes });
}

pub(crate) fn state_changed(node: &Node) {
    watcher().watch(&DriverEvent::StateChanged(node));
}

pub(crate) fn input(now: Now, input: &NodeInput, node: &Node) {
    watcher().watch(&DriverEvent::Input { now, input, node });
}

pub(crate) fn output(output: &NodeOutput, node: &Node, log: &LogIndex) {
    watcher().watch(&DriverEvent::Output { output, node, log });
}

pub(crate) fn input_handled(node: &Node) {
    watcher().watch(&DriverEvent::InputHandled(node));
}

pub(crate) fn write_queued(write: &GroupWrite, log: &LogIndex) {
    watcher().watch(&DriverEvent::WriteQueued { write, log });
}

pub(crate) fn submitted(tag: u64) {
    watcher().watch(&DriverEvent::Submitted(tag));
}

pub(crate) fn completed(tags: &[u64], result: &Result<WriteReceipt, WriteError>) {
    watcher().watch(&DriverEvent::Completed { tags, result });
}

/// Only messages with entries or snapshot data are dropped.
pub(crate) fn should_drop(body: &Body, failure_rate: f32) -> bool {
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
    watcher().watch(&DriverEvent::Applied { group, index, digest });
}
