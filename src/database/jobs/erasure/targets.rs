//! Finds the stored entities that a call of `db.erase` names.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    Cid,
    mvcc::{Found, HistoryQuery, Identity, ReadOp},
};
use kotoba_isolation::{Transaction, reader::NAMED_MAX};
use kotoba_query::excerpt;

use crate::{Jobs, Layout};

/// Entities that a message names.
const NAMED_IN_MESSAGE: usize = 5;

/// An entity, as a call names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    Identity(Identity),
    /// The key of a node.
    Key(Arc<str>),
}

impl Target {
    pub fn identity(&self) -> Option<Identity> {
        if let Self::Identity(identity) = self { Some(*identity) } else { None }
    }
}

/// The arguments of a call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Request {
    pub targets: BTreeSet<Target>,
    pub keeps_current: bool,
}

/// The entities that a call's targets resolve to.
#[derive(Debug, Default)]
pub struct ResolvedTargets {
    pub entities: BTreeSet<Identity>,
    pub nodes: usize,
    pub edges: usize,
    /// The database has never had these, or has collected them.
    pub unknown: BTreeSet<Target>,
}

/// The element ids of the first few entities, for a message.
pub fn listed(entities: &BTreeSet<Identity>) -> String {
    let named = entities.iter().take(NAMED_IN_MESSAGE).map(|entity| Cid::from_digest(*entity).to_string());
    Vec::from_iter(named.chain((entities.len() > NAMED_IN_MESSAGE).then(|| "…".to_owned()))).join(", ")
}

impl Jobs<'_> {
    pub async fn resolve_targets(
        self,
        any: &dyn Layout,
        request: &Request,
    ) -> Result<ResolvedTargets, ClusterError> {
        self.across_layouts(any, |layout| async move {
            resolve(&mut *layout.fresh_reader().await?, request).await
        })
        .await
    }
}

async fn resolve(reader: &mut Transaction, request: &Request) -> Result<ResolvedTargets, ClusterError> {
    let (mut resolved, mut named, mut edges) = (ResolvedTargets::default(), BTreeSet::new(), BTreeSet::new());
    for target in &request.targets {
        match target {
            Target::Identity(identity) => _ = named.insert(*identity),
            Target::Key(key) => match node_with_key(reader, key).await? {
                Some(identity) => _ = named.insert(identity),
                None => _ = resolved.unknown.insert(target.clone()),
            },
        }
    }
    for entities in Vec::from_iter(named.iter().copied()).chunks(bound!(NAMED_MAX)) {
        let (nodes, own_edges) = stored_entities(reader, entities).await?;
        let incident =
            if request.keeps_current { Vec::new() } else { stored_edges_of(reader, &nodes).await? };
        edges.extend(own_edges.iter().chain(&incident).map(|edge| edge.identity));
        resolved.entities.extend(nodes.iter().chain(&own_edges).map(|entity| entity.identity));
        resolved.nodes += nodes.len();
    }
    resolved.edges = edges.len();
    resolved.unknown.extend(named.difference(&resolved.entities).copied().map(Target::Identity));
    Ok(resolved)
}

/// Nodes of different kinds may share a key, so it must name only one.
async fn node_with_key(reader: &mut Transaction, key: &str) -> Result<Option<Identity>, ClusterError> {
    let found =
        reader.read_to_end(reader.everywhere(ReadOp::History(HistoryQuery::Keyed(key.to_owned())))).await?;
    let nodes = BTreeSet::from_iter(found.iter().map(|node| node.identity));
    if nodes.len() > 1 {
        let (count, key, nodes) = (nodes.len(), excerpt(key), listed(&nodes));
        let what =
            format!("nothing is erased, because {count} nodes have the key {key:?}: choose among {nodes}");
        return Err(ClusterError::new(ErrorCode::Statement, what));
    }
    Ok(nodes.first().copied())
}

/// The nodes and the edges with these identities, deleted or not.
pub(super) async fn stored_entities(
    reader: &mut Transaction,
    entities: &[Identity],
) -> Result<(Vec<Found>, Vec<Found>), ClusterError> {
    let reads = [ReadOp::Nodes, ReadOp::Edges].map(|read| reader.everywhere(read(entities.to_vec())));
    Ok(reader.read_to_end(reads.concat()).await?.into_iter().partition(|entity| entity.edge.is_none()))
}

/// The edges of all generations of nodes, deleted or not.
pub(super) async fn stored_edges_of(
    reader: &mut Transaction,
    nodes: &[Found],
) -> Result<Vec<Found>, ClusterError> {
    let nodes = BTreeSet::from_iter(nodes.iter().map(|node| node.identity));
    if nodes.is_empty() {
        return Ok(Vec::new());
    }
    let query = HistoryQuery::EndedEdges(nodes.into_iter().map(|node| (node, u64::MAX)).collect());
    reader.read_to_end(reader.everywhere(ReadOp::History(query))).await
}
