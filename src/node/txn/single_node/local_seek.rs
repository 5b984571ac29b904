//! Seeks by value in a one-node cluster, whose watches know which nodes may have a value.
//!
//! Only those nodes are read. The other partitions are read only if a commit needs results to compare.

use std::sync::Arc;

use crate::{
    error::ClusterError,
    graph::{Cid, mvcc::Identity},
    node::txn::{Locality, Transaction, read::transport::Replicas, statement::values},
    placement::PartitionId,
    query::{Node, NodeFilter},
    raft::Index,
};

impl Transaction {
    /// The nodes that pass a filter, if a local seek can find them.
    pub(crate) async fn seek(&mut self, filter: &NodeFilter) -> Result<Option<Vec<Arc<Node>>>, ClusterError> {
        if filter.equal.is_empty() || filter.labels.is_empty() || !self.admit_everywhere().await {
            return Ok(None);
        }
        let asked = values::filter(filter);
        let Some(candidates) = self.shell.coordinator.reads.candidates(&mut self.shell.partitions(), &asked)
        else {
            return Ok(None);
        };
        let were_read: Vec<_> = candidates
            .iter()
            .map(|id| self.reads.keys.has_node(self.partition_of_node(id).group(), id))
            .collect();
        let (stored, mut nodes) = (self.stored_nodes(&candidates).await?, Vec::new());
        for ((id, was_read), living) in candidates.iter().zip(were_read).zip(stored) {
            match living {
                _ if self.write_set.nodes.contains_key(id) => {}
                Some(living) if values::passes(&living.node, filter) => nodes.push(living.node),
                // A false candidate, say of another label. It leaves the read set: validation covers the filter itself.
                _ if !was_read => {
                    self.reads.remove_node(self.partition_of_node(id), id);
                    self.write_set.forget_base(id);
                }
                _ => {}
            }
        }
        nodes.extend(self.write_set.nodes_like(filter));
        if !self.is_read_only() {
            self.record_seek(asked);
        }
        Ok(Some(nodes))
    }

    fn partition_of_node(&self, node: &Identity) -> PartitionId {
        self.shell.partition_of_node(&Cid::from_digest(*node))
    }

    /// Returns whether this node has admitted the reader to all partitions, and holds its snapshot.
    async fn admit_everywhere(&mut self) -> bool {
        if self.locality != Locality::Distributed || !self.shell.is_alone() {
            return self.locality != Locality::Distributed;
        }
        let known = |partition: &PartitionId| self.admitted.get(&partition.group()).copied();
        let partitions: Vec<_> = self
            .shell
            .partitions()
            .map(|partition| (partition, known(&partition).unwrap_or(Index::ZERO)))
            .collect();
        let admitted = Box::pin(self.shell.admit(
            &partitions,
            self.timestamp,
            self.shell.window.get(),
            Replicas::Leader,
        ))
        .await;
        for ((partition, _), admitted) in partitions.iter().zip(admitted) {
            let Ok(admitted) = admitted else { return false };
            self.admitted.insert(partition.group(), admitted);
        }
        self.locality = Locality::Admitted;
        true
    }
}
