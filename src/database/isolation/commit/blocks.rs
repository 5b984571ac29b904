//! Encodes a transaction's blocks: the first blocks of new entities, and the versions that its commit writes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use kotoba_base::{
    level::FeatureLevel,
    limits::{ENTITY_BYTES_MAX, LABEL_BYTES_MAX},
};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    Cid, EdgeBlock, Generation, Marks, NodeBlock, VersionBlock,
    mvcc::Identity,
    numeric_id,
    transaction::{RowKey, Write},
};
use kotoba_placement::PartitionId;
use kotoba_query::{Map, Node, NodeId, Relationship, RelationshipId};

use crate::{
    Transaction,
    commit::CommitError,
    errors::conflict,
    memory::Reservation,
    reader::NAMED_MAX,
    values::{self, to_properties},
    write_set::{Base, EdgePlace},
};

/// Copies of a write that exist while it commits: in the coordinator, its log entry, the log and the messages to replicas.
const COMMIT_COPIES: usize = 6;
/// Of a staged commit, only this many bytes have all those copies at a time.
const COPIED_BYTES_MAX: usize = 4 << 20;

impl Transaction {
    pub(crate) async fn new_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> Result<Arc<Node>, ClusterError> {
        let (stored, types) = to_properties(&properties)?;
        check_names(labels.iter())?;
        let block = NodeBlock { key: Some(self.fresh_key().await?), properties: stored };
        let block = encoded(block.encode_with(&values::marks(&labels, types)))?;
        let id = NodeId(*Cid::of(&block).digest());
        let node = Arc::new(Node { id, labels, properties });
        self.write_set.create_node(&node, block);
        Ok(node)
    }

    /// Without a key, the edge gets a fresh one.
    pub async fn new_edge(
        &mut self,
        kind: Arc<str>,
        [start, end]: [NodeId; 2],
        properties: Map,
        key: Option<String>,
    ) -> Result<Arc<Relationship>, ClusterError> {
        let (stored, types) = to_properties(&properties)?;
        check_names(std::iter::once(&kind))?;
        let generations = self.generations_of([start, end]).await?;
        let block = EdgeBlock {
            label: kind.to_string(),
            source: Cid::from_digest(start.0),
            target: Cid::from_digest(end.0),
            source_generation: generations[0],
            target_generation: generations[1],
            properties: stored,
        };
        let key = if let Some(key) = key { key } else { self.fresh_key().await? };
        let marks = Marks { edge_key: Some(key), types, ..Marks::default() };
        let block = encoded(block.encode_with(&marks))?;
        let id = RelationshipId(*Cid::of(&block).digest());
        let edge = Arc::new(Relationship { id, kind, start, end, properties });
        self.write_set.create_edge(&edge, block);
        Ok(edge)
    }

    /// A key that tells otherwise equal entities apart, and carries the numeric id.
    async fn fresh_key(&mut self) -> Result<String, ClusterError> {
        if let Some(key) = self.write_set.keys.reuse() {
            return Ok(key);
        }
        let key = self.environment.entity_key().await?;
        self.write_set.keys.push(&key);
        Ok(key)
    }

    /// The generations of a new edge's endpoints.
    async fn generations_of(&mut self, nodes: [NodeId; 2]) -> Result<[Generation; 2], ClusterError> {
        // The transaction depends on the endpoints being live.
        self.record_nodes(nodes.map(|node| node.0));
        if let Some(snapshot) = self.writer_projection()
            && nodes.iter().all(|node| {
                self.write_set.has_created(&node.0) || snapshot.projection.find_node(*node).is_some()
            })
        {
            return Ok(nodes.map(|node| Generation(snapshot.generation(&node.0))));
        }
        let is_known = |this: &Self, node: &NodeId| {
            this.write_set.has_created(&node.0) || this.write_set.base(&node.0).is_some()
        };
        let unknown: BTreeSet<Identity> =
            nodes.iter().filter(|node| !is_known(self, node)).map(|node| node.0).collect();
        if !unknown.is_empty() {
            self.living(unknown).await?.iter().for_each(|found| self.write_set.keep_base(found));
        }
        let mut generations = [Generation::FIRST; 2];
        for (generation, node) in generations.iter_mut().zip(nodes) {
            if !self.write_set.has_created(&node.0) {
                let is_revived = self.write_set.is_revived(&node.0);
                let base =
                    self.write_set.base(&node.0).filter(|base| !base.deleted || is_revived).ok_or_else(
                        || {
                            let cid = Cid::from_digest(node.0);
                            ClusterError::new(
                                ErrorCode::EndpointMissing,
                                format!("node {cid} of a relationship is deleted"),
                            )
                        },
                    )?;
                *generation = Generation(base.generation + u64::from(is_revived));
            }
        }
        Ok(generations)
    }

    /// What the commit writes, by partition.
    pub(crate) async fn writes(
        &mut self,
        memory: &mut Reservation,
    ) -> Result<BTreeMap<PartitionId, Vec<Write>>, CommitError> {
        self.read_bases().await?;
        let mut writes: BTreeMap<PartitionId, Vec<Write>> = BTreeMap::new();
        let copied_max = COMMIT_COPIES * COPIED_BYTES_MAX;
        let mut charge = |write: &Write| {
            memory.add(if memory.bytes() < copied_max { COMMIT_COPIES * write.size() } else { write.size() })
        };
        for (identity, changed) in &self.write_set.nodes {
            let cid = Cid::from_digest(*identity);
            let now = changed.now.as_ref().map(|node| (&node.properties, Some(&node.labels)));
            let write = self.write(cid, RowKey::node(cid), changed.first.as_ref(), changed.is_first, now)?;
            if let Some(write) = write {
                charge(&write)?;
                writes.entry(self.environment.partition_of(identity)).or_default().push(write);
            }
        }
        for (identity, changed) in &self.write_set.edges {
            let Some(EdgePlace { source, kind: label, .. }) = &changed.place else { continue };
            let (cid, source) = (Cid::from_digest(*identity), Cid::from_digest(*source));
            let now = changed.now.as_ref().map(|edge| (&edge.properties, None));
            let place = RowKey::edge(source, label, cid);
            let write = self.write(cid, place, changed.first.as_ref(), changed.is_first, now)?;
            if let Some(write) = write {
                charge(&write)?;
                writes.entry(self.environment.partition_of(source.digest())).or_default().push(write);
            }
        }
        // In the order of their rows, so that each chunk reads and writes one range of the store.
        writes.values_mut().for_each(|writes| writes.sort_unstable_by(|a, b| a.place.cmp(&b.place)));
        Ok(writes)
    }

    /// Rereads the base versions that the write set has not kept.
    async fn read_bases(&mut self) -> Result<(), ClusterError> {
        let lacks = |first: &Option<Bytes>, identity: &Identity| {
            first.is_none() && self.write_set.base(identity).is_none()
        };
        let nodes = self.write_set.nodes.iter().filter(|(identity, changed)| lacks(&changed.first, identity));
        let nodes: Vec<Identity> = nodes.map(|(identity, _)| *identity).collect();
        let edges = self.write_set.edges.iter().filter(|(identity, changed)| lacks(&changed.first, identity));
        let edges: Vec<_> =
            edges.map(|(id, changed)| (*id, changed.place.as_ref().map(|place| place.source))).collect();
        for nodes in nodes.chunks(8 * bound!(NAMED_MAX)) {
            self.living(nodes.iter().copied().collect())
                .await?
                .iter()
                .for_each(|found| self.write_set.keep_base(found));
        }
        for edges in edges.chunks(8 * bound!(NAMED_MAX)) {
            self.edges(edges.iter().copied().collect())
                .await?
                .iter()
                .for_each(|found| self.write_set.keep_base(found));
        }
        Ok(())
    }

    fn write(
        &self,
        identity: Cid,
        place: RowKey,
        first: Option<&Bytes>,
        is_first: bool,
        now: Option<(&Map, Option<&BTreeSet<Arc<str>>>)>,
    ) -> Result<Option<Write>, ClusterError> {
        let version = |base: Base, now: Option<(&Map, Option<&BTreeSet<Arc<str>>>)>| {
            let (mut properties, types) =
                now.map_or_else(|| Ok(Default::default()), |(now, _)| to_properties(now))?;
            for name in self.write_set.nulls(identity.digest()).iter().filter(|_| now.is_some()) {
                properties.entry(name.clone()).or_insert(kotoba_graph::Value::Null);
            }
            let labels = now.and_then(|(_, labels)| labels).unwrap_or(const { &BTreeSet::new() });
            let block = VersionBlock {
                identity,
                previous: Cid::from_digest(base.version),
                generation: Generation(base.generation),
                deleted: now.is_none(),
                properties,
            };
            encoded(block.encode_with(&values::marks(labels, types))).map(|block| block.to_vec())
        };
        let write = |block: Vec<u8>, then: Option<Vec<u8>>| {
            std::iter::once(&block).chain(&then).try_for_each(|block| check_size(block))?;
            Ok(Some(Write { place, block, then }))
        };
        match (first, now) {
            // Created and deleted within the transaction.
            (Some(_), None) => Ok(None),
            (Some(first), Some(_)) if is_first && self.write_set.nulls(identity.digest()).is_empty() => {
                write(first.to_vec(), None)
            }
            (Some(first), now) => {
                // The first block has a state that was never committed, so from feature level 11 it stays on the coordinator.
                // A replay during an upgrade reuses the keys of its first attempt, which may have no ids.
                let has_level = self.options.level >= FeatureLevel::ASSIGNED_IDS;
                let (first, previous) = match numeric_id::without_content(first).filter(|_| has_level) {
                    Some(outline) => (outline.into(), VersionBlock::NO_PREVIOUS),
                    None => (first.to_vec(), identity),
                };
                let base =
                    Base { version: *previous.digest(), generation: Generation::FIRST.0, deleted: false };
                write(first, Some(version(base, now)?))
            }
            (None, now) => {
                let base = self.write_set.base(identity.digest()).ok_or_else(conflict)?;
                match (self.write_set.is_revived(identity.digest()), now) {
                    (true, None) => Ok(None),
                    (true, now) => {
                        write(version(Base { generation: base.generation + 1, ..base }, now)?, None)
                    }
                    (false, now) => write(version(base, now)?, None),
                }
            }
        }
    }
}

fn encoded(block: Result<Bytes, kotoba_graph::ValueError>) -> Result<Bytes, ClusterError> {
    block.map_err(|error| ClusterError::new(ErrorCode::Statement, error.to_string()))
}

/// Replicas skip an entry with a larger block, and return no outcome.
fn check_size(block: &[u8]) -> Result<(), ClusterError> {
    if block.len() <= ENTITY_BYTES_MAX {
        return Ok(());
    }
    let what = format!(
        "a node or relationship would have {} bytes, and {ENTITY_BYTES_MAX} are possible",
        block.len()
    );
    Err(ClusterError::new(ErrorCode::TooLarge, what))
}

pub(crate) fn check_names<'a>(mut names: impl Iterator<Item = &'a Arc<str>>) -> Result<(), ClusterError> {
    match names.find(|name| name.is_empty() || name.len() > LABEL_BYTES_MAX) {
        None => Ok(()),
        Some(name) => {
            let what =
                format!("a label or type has {} bytes, 1 to {LABEL_BYTES_MAX} are possible", name.len());
            Err(ClusterError::new(ErrorCode::TooLarge, what))
        }
    }
}
