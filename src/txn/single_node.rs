//! Commits by one entry, on a node that is the only voter of all partitions.
//!
//! Every entry passes that node. So it can tell, at the moment at which it appends the transaction's own,
//! that nothing has changed of what was read, and keep later writes above it. No row has to be locked for that.

use super::{ReadTracker, Timestamp};

/// What entries change, or what reads depend on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    /// Nodes, and no edges.
    Nodes,
    /// Edges, and no nodes.
    Edges,
    /// Both, or nobody knows.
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
    /// Entries are appended. One that only raises a clock for its gate is none. For less than [`Reach::All`] the node must
    /// know their numbers.
    pub fn on_appended(&mut self, changes: Reach) {
        self.all += 1;
        self.nodes += u64::from(changes != Reach::Edges);
    }

    /// The node leads a partition in a new term: entries may have gone, or come from another leader.
    pub fn on_elected(&mut self) {
        if !mutant!(M207) {
            self.on_appended(Reach::All);
        }
    }
}

/// A transaction whose writes lie in one partition, the home.
#[derive(Clone, Copy, Debug)]
pub struct SingleNodeCommit {
    /// As it was before the transaction drew its number.
    pub since: AppendCounts,
    /// What its reads depend on.
    pub reads: Reach,
    /// Then it has to lock: a single write of an edge looks at its target once, unless a larger number was drawn since.
    pub deletes_node: bool,
}

impl SingleNodeCommit {
    /// Whether it needs no locks: its reads would be answered the same behind all entries that were appended until now.
    #[must_use]
    pub fn holds(&self, now: AppendCounts) -> bool {
        match self.reads {
            _ if self.deletes_node && !mutant!(M211) => false,
            _ if mutant!(M208) => true,
            Reach::Nodes => now.nodes == self.since.nodes,
            Reach::Edges | Reach::All if mutant!(M209) => now.nodes == self.since.nodes,
            Reach::Edges | Reach::All => now == self.since,
        }
    }

    /// Its number, where it [holds](Self::holds). `known` is the largest one that the node knows. The home and all
    /// partitions that it has read must [admit](ReadTracker::admit) it, and its [`Transact`](super::Entry::Transact) be appended,
    /// before anything else happens. The entry is never proposed again.
    #[must_use]
    pub fn timestamp(&self, now: AppendCounts, known: Timestamp, primary: &ReadTracker) -> Option<Timestamp> {
        self.holds(now).then(|| known.max(primary.floor()))
    }
}
