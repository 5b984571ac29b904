//! Seeks by unique key. The node that has a key is its only match while it keeps it, so the seek involves one partition.

use std::sync::Arc;

use kotoba_error::ClusterError;
use kotoba_graph::mvcc::Identity;
use kotoba_query::{IndexKey, Node, NodeFilter, Projection, Value};

use crate::{Transaction, reader::Blocks, values};

/// The node that a projection has under a unique key of a filter.
#[derive(Debug)]
pub(super) struct KeyHolder {
    node: Identity,
    label: Arc<str>,
}

impl Transaction {
    /// A key that is unique in the snapshot and that a filter has all values of.
    fn unique_key(&self, filter: &NodeFilter) -> Option<(&IndexKey, Vec<Value>)> {
        let constraints = self.snapshot().constraints()?;
        let value = |name: &Arc<str>| {
            filter.equal.iter().find(|(own, _)| own == name).map(|(_, value)| value.clone())
        };
        let keys = constraints
            .unique_keys
            .iter()
            .filter(|key| key.tag.as_ref().is_some_and(|label| filter.labels.contains(label)));
        keys.into_iter().find_map(|key| Some((key, key.properties.iter().map(value).collect::<Option<_>>()?)))
    }

    pub(super) fn key_holder(&self, filter: &NodeFilter, projection: &Projection) -> Option<KeyHolder> {
        let (key, values) = self.unique_key(filter)?;
        let [node] = projection.identities_with(key, &values)[..] else { return None };
        Some(KeyHolder { node, label: key.tag.clone()? })
    }

    /// Records a seek as the node that has its key in the snapshot.
    pub(super) fn record_key_holder(&mut self, holder: &KeyHolder, filter: &NodeFilter) {
        self.supervisor.properties().add(filter.equal.iter().map(|(name, _)| name));
        self.record_nodes([holder.node]);
        self.reads.add_unique_label(&holder.label);
    }

    /// Takes hints from the node's projection, however stale, and confirms each in its partition. `None`: all have to be asked.
    pub(super) async fn seek_unique(
        &mut self,
        filters: &[NodeFilter],
    ) -> Result<Vec<Option<Vec<Arc<Node>>>>, ClusterError> {
        let mut found = vec![None; filters.len()];
        if filters.iter().all(|filter| self.unique_key(filter).is_none()) {
            return Ok(found);
        }
        // With one partition a hint only spares the index scans, which is not worth a projection of its own.
        if self.may_write() && self.environment.partition_count() > 1 {
            self.environment.want_projection(self.timestamp());
        }
        let Some(projection) = self.any_projection() else { return Ok(found) };
        let hints = Vec::from_iter(
            filters
                .iter()
                .enumerate()
                .filter_map(|(place, filter)| Some((place, self.key_holder(filter, &projection)?))),
        );
        drop(projection);
        let nodes = self
            .snapshot_nodes(&Vec::from_iter(hints.iter().map(|(_, hint)| hint.node)), Blocks::Wanted)
            .await?;
        for ((place, hint), node) in hints.into_iter().zip(nodes) {
            let node = node.map(|live| live.node).filter(|node| values::passes(node, &filters[place]));
            if node.is_some() || mutant!(UniqueHintNotConfirmed) {
                self.record_key_holder(&hint, &filters[place]);
                found[place] = Some(Vec::from_iter(node));
            }
        }
        Ok(found)
    }

    /// Makes the seeks by unique key depend on their whole labels, unless the constraints still have the snapshot's `version`.
    ///
    /// Partitions refuse a commit with an older version before any of them takes a duplicate, and that lands above the snapshot.
    pub(crate) fn widen_unique_reads(&mut self, version: Option<u64>) {
        if self.snapshot().constraints().map(|constraints| constraints.version) == version
            || mutant!(UniqueReadNotWidened)
        {
            return;
        }
        for label in self.reads.take_unique_labels() {
            self.record_seek(&NodeFilter { labels: vec![label], equal: Vec::new() }, None);
        }
    }
}
