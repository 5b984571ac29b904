//! What a statement did.

use super::plan::Description;

/// The kind of a statement, as Neo4j's drivers report it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It read.
    Read,
    /// It wrote, and returned something.
    ReadWrite,
    /// It wrote.
    Write,
    /// It changed indexes, constraints, users or databases.
    Schema,
}

impl Kind {
    /// `r`, `rw`, `w` or `s`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::Read => "r",
            Self::ReadWrite => "rw",
            Self::Write => "w",
            Self::Schema => "s",
        }
    }
}

/// What a statement changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Nodes that it created.
    pub nodes_created: u64,
    /// Nodes that it deleted.
    pub nodes_deleted: u64,
    /// Relationships that it created.
    pub relationships_created: u64,
    /// Relationships that it deleted.
    pub relationships_deleted: u64,
    /// Properties that it set or removed.
    pub properties_set: u64,
    /// Labels that nodes got.
    pub labels_added: u64,
    /// Labels that nodes lost.
    pub labels_removed: u64,
    /// Indexes that it created.
    pub indexes_added: u64,
    /// Indexes that it removed.
    pub indexes_removed: u64,
    /// Constraints that it created.
    pub constraints_added: u64,
    /// Constraints that it removed.
    pub constraints_removed: u64,
    /// 1 if it changed users, roles or databases.
    pub system_updates: u64,
}

impl Counters {
    /// Each with the name that Neo4j's drivers know it by.
    #[must_use]
    pub fn named(&self) -> [(&'static str, u64); 12] {
        [
            ("nodes-created", self.nodes_created),
            ("nodes-deleted", self.nodes_deleted),
            ("relationships-created", self.relationships_created),
            ("relationships-deleted", self.relationships_deleted),
            ("properties-set", self.properties_set),
            ("labels-added", self.labels_added),
            ("labels-removed", self.labels_removed),
            ("indexes-added", self.indexes_added),
            ("indexes-removed", self.indexes_removed),
            ("constraints-added", self.constraints_added),
            ("constraints-removed", self.constraints_removed),
            ("system-updates", self.system_updates),
        ]
    }
}

/// The summary of a statement's result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// What kind of statement it was.
    pub kind: Kind,
    /// What it changed.
    pub counters: Counters,
    /// The plan, with `EXPLAIN` or `PROFILE`: the operators in order, each before those inside it.
    pub plan: Option<Vec<Description>>,
}
