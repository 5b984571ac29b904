//! Invalidations: a partition's recent changes, for the nodes that cache its reads.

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

/// Changes that a journal holds. A cache that has missed more invalidates everything.
const JOURNAL_MAX: usize = 1024;

/// Something that cached reads depend on. Different things may share a topic, which only invalidates a read needlessly. Nodes exchange
/// topics, so their values are a wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic(pub(crate) u32);

impl Topic {
    /// The version of a node.
    #[must_use]
    pub fn node(node: &Identity) -> Self {
        Self::of(node, 0)
    }

    /// Whether an existing node is live.
    pub(crate) fn life(node: &Identity) -> Self {
        Self::of(node, 1)
    }

    /// A node's outgoing edges.
    pub(crate) fn leaving(node: &Identity) -> Self {
        Self::of(node, 2)
    }

    /// A node's incoming edges.
    pub(crate) fn entering(node: &Identity) -> Self {
        Self::of(node, 3)
    }

    /// The topics that a node's outgoing edges depend on.
    #[must_use]
    pub fn of_outgoing(node: &Identity) -> [Self; 2] {
        [Self::leaving(node), Self::life(node)]
    }

    /// The topics that a node's incoming edges from these sources depend on.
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

/// A partition's invalidations: what has changed after a log index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct News {
    /// The log index up to which changes are included.
    pub(crate) index: u64,
    /// No change has a higher timestamp.
    pub(crate) clock: Timestamp,
    /// The changed topics. `None`: anything may have changed.
    pub(crate) changed: Option<Vec<Topic>>,
    /// The topics with intents, which may still commit at any timestamp.
    pub(crate) locked: Vec<Topic>,
}

/// The last changes, each with the last entry of its batch.
#[derive(Debug)]
pub(super) struct Journal {
    /// All changes after this log index are here.
    from: Index,
    to: Index,
    changes: VecDeque<(Index, Topic)>,
}

impl Journal {
    pub(super) fn new(applied: Index) -> Self {
        Self { from: applied, to: applied, changes: VecDeque::new() }
    }

    /// The next batch ends at this log index. `None` if the index does not advance.
    pub(super) fn advance(&mut self, to: Index) -> Option<()> {
        (to > self.to).then(|| self.to = to)
    }

    /// Notes a written row. `None` if it cannot be parsed.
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
