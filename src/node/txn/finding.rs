//! Finding nodes and relationships: what the partitions hold, and what the transaction has made of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    Transaction,
    reads::{Ask, NAMED_MAX},
    values,
};
use crate::{
    error::{ClusterError, ErrorCode},
    graph::{
        Cid,
        look::{Ends, Found, Identity, Looked, Question},
    },
    limits::ANSWER_ENTITIES_MAX,
    placement::PartitionId,
    query::{
        Direction, Expansion, Hop, Node, NodeFilter, NodeId, Page, Relationship, RelationshipId, Schema,
    },
};

/// Partitions that are read at once where all of them are.
const AT_ONCE: usize = 8;
/// Entities of the first page of one partition. Later ones are larger: whoever wants few has them by then.
const FIRST_PAGE: u32 = 100;

/// Where a read over partitions goes on: pages that were read, and what is left of each partition.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Rest {
    pages: u32,
    parts: Vec<Part>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Part {
    partition: u32,
    /// Edges that enter nodes, not those that leave them.
    is_incoming: bool,
    after: Option<Vec<u8>>,
}

impl Rest {
    fn parse(bytes: &[u8]) -> Result<Self, ClusterError> {
        postcard::from_bytes(bytes)
            .map_err(|_| ClusterError::new(ErrorCode::Internal, "a page's end is malformed"))
    }

    fn into_resume(self) -> Option<Vec<u8>> {
        (!self.parts.is_empty()).then(|| postcard::to_allocvec(&self).expect("plain data always encodes"))
    }

    fn limit(&self) -> u32 {
        let most = u32::try_from(ANSWER_ENTITIES_MAX).unwrap_or(u32::MAX);
        FIRST_PAGE.saturating_mul(4_u32.saturating_pow(self.pages)).min(most)
    }
}

impl Transaction {
    /// Asks the next partitions of a read over many, and puts what is left of them first.
    async fn next_parts(
        &mut self,
        rest: &mut Rest,
        at_once: usize,
        question: impl Fn(&Part) -> Question,
    ) -> Result<Vec<(Part, Looked)>, ClusterError> {
        let parts: Vec<Part> = rest.parts.drain(..at_once.min(rest.parts.len())).collect();
        let limit = rest.limit();
        let ask = |part: &Part| Ask {
            partition: PartitionId(part.partition),
            question: question(part),
            after: part.after.clone(),
            until: None,
            limit,
        };
        let answers = self.ask(parts.iter().map(ask).collect()).await?;
        let again = parts.iter().zip(&answers).filter_map(|(part, answer)| {
            let after = Some(answer.resume.clone()?);
            Some(Part { after, ..part.clone() })
        });
        rest.parts.splice(0..0, again.collect::<Vec<_>>());
        rest.pages += 1;
        Ok(parts.into_iter().zip(answers).collect())
    }

    fn all_parts(&self) -> Rest {
        let part = |partition: PartitionId| Part { partition: partition.0, is_incoming: false, after: None };
        Rest { pages: 0, parts: self.shell.partitions().map(part).collect() }
    }

    /// Nodes by identity, as the partitions hold them: those that live.
    pub(super) async fn living(
        &mut self,
        ids: BTreeSet<Identity>,
    ) -> Result<BTreeMap<Identity, Found>, ClusterError> {
        let mut by_partition: BTreeMap<PartitionId, Vec<Identity>> = BTreeMap::new();
        for id in ids {
            by_partition.entry(self.shell.home_of(&Cid::from_digest(id))).or_default().push(id);
        }
        let mut asks = Vec::new();
        for (partition, ids) in by_partition {
            for named in ids.chunks(NAMED_MAX) {
                let question = Question::Nodes(named.to_vec());
                asks.push(Ask { partition, question, after: None, until: None, limit: u32::MAX });
            }
        }
        let mut living = BTreeMap::new();
        for found in self.ask(asks).await?.into_iter().flat_map(|answer| answer.found) {
            self.changes.read(&found);
            if !found.deleted {
                living.insert(found.identity, found);
            }
        }
        Ok(living)
    }

    /// Edges by identity. Nothing tells where they are, so every partition is asked for those that are left.
    pub(super) async fn edges(
        &mut self,
        ids: BTreeSet<Identity>,
    ) -> Result<BTreeMap<Identity, Found>, ClusterError> {
        let ids: Vec<Identity> = ids.into_iter().collect();
        let mut asks = Vec::new();
        for partition in self.shell.partitions() {
            for named in ids.chunks(NAMED_MAX) {
                let question = Question::Edges(named.to_vec());
                asks.push(Ask { partition, question, after: None, until: None, limit: u32::MAX });
            }
        }
        let found = self.ask(asks).await?.into_iter().flat_map(|answer| answer.found);
        let found: Vec<Found> = found.filter(|found| !found.deleted).collect();
        self.with_living_targets(found)
            .await
            .map(|found| found.into_iter().map(|(found, _)| (found.identity, found)).collect())
    }

    /// Keeps the edges whose targets live in the life that they belong to, and adds those nodes.
    async fn with_living_targets(&mut self, edges: Vec<Found>) -> Result<Vec<(Found, Found)>, ClusterError> {
        let target = |found: &Found| found.edge.as_ref().map(|edge| edge.target);
        let targets = self.living(edges.iter().filter_map(target).collect()).await?;
        let with_target = |found: Found| {
            let edge = found.edge.as_ref()?;
            let target =
                targets.get(&edge.target).filter(|node| node.generation == edge.target_generation)?;
            self.changes.read(&found);
            Some((found, target.clone()))
        };
        Ok(edges.into_iter().filter_map(with_target).collect())
    }

    pub(super) async fn nodes_like(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, ClusterError> {
        let mut rest = after.map_or_else(|| Ok(self.all_parts()), Rest::parse)?;
        let asked = values::filter(filter);
        // An index answers at once, wherever the nodes are.
        let at_once = if asked.labels.is_empty() || asked.equal.is_empty() { AT_ONCE } else { usize::MAX };
        let answers =
            self.next_parts(&mut rest, at_once, |_| Question::NodesLike(vec![asked.clone()])).await?;
        let mut items = Vec::new();
        for found in answers.into_iter().flat_map(|(_, answer)| answer.found) {
            self.changes.read(&found);
            if !self.changes.nodes.contains_key(&found.identity) {
                items.push(values::node(&found)?);
            }
        }
        let resume = rest.into_resume();
        if resume.is_none() {
            items.extend(self.changes.living_nodes().cloned());
        }
        items.retain(|node| values::passes(node, filter));
        Ok(Page { items, resume })
    }

    /// For each filter, the nodes that pass it: all questions at once.
    pub(super) async fn nodes_like_each(
        &mut self,
        filters: &[NodeFilter],
    ) -> Result<Vec<Vec<Arc<Node>>>, ClusterError> {
        let mut found: Vec<Vec<Arc<Node>>> = filters.iter().map(|_| Vec::new()).collect();
        let mut asks = Vec::new();
        for (first, filters) in (0..).step_by(NAMED_MAX).zip(filters.chunks(NAMED_MAX)) {
            let asked: Vec<_> = filters.iter().map(values::filter).collect();
            asks.extend(self.shell.partitions().map(|partition| {
                let question = Question::NodesLike(asked.clone());
                (first, Ask { partition, question, after: None, until: None, limit: u32::MAX })
            }));
        }
        while !asks.is_empty() {
            let answers = self.ask(asks.iter().map(|(_, ask)| ask.clone()).collect()).await?;
            let mut rest = Vec::new();
            for ((first, ask), answer) in asks.into_iter().zip(answers) {
                for node in answer.found {
                    self.changes.read(&node);
                    if !self.changes.nodes.contains_key(&node.identity) {
                        found[first + node.of as usize].push(values::node(&node)?);
                    }
                }
                rest.extend(answer.resume.map(|after| (first, Ask { after: Some(after), ..ask })));
            }
            asks = rest;
        }
        let by_value = values::ByValue::of(self.changes.living_nodes(), filters);
        for (found, filter) in found.iter_mut().zip(filters) {
            found.retain(|node| values::passes(node, filter));
            found.extend(by_value.like(filter).filter(|node| values::passes(node, filter)).cloned());
        }
        Ok(found)
    }

    /// What labels, types and properties are called. Partitions look through everything that they hold.
    pub(super) async fn names(&mut self) -> Result<Schema, ClusterError> {
        let ask = |partition: PartitionId, of_edges| Ask {
            partition,
            question: Question::Names { of_edges },
            after: None,
            until: None,
            limit: u32::MAX,
        };
        let mut asks: Vec<Ask> = self
            .shell
            .partitions()
            .flat_map(|partition| [false, true].map(|edges| ask(partition, edges)))
            .collect();
        let mut schema = Schema::default();
        while !asks.is_empty() {
            let answers = self.ask(asks.clone()).await?;
            let mut rest = Vec::new();
            for (ask, answer) in asks.into_iter().zip(answers) {
                let of_edges = ask.question == Question::Names { of_edges: true };
                let labels = if of_edges { &mut schema.kinds } else { &mut schema.labels };
                labels.extend(answer.names.labels.into_iter().map(Arc::from));
                schema.property_names.extend(answer.names.properties.into_iter().map(Arc::from));
                rest.extend(answer.resume.map(|after| Ask { after: Some(after), ..ask }));
            }
            asks = rest;
        }
        for node in self.changes.living_nodes() {
            schema.labels.extend(node.labels.iter().cloned());
            schema.property_names.extend(node.properties.keys().cloned());
        }
        for edge in self.changes.new_edges() {
            schema.kinds.insert(Arc::clone(&edge.kind));
            schema.property_names.extend(edge.properties.keys().cloned());
        }
        Ok(schema)
    }

    pub(super) async fn find_edges(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, ClusterError> {
        let mut rest = after.map_or_else(|| Ok(self.all_parts()), Rest::parse)?;
        let labels: Vec<String> = kinds.iter().map(ToString::to_string).collect();
        let answers = self.next_parts(&mut rest, AT_ONCE, |_| Question::EdgesLike(labels.clone())).await?;
        let found = answers.into_iter().flat_map(|(_, answer)| answer.found).collect();
        let mut items = Vec::new();
        for (found, _) in self.with_living_targets(found).await? {
            items.extend(self.changes.edge(values::relationship(&found)?));
        }
        let resume = rest.into_resume();
        if resume.is_none() {
            let is_wanted = |edge: &&Arc<Relationship>| kinds.is_empty() || kinds.contains(&edge.kind);
            items.extend(self.changes.new_edges().filter(is_wanted).cloned());
        }
        Ok(Page { items, resume })
    }

    pub(super) async fn nodes_named(
        &mut self,
        ids: &[NodeId],
    ) -> Result<Vec<Option<Arc<Node>>>, ClusterError> {
        let unknown = ids.iter().filter(|id| !self.changes.nodes.contains_key(&id.0));
        let unknown = unknown.map(|id| id.0).collect();
        let found = self.living(unknown).await?;
        let mut read = BTreeMap::new();
        for (identity, found) in &found {
            read.insert(*identity, values::node(found)?);
        }
        let node = |id: &NodeId| match self.changes.nodes.get(&id.0) {
            Some(changed) => changed.now.clone(),
            None => read.get(&id.0).cloned(),
        };
        Ok(ids.iter().map(node).collect())
    }

    pub(super) async fn edges_named(
        &mut self,
        ids: &[RelationshipId],
    ) -> Result<Vec<Option<Arc<Relationship>>>, ClusterError> {
        let unknown: BTreeSet<Identity> =
            ids.iter().filter(|id| !self.changes.edges.contains_key(&id.0)).map(|id| id.0).collect();
        let found = if unknown.is_empty() { BTreeMap::new() } else { self.edges(unknown).await? };
        let mut read = BTreeMap::new();
        for (identity, found) in &found {
            read.insert(*identity, values::relationship(found)?);
        }
        let edge = |id: &RelationshipId| match self.changes.edges.get(&id.0) {
            Some(changed) => changed.now.clone(),
            None => read.get(&id.0).cloned(),
        };
        Ok(ids.iter().map(edge).collect())
    }

    pub(super) async fn hops(
        &mut self,
        expansion: &Expansion,
        after: Option<&[u8]>,
    ) -> Result<Page<Hop>, ClusterError> {
        let Expansion { from, direction, kinds, to } = expansion;
        let labels: Vec<String> = kinds.iter().map(ToString::to_string).collect();
        // Edges lie with the nodes that they leave.
        let mut leaving: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
        for (place, node) in from.iter().enumerate() {
            leaving.entry(self.shell.home_of(&Cid::from_digest(node.0)).0).or_default().push(place);
        }
        let mut rest = match after {
            Some(after) => Rest::parse(after)?,
            None => {
                let out =
                    leaving.keys().map(|&partition| Part { partition, is_incoming: false, after: None });
                let into = self.shell.partitions().map(|partition| Part {
                    partition: partition.0,
                    is_incoming: true,
                    after: None,
                });
                let parts = match direction {
                    Direction::Out => out.collect(),
                    Direction::In => into.collect(),
                    Direction::Both => out.chain(into).collect(),
                };
                Rest { pages: 3, parts }
            }
        };
        let everywhere: Vec<usize> = (0..from.len()).collect();
        let places_of = |part: &Part| match part.is_incoming {
            true => &everywhere,
            false => leaving.get(&part.partition).unwrap_or(&everywhere),
        };
        let question = |part: &Part| {
            let nodes = places_of(part).iter().map(|place| from[*place].0).collect();
            let ends = Ends { nodes, labels: labels.clone() };
            if part.is_incoming { Question::In(ends) } else { Question::Out(ends) }
        };
        let answers = self.next_parts(&mut rest, usize::MAX, question).await?;
        let mut steps = Vec::new();
        for (part, answer) in &answers {
            let places = places_of(part);
            for found in &answer.found {
                let Some(edge) = &found.edge else { continue };
                let is_loop = edge.source == edge.target;
                if let Some(&place) = places.get(found.of as usize)
                    && !(part.is_incoming && is_loop && *direction == Direction::Both)
                {
                    steps.push((place, part.is_incoming, found.clone()));
                }
            }
        }
        let mut items = self.follow(steps).await?;
        let resume = rest.into_resume();
        if resume.is_none() {
            items.extend(self.new_hops(expansion).await?);
        }
        items.retain(|hop| values::passes(&hop.node, to));
        // Whoever asked goes through the nodes in their order.
        items.sort_by_key(|hop| hop.from);
        Ok(Page { items, resume })
    }

    /// The nodes at the other ends of edges that were found, where both ends live.
    async fn follow(&mut self, steps: Vec<(usize, bool, Found)>) -> Result<Vec<Hop>, ClusterError> {
        let ends = steps.iter().filter_map(|(_, _, found)| found.edge.as_ref());
        let ends: BTreeSet<Identity> = ends.flat_map(|edge| [edge.source, edge.target]).collect();
        let living = self.living(ends).await?;
        let mut nodes: BTreeMap<Identity, Arc<Node>> = BTreeMap::new();
        let mut hops = Vec::with_capacity(steps.len());
        for (from, is_incoming, found) in steps {
            let Some(edge) = &found.edge else { continue };
            let far = if is_incoming { edge.source } else { edge.target };
            let lives =
                living.get(&edge.target).is_some_and(|node| node.generation == edge.target_generation);
            let (true, Some(node)) = (lives, living.get(&far)) else { continue };
            self.changes.read(&found);
            let Some(relationship) = self.changes.edge(values::relationship(&found)?) else { continue };
            let node = match nodes.get(&far) {
                Some(node) => Arc::clone(node),
                None => {
                    let node = values::node(node)?;
                    nodes.insert(far, Arc::clone(&node));
                    node
                }
            };
            if let Some(node) = self.changes.node(node) {
                hops.push(Hop { from, relationship, node });
            }
        }
        Ok(hops)
    }

    /// Steps along edges that the transaction has created.
    async fn new_hops(&mut self, expansion: &Expansion) -> Result<Vec<Hop>, ClusterError> {
        let mut steps = Vec::new();
        for (from, node) in expansion.from.iter().enumerate() {
            for edge in self.changes.new_edges_of(*node, expansion.direction) {
                if expansion.kinds.is_empty() || expansion.kinds.contains(&edge.kind) {
                    let far = if edge.start == *node { edge.end } else { edge.start };
                    steps.push((from, edge, far));
                }
            }
        }
        let far: Vec<NodeId> = steps.iter().map(|(_, _, far)| *far).collect();
        let nodes = self.nodes_named(&far).await?;
        let hop =
            |((from, relationship, _), node): ((usize, Arc<Relationship>, NodeId), Option<Arc<Node>>)| {
                Some(Hop { from, relationship, node: node? })
            };
        Ok(steps.into_iter().zip(nodes).filter_map(hop).collect())
    }
}
