//! Single-node commit: one log entry, in a cluster of one node.
//!
//! Every entry passes through that node. So when it appends the transaction's entry, it can tell that the read set is unchanged, and
//! keep later writes above the commit. No locks are needed.

use super::{ReadTracker, Timestamp};

/// The kind of entity that entries change, or that reads depend on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WriteScope {
    /// Nodes, and no edges.
    Nodes,
    /// Edges, and no nodes.
    Edges,
    /// Both, or unknown.
    #[default]
    All,
}

/// Counts what a node has appended to the partitions that it leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppendCounts {
    all: u64,
    nodes: u64,
}

impl AppendCounts {
    /// Counts an append. An entry that only advances a clock for the read tracker does not count. To report less than [`WriteScope::All`],
    /// the node must know the entries' timestamps.
    pub fn on_appended(&mut self, changes: WriteScope) {
        self.all += 1;
        self.nodes += u64::from(changes != WriteScope::Edges);
    }

    /// Counts an election as an append, because entries may have been truncated, or have come from another leader.
    pub fn on_elected(&mut self) {
        if !mutant!(SingleNodeIgnoresElection) {
            self.on_appended(WriteScope::All);
        }
    }
}

/// A transaction whose writes lie in one partition, the primary.
#[derive(Clone, Copy, Debug)]
pub struct SingleNodeCommit {
    /// The append counts before the start timestamp was allocated.
    pub since: AppendCounts,
    /// What the read set depends on.
    pub reads: WriteScope,
    /// Deleting a node needs locks: a single write of an edge checks its target only once, unless a higher timestamp was allocated
    /// since.
    pub deletes_node: bool,
}

impl SingleNodeCommit {
    /// Whether the commit needs no locks: its reads would have the same results after all entries appended so far.
    #[must_use]
    pub fn holds(&self, now: AppendCounts) -> bool {
        match self.reads {
            _ if self.deletes_node && !mutant!(SingleNodeAllowsDeletion) => false,
            _ if mutant!(SingleNodeIgnoresAppends) => true,
            WriteScope::Nodes => now.nodes == self.since.nodes,
            WriteScope::Edges | WriteScope::All if mutant!(SingleNodeIgnoresEdgeWrites) => {
                now.nodes == self.since.nodes
            }
            WriteScope::Edges | WriteScope::All => now == self.since,
        }
    }

    /// The commit timestamp, if the commit [holds](Self::holds). `known` is the highest timestamp that the node knows. The primary and
    /// all partitions that were read must [admit](ReadTracker::admit) it, and the [`Transact`](super::Entry::Transact) entry be
    /// appended, before anything else happens. The entry is never proposed again.
    ///
    /// `is_upgrading`: a partition has not yet applied the cluster's feature level. Without strides it would write at the admitted
    /// timestamp, and so below a primary that commits at the next one.
    #[must_use]
    pub fn timestamp(
        &self,
        now: AppendCounts,
        known: Timestamp,
        primary: &ReadTracker,
        is_upgrading: bool,
    ) -> Option<Timestamp> {
        (self.holds(now) && (!is_upgrading || mutant!(SingleNodeIgnoresUpgrade)))
            .then(|| known.max(primary.floor()))
    }
}
