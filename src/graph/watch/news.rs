//! What has changed in a partition lately, for whoever remembers its earlier answers.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::{
    graph::{
        Block,
        mvcc::Identity,
        rows::{self, ENDED, Head, KEY_PREFIX, NODE, OUT},
        transaction::Intent,
    },
    raft::{GroupId, Index},
    storage::graph_store::{ReadView, StoreError},
    txn::Timestamp,
};

/// Changes that a journal holds. Who has missed more forgets everything.
const JOURNAL_MAX: usize = 1024;

/// Something that answers depend on. Different things may be one topic: then an answer is given up in vain. Nodes tell them to
/// each other, so the numbers are a format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic(pub(crate) u32);

impl Topic {
    /// The version of a node.
    #[must_use]
    pub fn node(node: &Identity) -> Self {
        Self::of(node, 0)
    }

    /// Whether a node that has been there lives.
    pub(crate) fn life(node: &Identity) -> Self {
        Self::of(node, 1)
    }

    /// The edges that leave a node.
    pub(crate) fn leaving(node: &Identity) -> Self {
        Self::of(node, 2)
    }

    /// The edges that enter a node.
    pub(crate) fn entering(node: &Identity) -> Self {
        Self::of(node, 3)
    }

    /// What the edges that leave a node depend on.
    #[must_use]
    pub fn of_outgoing(node: &Identity) -> [Self; 2] {
        [Self::leaving(node), Self::life(node)]
    }

    /// What the edges that enter a node from these sources depend on.
    pub fn of_incoming<'a>(
        node: &Identity,
        sources: impl Iterator<Item = &'a Identity>,
    ) -> impl Iterator<Item = Self> {
        sources.filter(|_| !mutant!(M340)).map(Self::life).chain([Self::entering(node)])
    }

    /// All nodes of a partition.
    #[must_use]
    pub fn nodes(group: GroupId) -> Self {
        Self(group.0)
    }

    /// An identity is a hash already. The topics of one node are neighbours, since they are looked up together.
    fn of([a, b, c, d, ..]: &Identity, aspect: u32) -> Self {
        Self(u32::from_le_bytes([*a, *b, *c, *d]) << 2 | aspect)
    }
}

/// What has changed in a partition behind an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct News {
    /// Up to this log index.
    pub(crate) index: u64,
    /// No change has a larger number.
    pub(crate) clock: Timestamp,
    /// `None`: anything may have.
    pub(crate) changed: Option<Vec<Topic>>,
    /// What transactions have locked: it may change yet, at any number.
    pub(crate) locked: Vec<Topic>,
}

/// The last changes, each with the last entry of its batch.
#[derive(Debug)]
pub(super) struct Journal {
    /// All changes behind this entry are here.
    from: Index,
    to: Index,
    changes: VecDeque<(Index, Topic)>,
}

impl Journal {
    pub(super) fn new(applied: Index) -> Self {
        Self { from: applied, to: applied, changes: VecDeque::new() }
    }

    /// The next batch ends at this entry. `None`: that cannot be.
    pub(super) fn advance(&mut self, to: Index) -> Option<()> {
        (to > self.to).then(|| self.to = to)
    }

    /// A row is written. `None`: it cannot be read.
    pub(super) fn note(&mut self, group: GroupId, key: &[u8], row: &[u8]) -> Option<()> {
        let near = || key.get(KEY_PREFIX..)?.first_chunk();
        match rows::table_of(key)? {
            NODE => self.add(&[Topic::node(near()?), Topic::nodes(group)]),
            ENDED => self.add(&[Topic::life(near()?)]),
            OUT => {
                let target = Head::split(row).ok()?.0.target?.node;
                self.add(&[Topic::leaving(near()?), Topic::entering(target.digest())]);
            }
            _ => {}
        }
        Some(())
    }

    fn add(&mut self, topics: &[Topic]) {
        for topic in topics {
            if self.changes.len() == bound!(JOURNAL_MAX, 4)
                && let Some((index, _)) = self.changes.pop_front()
            {
                self.from = index;
            }
            self.changes.push_back((self.to, *topic));
        }
    }

    pub(super) fn news(&self, since: Index, clock: Timestamp) -> News {
        let later = self.changes.iter().rev().take_while(|(index, _)| *index > since);
        let changed = (since >= self.from).then(|| later.map(|(_, topic)| *topic).collect());
        News { index: self.to.0, clock, changed, locked: Vec::new() }
    }
}

/// Adds what an intent would change.
pub(super) fn of_intent(
    view: &impl ReadView,
    group: GroupId,
    key: &[u8],
    topics: &mut Vec<Topic>,
) -> Result<(), StoreError> {
    let Some(row) = view.get(key)? else { return Ok(()) };
    let damaged = || StoreError::Damaged("an intent");
    let block = Block::decode(&Intent::parse(&row)?.block).map_err(|_| damaged())?;
    let entity = [&rows::group_prefix(group)[..], &key[KEY_PREFIX..]].concat();
    let near = entity.get(KEY_PREFIX..).and_then(<[u8]>::first_chunk).ok_or_else(damaged)?;
    if rows::table_of(&entity) == Some(NODE) {
        topics.extend([Topic::node(near), Topic::nodes(group)]);
        if matches!(block, Block::Version(version) if version.deleted) {
            topics.push(Topic::life(near));
        }
        return Ok(());
    }
    let target = match block {
        Block::Edge(edge) => edge.target,
        Block::Node(_) | Block::Version(_) => {
            Head::split(&view.get(&entity)?.ok_or_else(damaged)?)?.0.target.ok_or_else(damaged)?.node
        }
    };
    topics.extend([Topic::leaving(near), Topic::entering(target.digest())]);
    Ok(())
}
