//! The relationships between known nodes. Neither the cost nor the read set includes the other relationships of a hub.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_error::ClusterError;
use kotoba_graph::mvcc::{Ends, Found, Identity, ReadOp};
use kotoba_placement::PartitionId;
use kotoba_query::{Direction, NodeId, Relationship, RelationshipsBetween};

use super::projected::SCAN_LOOKUPS;
use crate::{
    Transaction,
    reader::{Blocks, PartitionRead},
};

/// Relationships of a node that the store is asked for, in search of those with one other node.
const PROBED_EDGES: usize = 64;

impl Transaction {
    /// For each of some pairs, the relationships from its first node to its second. `None`: both ends have many, and there is no projection.
    pub(crate) async fn edges_between(
        &mut self,
        pairs: &[[NodeId; 2]],
        kinds: &[Arc<str>],
    ) -> Result<Option<RelationshipsBetween>, ClusterError> {
        let mut stored = Vec::from_iter(
            pairs.iter().copied().filter(|ends| !ends.iter().any(|end| self.write_set.has_created(&end.0))),
        );
        stored.sort_unstable();
        stored.dedup();
        let mut edges = None;
        for (lookups, direction) in [(stored.len(), Direction::Out), (SCAN_LOOKUPS, Direction::In)] {
            edges = match self.projection_for(lookups).await {
                Some(snapshot) => {
                    let ids = Vec::from_iter(
                        stored
                            .iter()
                            .flat_map(|ends| snapshot.projection.relationships_between(*ends, kinds)),
                    );
                    Some(self.projected_edges(&snapshot.projection, &ids).await?)
                }
                None => self.probe_store(&stored, kinds, direction).await?,
            };
            if edges.is_some() {
                break;
            }
        }
        let Some(edges) = edges else { return Ok(None) };
        self.record_between(&stored, kinds);
        let mut edges = Vec::from_iter(edges.into_iter().flatten());
        edges.sort_by_key(|edge| [edge.start, edge.end]);
        let of_pair = |ends: &[NodeId; 2]| {
            let rest = &edges[edges.partition_point(|edge| [edge.start, edge.end] < *ends)..];
            let new = self
                .write_set
                .new_edges_between(*ends)
                .filter(|edge| kinds.is_empty() || kinds.contains(&edge.kind));
            rest.iter().take_while(|edge| [edge.start, edge.end] == *ends).chain(new).cloned().collect()
        };
        Ok(Some(pairs.iter().map(of_pair).collect()))
    }

    /// Looks among the edges that leave the sources of some sorted pairs, or enter their targets. `None`: those are too many.
    async fn probe_store(
        &mut self,
        pairs: &[[NodeId; 2]],
        kinds: &[Arc<str>],
        direction: Direction,
    ) -> Result<Option<Vec<Option<Arc<Relationship>>>>, ClusterError> {
        let mut groups = BTreeMap::<Option<PartitionId>, BTreeSet<Identity>>::new();
        for [NodeId(source), NodeId(target)] in pairs {
            let (partition, node) = if direction == Direction::Out {
                (Some(self.environment.partition_of(source)), source)
            } else {
                (None, target)
            };
            groups.entry(partition).or_default().insert(*node);
        }
        let mut requests = Vec::new();
        for (partition, nodes) in groups {
            let edges = bound!(PROBED_EDGES, 2) * nodes.len();
            let ends = Ends {
                nodes: nodes.into_iter().collect(),
                labels: kinds.iter().map(ToString::to_string).collect(),
            };
            let reads = match partition {
                Some(partition) => vec![PartitionRead::new(partition, ReadOp::Out(ends))],
                None => self.everywhere(ReadOp::In(ends)),
            };
            let limit = (edges / reads.len().max(1)).max(bound!(PROBED_EDGES, 2)) as u32;
            requests.extend(reads.into_iter().map(|read| PartitionRead { limit, ..read }));
        }
        let mut responses = self.fetch_unrecorded(&requests, Blocks::Wanted).await?;
        if responses.iter().any(|response| response.resume.is_some()) {
            return Ok(None);
        }
        let is_wanted = |found: &Found| {
            found
                .edge
                .as_ref()
                .is_some_and(|edge| pairs.binary_search(&[edge.source, edge.target].map(NodeId)).is_ok())
        };
        responses.iter_mut().for_each(|response| response.found.retain(is_wanted));
        let (found, mut memory) = (self.with_live_targets(responses).await?, self.page_memory());
        found
            .iter()
            .map(|found| Ok(self.write_set.edge(memory.relationship(found)?)))
            .collect::<Result<_, _>>()
            .map(Some)
    }
}
