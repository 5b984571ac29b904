//! Looks up nodes and relationships by identity or value: the partitions' data, with the write set applied.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_base::hashed::HashMap;
use kotoba_consensus::placement::PartitionId;
use kotoba_graph::{
    Cid,
    mvcc::{Found, Identity, ReadOp, ReadResponse},
};
use kotoba_query::{Monitor as _, Node, NodeFilter, NodeId, Relationship, RelationshipId};
use kotoba_rpc::error::ClusterError;

use super::requests::{Blocks, NAMED_MAX, PartitionRead};
use crate::{Transaction, statement::values, supervision::reservation::cluster_error};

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
    pub(crate) async fn living(&mut self, ids: BTreeSet<Identity>) -> Result<Vec<Found>, ClusterError> {
        self.read_nodes(ids, Blocks::Wanted).await
    }

    async fn read_nodes(
        &mut self,
        ids: BTreeSet<Identity>,
        blocks: Blocks,
    ) -> Result<Vec<Found>, ClusterError> {
        let mut found = self.read_stored_nodes(ids, blocks).await?;
        found.retain(|found| !found.deleted);
        Ok(found)
    }

    /// Like [`Self::living`], with the deleted nodes.
    pub(crate) async fn read_with_tombstones(
        &mut self,
        ids: BTreeSet<Identity>,
    ) -> Result<Vec<Found>, ClusterError> {
        self.read_stored_nodes(ids, Blocks::Wanted).await
    }

    async fn read_stored_nodes(
        &mut self,
        ids: BTreeSet<Identity>,
        blocks: Blocks,
    ) -> Result<Vec<Found>, ClusterError> {
        let mut by_partition: BTreeMap<PartitionId, Vec<Identity>> = BTreeMap::new();
        for id in ids {
            by_partition.entry(self.manager.partition_of_node(&Cid::from_digest(id))).or_default().push(id);
        }
        let mut requests = Vec::new();
        for (partition, ids) in by_partition {
            requests.extend(
                ids.chunks(bound!(NAMED_MAX))
                    .map(|named| PartitionRead::new(partition, ReadOp::Nodes(named.to_vec()))),
            );
        }
        Ok(self.ask_for(requests, blocks).await?.into_iter().flat_map(|answer| answer.found).collect())
    }

    /// Like [`Self::living`], decoded and in the order of `ids`. Without its block a node has only its identity.
    pub(crate) async fn stored_nodes(
        &mut self,
        ids: &[Identity],
        blocks: Blocks,
    ) -> Result<Vec<Option<LiveNode>>, ClusterError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let (stored, mut page) =
            (self.read_nodes(ids.iter().copied().collect(), blocks).await?, self.page_memory());
        page.add_found(&stored)?;
        let mut read = HashMap::default();
        for found in stored {
            let node = match blocks {
                Blocks::Wanted => page.node(&found)?,
                Blocks::Unread => Node::bare(NodeId(found.identity)),
            };
            read.insert(found.identity, LiveNode { node, generation: found.generation });
        }
        Ok(ids.iter().map(|id| read.get(id).cloned()).collect())
    }

    /// Edges by identity, each with its source if that is known. For any other, every partition is read.
    pub(crate) async fn edges(
        &mut self,
        ids: BTreeMap<Identity, Option<Identity>>,
    ) -> Result<Vec<Found>, ClusterError> {
        let mut by_partition = BTreeMap::<Option<PartitionId>, Vec<Identity>>::new();
        for (id, source) in ids {
            let partition = source.map(|source| self.manager.partition_of_node(&Cid::from_digest(source)));
            by_partition.entry(partition).or_default().push(id);
        }
        let mut rounds = vec![Vec::new()];
        for (partition, ids) in by_partition {
            for question in ids.chunks(bound!(NAMED_MAX)).map(|named| ReadOp::Edges(named.to_vec())) {
                match partition {
                    Some(partition) => rounds[0].push(PartitionRead::new(partition, question)),
                    None => rounds.push(self.everywhere(question)),
                }
            }
        }
        let (mut found, mut memory) = (Vec::new(), self.page_memory());
        for requests in rounds.into_iter().filter(|requests| !requests.is_empty()) {
            let answers = self.ask(requests).await?;
            memory.add_answers(&answers)?;
            found.extend(self.with_living_targets(answers).await?);
        }
        Ok(found)
    }

    pub(crate) fn everywhere(&self, question: ReadOp) -> Vec<PartitionRead> {
        let question = Arc::new(question);
        let partitions = self.manager.partitions().filter(|partition| self.may_find(*partition, &question));
        partitions.map(|partition| PartitionRead::new(partition, Arc::clone(&question))).collect()
    }

    /// The edges in the responses whose targets are live, in the generation that the edge belongs to.
    pub(crate) async fn with_living_targets(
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
            .filter_map(|((life, found), target)| (target?.generation == life).then_some(found))
            .collect())
    }

    /// For each filter, the nodes that pass it, in batched requests.
    pub(crate) async fn nodes_like_each(
        &mut self,
        filters: &[NodeFilter],
    ) -> Result<Vec<Vec<Arc<Node>>>, ClusterError> {
        let (mut found, mut memory) = (vec![Vec::new(); filters.len()], self.page_memory());
        for (filters, found) in
            filters.chunks(2 * bound!(NAMED_MAX)).zip(found.chunks_mut(2 * bound!(NAMED_MAX)))
        {
            let requests = self.everywhere(ReadOp::NodesLike(filters.iter().map(values::filter).collect()));
            let mut requests: Vec<_> =
                requests.into_iter().map(|ask| PartitionRead { limit: bound!(FOUND_MAX), ..ask }).collect();
            while !requests.is_empty() {
                let answers = self.ask(requests.clone()).await?;
                for stored in answers.iter().flat_map(|answer| &answer.found) {
                    self.activity.check().map_err(cluster_error)?;
                    let (node, of) = (values::node(stored)?, stored.of as usize);
                    if (!self.write_set.nodes.contains_key(&stored.identity) || mutant!(M252))
                        && values::passes(&node, &filters[of])
                    {
                        memory.add(values::node_bytes(&node)).map_err(cluster_error)?;
                        found[of].push(node);
                    }
                }
                requests = rest_of(requests, &answers);
            }
        }
        for (found, filter) in found.iter_mut().zip(filters) {
            found.extend(self.write_set.nodes_like(filter));
            memory.add(size_of_val(&found[..])).map_err(cluster_error)?;
        }
        Ok(found)
    }

    pub(crate) async fn nodes_named(
        &mut self,
        ids: &[NodeId],
    ) -> Result<Vec<Option<Arc<Node>>>, ClusterError> {
        let unknown: Vec<_> =
            ids.iter().map(|id| id.0).filter(|id| !self.write_set.nodes.contains_key(id)).collect();
        let mut stored = self.stored_nodes(&unknown, Blocks::Wanted).await?.into_iter();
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
        .filter_map(|(ask, answer)| Some(PartitionRead { after: Some(answer.resume.clone()?), ..ask }))
        .collect()
}
