//! A graph in memory, for tests and experiments.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use crate::{
    graph::{GraphAdministration, GraphHost, GraphReads, GraphSchema, GraphWrites, Schema},
    model::{
        compare::equal,
        error::Failure,
        requests::{Direction, Expansion, Hop, NodeFilter, Page},
        schema::{Index, SchemaChange},
        search_index::SearchIndex,
        value::{Map, Node, NodeId, Relationship, RelationshipId},
    },
};

/// Items of one page: few enough that tests exercise paging.
const PAGE: usize = 100;

/// A graph without persistence. Every search for nodes is a full scan.
#[derive(Clone, Debug, Default)]
pub struct MemoryGraph {
    nodes: BTreeMap<NodeId, Arc<Node>>,
    relationships: BTreeMap<RelationshipId, Arc<Relationship>>,
    /// The relationships of each node.
    ends: BTreeMap<NodeId, BTreeSet<RelationshipId>>,
    indexes: Vec<Index>,
    search_indexes: Vec<SearchIndex>,
    created: u64,
}

impl MemoryGraph {
    /// An empty graph.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Allocates a unique id.
    fn name(&mut self) -> [u8; 32] {
        self.created += 1;
        let mut name = [0; 32];
        // `id()` returns the first 63 bits.
        name[..8].copy_from_slice(&(self.created << 1).to_be_bytes());
        name
    }

    fn check_constraints(&self, node: &Node) -> Result<(), Failure> {
        if let Some((index, name)) = self.indexes.iter().find_map(|index| Some((index, index.lacking(node)?)))
        {
            let message =
                format!("A node with label {} has no {name}: constraint {}", index.label, index.name);
            return Err(failure("Neo.ClientError.Schema.ConstraintValidationFailed", message));
        }
        for index in self.indexes.iter().filter(|index| index.is_unique && node.labels.contains(&index.label))
        {
            let value = |node: &Node, name| node.properties.get(name).cloned();
            let is_same = |other: &Node| {
                index.properties.iter().all(|name| match (value(node, name), value(other, name)) {
                    (Some(a), Some(b)) => equal(&a, &b) == Some(true),
                    _ => false,
                })
            };
            let mut others = self
                .nodes
                .values()
                .filter(|other| other.id != node.id && other.labels.contains(&index.label));
            if others.any(|other| is_same(other)) {
                let message = format!(
                    "A node already exists with label {} and the same {}: constraint {}",
                    index.label,
                    index.properties.join(", "),
                    index.name
                );
                return Err(failure("Neo.ClientError.Schema.ConstraintValidationFailed", message));
            }
        }
        Ok(())
    }
}

fn failure(code: &'static str, message: String) -> Failure {
    Failure { code, message }
}

/// The ids after the last page.
fn behind<K>(after: Option<&[u8]>, name: fn([u8; 32]) -> K) -> (Bound<K>, Bound<K>) {
    let last = after.and_then(|after| after.try_into().ok());
    (last.map_or(Bound::Unbounded, |last| Bound::Excluded(name(last))), Bound::Unbounded)
}

/// One page of items, each with its id.
fn page<'a, T: 'a>(mut items: impl Iterator<Item = ([u8; 32], &'a Arc<T>)>) -> Page<Arc<T>> {
    let (mut found, mut last) = (Vec::new(), None);
    for (name, item) in items.by_ref().take(PAGE) {
        found.push(Arc::clone(item));
        last = Some(name.to_vec());
    }
    Page { items: found, resume: last.filter(|_| items.next().is_some()) }
}

fn passes(node: &Node, filter: &NodeFilter) -> bool {
    filter.labels.iter().all(|label| node.labels.contains(label))
        && filter.equal.iter().all(|(name, wanted)| {
            node.properties.get(name).is_some_and(|value| equal(value, wanted) == Some(true))
        })
}

/// Decodes the resume token of a page of hops: a node and its last relationship.
fn position(resume: &[u8]) -> Option<(usize, Option<RelationshipId>)> {
    let (from, relationship) = resume.split_first_chunk::<8>()?;
    let from = usize::try_from(u64::from_be_bytes(*from)).ok()?;
    Some((from, Some(RelationshipId(relationship.try_into().ok()?))))
}

impl GraphReads for MemoryGraph {
    async fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, Failure> {
        let nodes = self.nodes.range(behind(after, NodeId)).filter(|(_, node)| passes(node, filter));
        Ok(page(nodes.map(|(id, node)| (id.0, node))))
    }

    async fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        let all = self.relationships.range(behind(after, RelationshipId));
        let found = all.filter(|(_, found)| kinds.is_empty() || kinds.contains(&found.kind));
        Ok(page(found.map(|(id, found)| (id.0, found))))
    }

    async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure> {
        Ok(ids.iter().map(|id| self.nodes.get(id).cloned()).collect())
    }

    async fn relationships(
        &mut self,
        ids: &[RelationshipId],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        Ok(ids.iter().map(|id| self.relationships.get(id).cloned()).collect())
    }

    async fn expand(&mut self, expansion: &Expansion, after: Option<&[u8]>) -> Result<Page<Hop>, Failure> {
        // The next page resumes after the last relationship of the previous one.
        let (first, last_seen) = after.and_then(position).unwrap_or_default();
        let mut hops = Vec::new();
        for (from, id) in expansion.from.iter().enumerate().skip(first) {
            let seen = last_seen.filter(|_| from == first);
            let found = self
                .ends
                .get(id)
                .into_iter()
                .flatten()
                .filter(|found| seen.is_none_or(|seen| **found > seen));
            for relationship in found.filter_map(|id| self.relationships.get(id)) {
                if hops.len() == PAGE {
                    let hop: &Hop = &hops[PAGE - 1];
                    let resume = [&(hop.from as u64).to_be_bytes()[..], &hop.relationship.id.0].concat();
                    return Ok(Page { items: hops, resume: Some(resume) });
                }
                let is_wanted = expansion.kinds.is_empty() || expansion.kinds.contains(&relationship.kind);
                let leaves = relationship.start == *id && expansion.direction != Direction::In;
                let enters = relationship.end == *id && expansion.direction != Direction::Out;
                let other = if leaves { relationship.end } else { relationship.start };
                let node = self.nodes.get(&other).filter(|node| passes(node, &expansion.to));
                if let Some(node) = node.filter(|_| is_wanted && (leaves || enters)) {
                    hops.push(Hop { from, relationship: Arc::clone(relationship), node: Arc::clone(node) });
                }
            }
        }
        Ok(Page { items: hops, resume: None })
    }
}

impl GraphWrites for MemoryGraph {
    async fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> Result<Arc<Node>, Failure> {
        let node = Arc::new(Node { id: NodeId(self.name()), labels, properties });
        self.check_constraints(&node)?;
        self.nodes.insert(node.id, Arc::clone(&node));
        Ok(node)
    }

    async fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> Result<Arc<Relationship>, Failure> {
        let id = RelationshipId(self.name());
        let relationship = Arc::new(Relationship { id, kind, start, end, properties });
        self.relationships.insert(id, Arc::clone(&relationship));
        self.ends.entry(start).or_default().insert(id);
        self.ends.entry(end).or_default().insert(id);
        Ok(relationship)
    }

    async fn set_node(&mut self, node: Node) -> Result<(), Failure> {
        self.check_constraints(&node)?;
        self.nodes.insert(node.id, Arc::new(node));
        Ok(())
    }

    async fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure> {
        self.relationships.insert(relationship.id, Arc::new(relationship));
        Ok(())
    }

    async fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure> {
        if let Some(relationship) = self.relationships.remove(&id) {
            for end in [relationship.start, relationship.end] {
                self.ends.entry(end).or_default().remove(&id);
            }
        }
        Ok(())
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Failure> {
        self.nodes.remove(&id);
        self.ends.remove(&id);
        Ok(())
    }
}

impl GraphSchema for MemoryGraph {
    async fn schema(&mut self) -> Result<Schema, Failure> {
        let nodes = self.nodes.values().flat_map(|node| node.properties.keys());
        let relationships = self.relationships.values().flat_map(|found| found.properties.keys());
        Ok(Schema {
            labels: self.nodes.values().flat_map(|node| &node.labels).cloned().collect(),
            kinds: self.relationships.values().map(|found| Arc::clone(&found.kind)).collect(),
            property_names: nodes.chain(relationships).cloned().collect(),
            indexes: self.indexes.clone(),
            finds_any_value: false,
        })
    }

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        Ok(self.search_indexes.clone())
    }

    async fn create_search_index(&mut self, index: SearchIndex, if_missing: bool) -> Result<bool, Failure> {
        let is_needed = index.is_needed(if_missing, &self.search_indexes, &self.indexes)?;
        self.search_indexes.extend(is_needed.then_some(index));
        Ok(is_needed)
    }

    async fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        let names = self.search_indexes.iter().map(SearchIndex::as_name);
        if !change.is_needed(&Vec::from_iter(self.indexes.iter().cloned().chain(names)))? {
            return Ok(false);
        }
        match change {
            SchemaChange::Create { index, .. } => {
                self.indexes.push(Index { progress: 1.0, ..index });
                let nodes: Vec<_> = self.nodes.values().cloned().collect();
                let checked = nodes.iter().try_for_each(|node| self.check_constraints(node));
                if checked.is_err() {
                    self.indexes.pop();
                }
                checked.map(|()| true)
            }
            SchemaChange::Drop { name, .. } => {
                self.indexes.retain(|index| index.name != name);
                self.search_indexes.retain(|index| index.name != name);
                Ok(true)
            }
        }
    }
}

impl GraphAdministration for MemoryGraph {}

impl GraphHost for MemoryGraph {}
