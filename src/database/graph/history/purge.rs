//! Removes the tombstones of deleted nodes, from feature level 10.
//!
//! A tombstone keeps its node's generation. Without it the same content begins generation 1 again, so no edge of an earlier
//! generation may be left in any partition, or arrive later. [`Purge`] takes these steps:
//!
//! 1. It finds the generations whose end has been collected.
//! 2. It *fences* all partitions with a timestamp that was issued afterwards. They then refuse a new edge whose target was checked
//!    before, and its writer checks again.
//! 3. It removes the edges of those generations from all partitions.
//! 4. It removes the tombstones.

use std::collections::BTreeMap;

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{KeyRange, ReadView, StoreError};
use kotoba_txn::Timestamp;

use crate::{
    Cid,
    history::HistoryEntry,
    model::block::Identity,
    read::mvcc::{Found, HistoryQuery, reader::MvccReader},
    state::{
        cursor::Cursor,
        horizon::Horizon,
        level,
        rows::{self, ENDED},
        stored::Stored,
        transaction::RowKey,
    },
};

/// Deleted nodes that one step examines.
const NODES_MAX: usize = 512;

/// Ended generations of some nodes in one partition, and the entries that remove what is left of them.
#[derive(Debug, Default)]
pub struct Purge {
    /// The generations have ended below this timestamp.
    below: Timestamp,
    /// Each node's last ended generation.
    generations: BTreeMap<Identity, u64>,
    tombstones: Vec<RowKey>,
    /// The last node that was examined, unless it was the partition's last.
    pub resume: Option<Identity>,
}

impl Purge {
    /// Examines the nodes after `after` that were ever deleted, in a range of timestamps whose end has been collected. A node that is live
    /// again and has no version in that range was handled before.
    ///
    /// # Errors
    /// If the store fails or a row is damaged.
    pub fn find(
        view: &dyn ReadView,
        group: GroupId,
        range: std::ops::Range<Timestamp>,
        after: Option<Identity>,
    ) -> Result<Self, StoreError> {
        let mut purge = Self { below: range.end, ..Self::default() };
        let Some(activation) = level::activation_of(view, group)? else { return Ok(purge) };
        let all = KeyRange::prefix(&rows::key(group, ENDED, &[]));
        let rest = after.iter().fold(all, |all, after| all.after(&rows::key(group, ENDED, &[after])));
        let (mut ended, reader) = (Cursor::new(view, rest), MvccReader::new(view, group, range.end)?);
        for _ in 0..bound!(NODES_MAX, 2) {
            let Some((key, _)) = ended.next()? else { return Ok(Self { resume: None, ..purge }) };
            let identity = rows::parse_node_key(&key)?;
            purge.resume = Some(*identity.digest());
            let current = Stored::node(group, identity, |key| view.get(key))?;
            let current = current.ok_or(StoreError::Damaged("a deleted node"))?;
            let index = current.head.index;
            let Some(Stored { head, .. }) = reader.seen(current)? else { continue };
            let (timestamp, generation) =
                (head.timestamp.unwrap_or(activation.floor), head.generation.0 - u64::from(!head.deleted));
            if timestamp >= range.end || generation == 0 || !head.deleted && timestamp < range.start {
                continue;
            }
            purge.generations.insert(*identity.digest(), generation);
            purge.tombstones.extend((head.deleted && head.index == index).then(|| RowKey::node(identity)));
        }
        Ok(purge)
    }

    /// Whether there is nothing to remove.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.generations.is_empty()
    }

    /// The query that finds the edges in a fenced partition.
    #[must_use]
    pub fn query(&self) -> HistoryQuery {
        HistoryQuery::EndedEdges(
            self.generations.iter().map(|(node, generation)| (*node, *generation)).collect(),
        )
    }

    /// The entry that removes edges which were read at a timestamp.
    #[must_use]
    pub fn edges_entry(&self, edges: &[Found], read_at: Timestamp) -> HistoryEntry {
        let places = edges.iter().map(Found::place).collect::<std::collections::BTreeSet<_>>();
        HistoryEntry::Purge {
            after: read_at,
            horizon: self.below,
            below: read_at,
            places: places.into_iter().collect(),
        }
    }

    /// The entry that removes the tombstones, if there are any. `after` was issued when all edges were gone.
    #[must_use]
    pub fn tombstones_entry(self, after: Timestamp) -> Option<HistoryEntry> {
        let Self { below, tombstones: places, .. } = self;
        (!places.is_empty()).then_some(HistoryEntry::Purge { after, horizon: below, below, places })
    }
}

impl Horizon {
    /// Whether the target of a new edge was checked before the fence. It may be purged by now.
    pub(crate) fn is_fenced(&self, checked: Timestamp) -> bool {
        checked < self.fence
    }
}

impl Found {
    /// The entity's row.
    #[must_use]
    pub fn place(&self) -> RowKey {
        let identity = Cid::from_digest(self.identity);
        let edge = self.edge.as_ref();
        edge.map_or_else(
            || RowKey::node(identity),
            |edge| RowKey::edge(Cid::from_digest(edge.source), &edge.label, identity),
        )
    }
}
