//! All entries that leaders have ever created, as a tree with one branch for each term.
//!
//! A log is a path from the root, and is named by its last position. Log Matching (Raft paper, section 5.3) thus holds by construction,
//! as long as no term has two leaders. Compaction is invisible here: a snapshot stands for the path to its position.

use std::collections::BTreeMap;

use super::{Id, Index, Term};

/// An entry's place. The order is that of "at least as up to date" (section 5.4.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The term of the leader that created the entry.
    pub term: Term,
    /// Its index.
    pub index: Index,
}

/// The voters of a group (thesis, section 4.3).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Configuration {
    /// The voters; in a joint configuration the new ones.
    pub voters: Vec<Id>,
    /// The old voters of a joint configuration.
    pub outgoing: Vec<Id>,
    /// Identifies all else in the entry, such as the learners.
    pub digest: u64,
}

impl Configuration {
    /// Whether the replicas with this quality are a majority of the voters, and of the outgoing ones if there are any.
    pub fn is_quorum(&self, has: impl Fn(Id) -> bool) -> bool {
        let is_majority = |half: &[Id]| 2 * half.iter().filter(|id| has(**id)).count() > half.len();
        is_majority(&self.voters) && (self.outgoing.is_empty() || is_majority(&self.outgoing))
    }

    /// Whether all quorums of both intersect: they have a half in common, or differ by one voter (thesis, sections 4.1 and 4.3).
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let lacking = |a: &[Id], b: &[Id]| a.iter().filter(|id| !b.contains(id)).count();
        let are_close =
            |a: &[Id], b: &[Id]| !a.is_empty() && !b.is_empty() && lacking(a, b) + lacking(b, a) <= 1;
        [&self.voters, &self.outgoing]
            .iter()
            .any(|a| are_close(a, &other.voters) || are_close(a, &other.outgoing))
    }
}

/// The entries of one term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Branch {
    /// The last entry of the leader's log when it was elected.
    base: Position,
    last: Index,
    /// The configuration at `base`, then those of this term, with the indexes of their entries.
    configurations: Vec<(Index, Configuration)>,
}

/// The tree.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Tree(BTreeMap<Term, Branch>);

impl Tree {
    pub(super) fn new(genesis: Position, configuration: Configuration) -> Self {
        let empty = Branch { base: Position::default(), last: 0, configurations: vec![Default::default()] };
        let first = Branch { last: genesis.index, configurations: vec![(0, configuration)], ..empty };
        Self([(0, empty), (genesis.term, first)].into())
    }

    /// Whether some leader has created this entry.
    #[must_use]
    pub fn exists(&self, entry: Position) -> bool {
        self.0.get(&entry.term).is_some_and(|it| it.base.index < entry.index && entry.index <= it.last)
            || entry == Position::default()
    }

    /// The entry at `index` in a log, or its last one if it is shorter.
    #[must_use]
    pub fn entry(&self, mut log: Position, index: Index) -> Position {
        while log.term > 0 && self.0[&log.term].base.index >= index {
            log = self.0[&log.term].base;
        }
        Position { index: index.min(log.index), ..log }
    }

    /// Whether a log has an entry.
    #[must_use]
    pub fn holds(&self, log: Position, entry: Position) -> bool {
        self.entry(log, entry.index) == entry
    }

    /// The newest configuration in a log, and its index.
    #[must_use]
    pub fn configuration(&self, log: Position) -> &(Index, Configuration) {
        let all = &self.0[&log.term].configurations;
        &all[all.partition_point(|(index, _)| *index <= log.index) - 1]
    }

    /// The log of a term's leader when it was elected.
    pub(super) fn base(&self, term: Term) -> Position {
        self.0[&term].base
    }

    /// The longest log that a term's leader has had; `None` if the term has no leader.
    #[must_use]
    pub fn tip(&self, term: Term) -> Option<Position> {
        let branch = self.0.get(&term)?;
        Some(if branch.last > branch.base.index {
            Position { term, index: branch.last }
        } else {
            branch.base
        })
    }

    pub(super) fn begin_branch(&mut self, term: Term, base: Position) {
        let configurations = vec![self.configuration(base).clone()];
        self.0.insert(term, Branch { base, last: base.index, configurations });
    }

    /// Appends `count` entries, the last of which may be a configuration.
    pub(super) fn grow(&mut self, term: Term, count: u64, configuration: Option<Configuration>) -> Position {
        let branch = self.0.get_mut(&term).expect("a leader has a branch");
        branch.last += count;
        branch.configurations.extend(configuration.map(|configuration| (branch.last, configuration)));
        Position { term, index: branch.last }
    }
}
