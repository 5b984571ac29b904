//! Looks up nodes and relationships by identity or value: the partitions' data, with the write set applied.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_base::hashed::HashMap;
use kotoba_error::ClusterError;
use kotoba_graph::mvcc::{Found, Identity, ReadOp, ReadResponse};
use kotoba_placement::PartitionId;
use kotoba_query::{Node, NodeFilter, NodeId, Relationship, RelationshipId};

use crate::{
    Transaction,
    errors::cluster_error,
    memory::Reservation,
    reader::{Blocks, NAMED_MAX, PartitionRead},
    values,
};

/// Nodes in one partition's response to lookups.
const FOUND_MAX: u32 = 1024;

/// A live node, with its generation.
#[derive(Clone, Debug)]
pub(crate) struct LiveNode {
    pub(crate) node: Arc<Node>,
    pub(crate) generation: u64,
}

impl Transaction {
    /// Reads live nodes by identity from the partitions, without the write set.
    pub async fn living(&mut self, ids: BTreeSet<Identity>) -> Result<Vec<Found>, ClusterError> {
        let mut found = self.read_with_tombstones(ids).await?;
        found.retain(|found| !found.deleted);
        Ok(found)
    }

    /// Like [`Self::living`], with the deleted nodes.
    pub async fn read_with_tombstones(
        &mut self,
        ids: BTreeSet<Identity>,
    ) -> Result<Vec<Found>, ClusterError> {
        Ok(self
            .fetch(self.node_requests(ids))
            .await?
            .into_iter()
            .flat_map(|response| response.found)
            .collect())
    }

    fn node_requests(&self, ids: BTreeSet<Identity>) -> Vec<PartitionRead> {
        let mut by_partition: BTreeMap<PartitionId, Vec<Identity>> = BTreeMap::new();
        for id in ids {
            by_partition.entry(self.environment.partition_of(&id)).or_default().push(id);
        }
        let mut requests = Vec::new();
        for (partition, ids) in by_partition {
            requests.extend(
                ids.chunks(bound!(NAMED_MAX))
                    .map(|named| PartitionRead::new(partition, ReadOp::Nodes(named.to_vec()))),
            );
        }
        requests
    }

    /// The live nodes of the snapshot, in the order of `ids`. Without its block a node has only its identity.
    pub(crate) async fn stored_nodes(
        &mut self,
        ids: &[Identity],
        blocks: Blocks,
    ) -> Result<Vec<Option<LiveNode>>, ClusterError> {
        self.record_nodes(ids.iter().copied());
        self.snapshot_nodes(ids, blocks).await
    }

    /// Like [`Self::stored_nodes`], for an access path that records its own reads. The nodes come from the projection, the cache or the
    /// store.
    pub(super) async fn snapshot_nodes(
        &mut self,
        ids: &[Identity],
        blocks: Blocks,
    ) -> Result<Vec<Option<LiveNode>>, ClusterError> {
        let (snapshot, mut page) = (self.writer_projection(), self.page_memory());
        let decode = |found: &Found, page: &mut Reservation| {
            let node =
                if blocks == Blocks::Wanted { page.node(found)? } else { Node::bare(NodeId(found.identity)) };
            Ok::<_, ClusterError>(LiveNode { node, generation: found.generation })
        };
        let (mut read, mut missing) = (HashMap::default(), BTreeSet::new());
        for id in ids {
            if read.contains_key(id) {
                continue;
            }
            if let Some(snapshot) = &snapshot {
                let Some(dense) = snapshot.projection.find_node(NodeId(*id)) else { continue };
                let node = if blocks == Blocks::Wanted {
                    snapshot.projection.node(dense).map(Arc::new)
                } else {
                    Some(Node::bare(NodeId(*id)))
                };
                if let Some(node) = node {
                    page.add(values::node_bytes(&node)).map_err(cluster_error)?;
                    read.insert(*id, LiveNode { node, generation: snapshot.generation(id) });
                    continue;
                }
            }
            match self.cache.node(id) {
                Some(found) => _ = read.insert(*id, decode(found, &mut page)?),
                None => _ = missing.insert(*id),
            }
        }
        let requests = self.node_requests(missing);
        let responses = self.fetch_unrecorded(&requests, blocks).await?;
        page.add_answers(&responses)?;
        for found in responses.into_iter().flat_map(|response| response.found).filter(|found| !found.deleted)
        {
            read.insert(found.identity, decode(&found, &mut page)?);
        }
        Ok(ids.iter().map(|id| read.get(id).cloned()).collect())
    }

    /// Edges by identity, each with its source if that is known. For any other, every partition is read.
    pub async fn edges(
        &mut self,
        ids: BTreeMap<Identity, Option<Identity>>,
    ) -> Result<Vec<Found>, ClusterError> {
        let mut by_partition = BTreeMap::<Option<PartitionId>, Vec<Identity>>::new();
        for (id, source) in ids {
            let partition = source.map(|source| self.environment.partition_of(&source));
            by_partition.entry(partition).or_default().push(id);
        }
        let mut rounds = vec![Vec::new()];
        for (partition, ids) in by_partition {
            for read_op in ids.chunks(bound!(NAMED_MAX)).map(|named| ReadOp::Edges(named.to_vec())) {
                match partition {
                    Some(partition) => rounds[0].push(PartitionRead::new(partition, read_op)),
                    None => rounds.push(self.everywhere(read_op)),
                }
            }
        }
        let (mut found, mut memory) = (Vec::new(), self.page_memory());
        for requests in rounds.into_iter().filter(|requests| !requests.is_empty()) {
            let answers = self.fetch(requests).await?;
            memory.add_answers(&answers)?;
            found.extend(self.with_live_targets(answers).await?);
        }
        Ok(found)
    }

    /// The edges in the responses whose targets are live, in the generation that the edge belongs to.
    pub async fn with_live_targets(
        &mut self,
        answers: Vec<ReadResponse>,
    ) -> Result<Vec<Found>, ClusterError> {
        let (mut edges, mut targets) = (Vec::new(), Vec::new());
        for found in answers.into_iter().flat_map(|answer| answer.found) {
            if let Some(edge) = found.edge.as_ref().filter(|_| !found.deleted) {
                targets.push(edge.target);
                edges.push((edge.target_generation, found));
            }
        }
        let edges = edges.into_iter().zip(self.stored_nodes(&targets, Blocks::Unread).await?);
        Ok(edges
            .filter_map(|((generation, found), target)| (target?.generation == generation).then_some(found))
            .collect())
    }

    /// For each filter, the nodes that pass it, in batched requests.
    pub(crate) async fn nodes_like_each(
        &mut self,
        filters: &[NodeFilter],
    ) -> Result<Vec<Vec<Arc<Node>>>, ClusterError> {
        let (mut all, mut memory) = (Vec::with_capacity(filters.len()), self.page_memory());
        for filters in filters.chunks(2 * bound!(NAMED_MAX)) {
            self.supervisor.check().map_err(cluster_error)?;
            let local = self.seek_locally(filters).await?;
            memory
                .add(local.iter().flatten().flatten().map(|node| values::node_bytes(node)).sum())
                .map_err(cluster_error)?;
            let open = Vec::from_iter(
                filters.iter().zip(&local).filter(|(_, found)| found.is_none()).map(|(filter, _)| filter),
            );
            let mut stored = self.seek_everywhere(&open, &mut memory).await?.into_iter();
            for (found, filter) in local.into_iter().zip(filters) {
                let mut found = found.or_else(|| stored.next()).unwrap_or_default();
                found.retain(|node| {
                    !self.write_set.nodes.contains_key(&node.id.0) || mutant!(SeekReturnsOverwrittenNodes)
                });
                found.extend(self.write_set.nodes_like(filter));
                memory.add(size_of_val(&found[..])).map_err(cluster_error)?;
                all.push(found);
            }
        }
        Ok(all)
    }

    async fn seek_everywhere(
        &mut self,
        filters: &[&NodeFilter],
        memory: &mut Reservation,
    ) -> Result<Vec<Vec<Arc<Node>>>, ClusterError> {
        if filters.is_empty() {
            return Ok(Vec::new());
        }
        let requests =
            self.everywhere(ReadOp::NodesLike(filters.iter().copied().map(values::filter).collect()));
        let mut requests: Vec<_> = requests
            .into_iter()
            .map(|request| PartitionRead { limit: bound!(FOUND_MAX), ..request })
            .collect();
        let (mut found, mut is_miss) = (vec![Vec::new(); filters.len()], true);
        while !requests.is_empty() {
            let responses = self.fetch(requests.clone()).await?;
            for stored in responses.iter().flat_map(|response| &response.found) {
                self.supervisor.check().map_err(cluster_error)?;
                let (node, of) = (values::node(stored)?, stored.of as usize);
                is_miss = false;
                if values::passes(&node, filters[of]) {
                    memory.add(values::node_bytes(&node)).map_err(cluster_error)?;
                    found[of].push(node);
                }
            }
            requests = rest_of(requests, &responses);
        }
        if let ([filter], true) = (filters, is_miss && self.may_write()) {
            self.cache.add_miss(values::filter(filter));
        }
        Ok(found)
    }

    pub async fn nodes_named(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, ClusterError> {
        self.record_nodes(ids.iter().map(|id| id.0));
        self.unrecorded_nodes_named(ids).await
    }

    pub(crate) async fn unrecorded_nodes_named(
        &mut self,
        ids: &[NodeId],
    ) -> Result<Vec<Option<Arc<Node>>>, ClusterError> {
        let unknown: Vec<_> =
            ids.iter().map(|id| id.0).filter(|id| !self.write_set.nodes.contains_key(id)).collect();
        let mut stored = self.snapshot_nodes(&unknown, Blocks::Wanted).await?.into_iter();
        let node = |id: &NodeId| match self.write_set.nodes.get(&id.0) {
            Some(changed) => changed.now.clone(),
            None => stored.next().flatten().map(|living| living.node),
        };
        Ok(ids.iter().map(node).collect())
    }

    pub(crate) async fn edges_named(
        &mut self,
        ids: &[(Option<NodeId>, RelationshipId)],
    ) -> Result<Vec<Option<Arc<Relationship>>>, ClusterError> {
        let unknown = ids.iter().filter(|(_, id)| !self.write_set.edges.contains_key(&id.0));
        let unknown = unknown.map(|(source, id)| (id.0, source.map(|source| source.0))).collect();
        let (mut read, mut memory) = (BTreeMap::new(), self.page_memory());
        for found in self.edges(unknown).await? {
            read.insert(found.identity, memory.relationship(&found)?);
        }
        let edge = |(_, id): &(_, RelationshipId)| match self.write_set.edges.get(&id.0) {
            Some(changed) => changed.now.clone(),
            None => read.get(&id.0).cloned(),
        };
        Ok(ids.iter().map(edge).collect())
    }
}

/// The requests for the next pages of the responses that have more.
pub(super) fn rest_of(requests: Vec<PartitionRead>, answers: &[ReadResponse]) -> Vec<PartitionRead> {
    requests
        .into_iter()
        .zip(answers)
        .filter_map(|(request, answer)| {
            Some(PartitionRead { after: Some(answer.resume.clone()?), ..request })
        })
        .collect()
}
