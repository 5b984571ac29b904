//! A search index as one transaction sees it.

use std::{sync::Arc, task::Poll};

use kotoba_query::{
    EntityKind, NodeFilter, Read, SearchIndex,
    search::{ChangeLog, EntityKey, IndexReader, SearchView},
};
use kotoba_txn::Timestamp;

use crate::{ReadSnapshot, Transaction};

/// An index at one timestamp, with the log that lets it serve others.
#[derive(Debug)]
pub struct IndexContents {
    pub reader: Arc<dyn IndexReader>,
    /// The timestamp of the snapshot that the reader equals.
    pub timestamp: Timestamp,
    pub log: ChangeLog<Timestamp>,
}

impl IndexContents {
    /// The index for a snapshot, or `None` if its log no longer reaches back to that. Pending: it has to advance first.
    pub fn view(&self, snapshot: &ReadSnapshot) -> Poll<Option<SearchView>> {
        let Self { reader, timestamp, log } = self;
        if log.through() < snapshot.lowest_equal_timestamp() || !log.reaches(*timestamp) {
            return Poll::Pending;
        }
        let changed = log.differences(*timestamp, snapshot.timestamp().min(log.through()));
        Poll::Ready(changed.map(|changed| SearchView { reader: Arc::clone(reader), changed }))
    }
}

impl Transaction {
    /// A view of an index at the snapshot. The caller records the read.
    pub(crate) async fn view_of(&self, index: &SearchIndex) -> Option<SearchView> {
        let mut view =
            self.environment.index_view(index, self.can_use_projection().then(|| self.snapshot())).await?;
        if !mutant!(SearchMissesOwnWrites) {
            view.changed.extend(self.written_keys(index));
        }
        view.changed.sort_unstable();
        view.changed.dedup();
        Some(view)
    }

    /// Records all that an index covers.
    pub(crate) fn record_index(&mut self, index: &SearchIndex) {
        for labels in index.labels.chunks(1).map(<[_]>::to_vec) {
            self.record_projected(match index.entity {
                EntityKind::Node => Read::Nodes(NodeFilter { labels, equal: Vec::new() }),
                EntityKind::Relationship => Read::Relationships(labels),
            });
        }
    }

    /// The entities in the write set that the index may have, or would have.
    fn written_keys(&self, index: &SearchIndex) -> Vec<EntityKey> {
        let writes = &self.write_set;
        if index.entity == EntityKind::Node {
            let nodes = writes.nodes.iter().filter(|(_, changed)| {
                let mut labels = changed.now.iter().flat_map(|node| &node.labels);
                changed.first.is_none() || labels.any(|label| index.labels.contains(label))
            });
            return nodes.map(|(id, _)| EntityKey::of_node(*id)).collect();
        }
        // Only a deleted relationship can lack its place, and that is not read.
        let places = writes.edges.iter().map(|(id, changed)| (*id, changed.place.as_ref()));
        let covered =
            places.filter(|(_, place)| place.is_none_or(|place| index.labels.contains(&place.kind)));
        covered
            .map(|(id, place)| EntityKey { id, source: place.map_or([0; 32], |place| place.source) })
            .collect()
    }
}
