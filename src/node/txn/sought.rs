//! Look-ups by value in a cluster of one node, whose watches know which nodes may have a value.
//!
//! Only those are read. All other partitions are asked when a commit needs answers to compare.

use std::sync::Arc;

use super::{Transaction, values};
use crate::{
    error::ClusterError,
    graph::{Cid, look::Identity},
    placement::PartitionId,
    query::{Node, NodeFilter},
    raft::Index,
};

impl Transaction {
    /// The nodes that pass a filter, where they can be found that way.
    pub(super) async fn seek(&mut self, filter: &NodeFilter) -> Result<Option<Vec<Arc<Node>>>, ClusterError> {
        if filter.equal.is_empty() || filter.labels.is_empty() || !(self.is_alone || self.enter_all().await) {
            return Ok(None);
        }
        let asked = values::filter(filter);
        let Some(candidates) = self.shell.coordinator.reads.candidates(&mut self.shell.partitions(), &asked)
        else {
            return Ok(None);
        };
        let were_read: Vec<_> =
            candidates.iter().map(|id| self.reads.keys.has_node(self.home_of(id).group(), id)).collect();
        let (stored, mut nodes) = (self.stored_nodes(&candidates).await?, Vec::new());
        for ((id, was_read), living) in candidates.iter().zip(were_read).zip(stored) {
            match living {
                _ if self.changes.nodes.contains_key(id) => {}
                Some(living) if values::passes(&living.node, filter) => nodes.push(living.node),
                // One of another label, say. It may change as it likes: the filter is asked again.
                _ if !was_read => {
                    self.reads.remove_node(self.home_of(id), id);
                    self.changes.forget_base(id);
                }
                _ => {}
            }
        }
        nodes.extend(self.changes.nodes_like(filter));
        if !self.is_read_only {
            self.record_seek(asked);
        }
        Ok(Some(nodes))
    }

    fn home_of(&self, node: &Identity) -> PartitionId {
        self.shell.home_of(&Cid::from_digest(*node))
    }

    /// Returns whether this node has let the reader into all partitions, and holds what it is to see.
    async fn enter_all(&mut self) -> bool {
        if self.is_in_all || !self.shell.is_alone() {
            return self.is_in_all;
        }
        let known = |partition: &PartitionId| self.admitted.get(&partition.group()).copied();
        let partitions: Vec<_> = self
            .shell
            .partitions()
            .map(|partition| (partition, known(&partition).unwrap_or(Index::ZERO)))
            .collect();
        let admitted = Box::pin(self.shell.admit(&partitions, self.number, self.shell.calm.get())).await;
        for ((partition, _), admitted) in partitions.iter().zip(admitted) {
            let Ok(admitted) = admitted else { return false };
            self.admitted.insert(partition.group(), admitted);
        }
        self.is_in_all = true;
        true
    }
}
