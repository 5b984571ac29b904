//! The labels, types and property keys in use.

use std::sync::Arc;

use kotoba_base::hashed::HashSet;
use kotoba_error::ClusterError;
use kotoba_graph::mvcc::{Names, ReadOp};
use kotoba_placement::PartitionId;
use kotoba_query::Schema;

use crate::{Transaction, access::lookup::rest_of, errors::cluster_error, reader::PartitionRead};

/// Partitions that are asked for their names at a time. The first such request makes a partition read many rows.
const PARTITIONS_AT_ONCE: usize = 16;
/// Edges in one page of a search for names.
const PAGE_EDGES: u32 = 1024;

impl Transaction {
    /// All labels, types and property keys.
    pub(crate) async fn names(&mut self) -> Result<Schema, ClusterError> {
        let (mut schema, shared) = (Schema::default(), |name: String| Arc::from(name));
        for of_edges in [false, true] {
            for requests in self.everywhere(ReadOp::Names { of_edges }).chunks(PARTITIONS_AT_ONCE) {
                let Names { labels, properties } = self.stored_names(requests.to_vec()).await?;
                let tags = if of_edges { &mut schema.kinds } else { &mut schema.labels };
                tags.extend(labels.into_iter().map(shared));
                schema.property_names.extend(properties.into_iter().map(shared));
            }
        }
        for node in self.write_set.living_nodes() {
            schema.labels.extend(node.labels.iter().cloned());
            schema.property_names.extend(node.properties.keys().cloned());
        }
        for edge in self.write_set.new_edges() {
            schema.kinds.insert(Arc::clone(&edge.kind));
            schema.property_names.extend(edge.properties.keys().cloned());
        }
        Ok(schema)
    }

    async fn stored_names(&mut self, mut requests: Vec<PartitionRead>) -> Result<Names, ClusterError> {
        let mut names = Names::default();
        while !requests.is_empty() {
            let responses = self.fetch(requests.clone()).await?;
            // A single write deletes a node without its incoming edges, which other partitions still have.
            let live = self.with_live_targets(responses.clone()).await?;
            let live: HashSet<_> = live.into_iter().map(|edge| edge.identity).collect();
            for (request, response) in requests.iter().zip(&responses) {
                let mut own = response.names.clone();
                if response.found.iter().any(|edge| !live.contains(&edge.identity))
                    && !mutant!(DanglingEdgeKeepsNames)
                {
                    own = self.of_live_edges(request.partition, own).await?;
                }
                names.labels.append(&mut own.labels);
                names.properties.append(&mut own.properties);
            }
            requests = rest_of(requests, &responses);
        }
        Ok(names)
    }

    /// Those of the names that a live edge of the partition has. The scan ends when it has seen them all.
    async fn of_live_edges(&mut self, partition: PartitionId, names: Names) -> Result<Names, ClusterError> {
        let (mut unseen, mut seen) = (names, Names::default());
        let edges = PartitionRead::new(partition, ReadOp::EdgesLike(Vec::new()));
        let mut requests = vec![PartitionRead { limit: bound!(PAGE_EDGES), ..edges }];
        while !requests.is_empty() && unseen != Names::default() {
            self.supervisor.check().map_err(cluster_error)?;
            let (responses, mut memory) = (self.fetch(requests.clone()).await?, self.page_memory());
            memory.add_answers(&responses)?;
            requests = rest_of(requests, &responses);
            for found in self.with_live_targets(responses).await? {
                let edge = memory.relationship(&found)?;
                seen.labels.extend(unseen.labels.take(&*edge.kind));
                seen.properties
                    .extend(edge.properties.keys().filter_map(|key| unseen.properties.take(&**key)));
            }
        }
        Ok(seen)
    }
}
