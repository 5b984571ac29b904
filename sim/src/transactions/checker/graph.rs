//! The reference graph: one map, without indexes, locks or timestamps. It shares only the block encoding with production.

use std::collections::BTreeMap;

use kotoba_db_cluster::graph::{
    Change, Cid, Generation, GraphError,
    mvcc::{Edge, Ends, Filter, Found, Names, ReadOp},
    read::EdgeEnds,
};

use crate::transactions::{
    data::{Content, Origin, Scalar, version_block},
    history::{Action, Mutation, OperationId, Single},
};

pub(super) struct Graph {
    entities: BTreeMap<Cid, Entity>,
    /// Whether garbage collection may have removed deleted edges. That has no place in the serial order.
    collects: bool,
}

struct Entity {
    identity: Cid,
    partition: usize,
    ends: Option<EdgeEnds>,
    /// Oldest first. Reads use only the last.
    versions: Vec<Version>,
}

pub(super) struct Version {
    pub(super) cid: Cid,
    pub(super) generation: Generation,
    /// `None` for a tombstone.
    pub(super) content: Option<Content>,
    pub(super) writer: OperationId,
    block: Vec<u8>,
}

impl Entity {
    fn current(&self) -> &Version {
        self.versions.last().expect("an entity has a first version")
    }
}

impl Graph {
    pub(super) fn new(collects: bool) -> Self {
        Self { entities: BTreeMap::new(), collects }
    }

    /// Whether an entity may count as absent when this is its last version.
    pub(super) fn is_collectable(&self, entity: Cid, version: Option<&Version>) -> bool {
        self.collects
            && version.is_some_and(|version| version.content.is_none())
            && self.entities.get(&entity).is_some_and(|entity| entity.ends.is_some())
    }

    pub(super) fn may_be_absent(&self, entity: Cid) -> bool {
        self.is_collectable(entity, self.versions(entity).last())
    }

    pub(super) fn versions(&self, entity: Cid) -> &[Version] {
        self.entities.get(&entity).map_or(&[], |entity| &entity.versions)
    }

    /// An entity's content while it lives. An edge ends with the generation of its source.
    pub(super) fn content(&self, entity: Cid) -> Option<&Content> {
        let entity = self.entities.get(&entity)?;
        let has_source = entity
            .ends
            .as_ref()
            .is_none_or(|ends| self.generation(ends.source) == Some(ends.source_generation));
        entity.current().content.as_ref().filter(|_| has_source)
    }

    pub(super) fn living(&self) -> impl Iterator<Item = (Cid, &Content)> {
        self.entities.keys().filter_map(|&entity| Some((entity, self.content(entity)?)))
    }

    /// The complete result of a read, in the order of the store.
    pub(super) fn read(&self, partition: usize, read_op: &ReadOp) -> (Vec<Found>, Names) {
        let here = || self.entities.values().filter(|entity| entity.partition == partition);
        let living = || here().filter_map(|entity| Some((entity, self.content(entity.identity)?)));
        let edges = |types: &[String], near: fn(&EdgeEnds) -> Cid| {
            let edges = living().filter_map(|(edge, _)| Some((edge, edge.ends.as_ref()?)));
            let mut edges: Vec<_> =
                edges.filter(|(_, ends)| types.is_empty() || types.contains(&ends.label)).collect();
            edges.sort_by_key(|&(_, ends)| (near(ends), &ends.label));
            edges.into_iter().map(|(edge, ends)| (*near(ends).digest(), edge)).collect::<Vec<_>>()
        };
        let (mut found, mut names) = (Vec::new(), Names::default());
        let mut add = |of, entity| found.push(self.found(of, entity));
        match read_op {
            ReadOp::Nodes(named) | ReadOp::Edges(named) => {
                for (of, identity) in (0..).zip(named) {
                    here()
                        .filter(|entity| entity.identity.digest() == identity)
                        .for_each(|entity| add(of, entity));
                }
            }
            ReadOp::NodesLike(filters) => {
                for (of, filter) in (0..).zip(filters) {
                    let nodes =
                        living().filter(|(node, content)| node.ends.is_none() && matches(filter, content));
                    nodes.for_each(|(node, _)| add(of, node));
                }
            }
            ReadOp::EdgesLike(types) => {
                edges(types, |ends| ends.source).into_iter().for_each(|(_, edge)| add(0, edge));
            }
            ReadOp::Out(Ends { nodes, labels }) | ReadOp::In(Ends { nodes, labels }) => {
                let edges = edges(
                    labels,
                    if let ReadOp::Out(_) = read_op { |ends| ends.source } else { |ends| ends.target },
                );
                for (of, node) in (0..).zip(nodes) {
                    edges.iter().filter(|(near, _)| near == node).for_each(|&(_, edge)| add(of, edge));
                }
            }
            ReadOp::Names { of_edges } => {
                for (entity, content) in living().filter(|(entity, _)| entity.ends.is_some() == *of_edges) {
                    names.labels.extend(entity.ends.iter().map(|ends| ends.label.clone()));
                    names.labels.extend(content.labels.iter().map(|&label| label.to_owned()));
                    names.properties.extend(content.properties.keys().map(|&name| name.to_owned()));
                }
            }
            ReadOp::Record(_)
            | ReadOp::Conflicts(_)
            | ReadOp::Candidates(_)
            | ReadOp::Changes(_)
            | ReadOp::History(_)
            | ReadOp::NumericIds(_) => {
                unreachable!("clients do not ask this")
            }
        }
        (found, names)
    }

    /// Applies a transaction's write.
    pub(super) fn mutate(&mut self, writer: OperationId, write: &Mutation) {
        let is_new = !self.entities.contains_key(&write.identity)
            || write.is_first && self.may_be_absent(write.identity);
        if is_new {
            self.insert(writer, &write.origin, write.partition);
        }
        if !is_new || write.content.as_ref() != Some(&write.origin.content) {
            self.append(writer, write.identity, write.content.clone());
        }
    }

    /// Applies a single write. Returns the entity and what happened to it.
    pub(super) fn execute(
        &mut self,
        writer: OperationId,
        single: &Single,
    ) -> Result<(Cid, Change), GraphError> {
        let cid = single.subject;
        let (content, change) = match &single.action {
            Action::Create(origin) => return self.create(writer, single, origin.clone()),
            Action::Delete => self.writable(single).map(|_| (None, Change::Deleted))?,
            Action::Update { set, unset, if_different } => {
                let before = self.writable(single)?;
                let mut content = before.clone();
                content.labels.extend(&set.labels);
                content.properties.extend(&set.properties);
                content.properties.retain(|name, _| Some(*name) != *unset);
                if *if_different && content == *before {
                    return Ok((cid, Change::Unchanged));
                }
                (Some(content), Change::Changed)
            }
        };
        self.append(writer, cid, content);
        Ok((cid, change))
    }

    fn writable(&self, single: &Single) -> Result<&Content, GraphError> {
        let cid = single.subject;
        if self.may_be_absent(cid) && matches!(single.outcome, Some((Err(GraphError::NotFound { .. }), _))) {
            return Err(GraphError::NotFound { cid });
        }
        let ends = self.entities.get(&cid).ok_or(GraphError::NotFound { cid })?.ends.as_ref();
        let has_target = single.target == ends.map(|ends| (ends.target, ends.target_generation));
        self.content(cid).filter(|_| has_target).ok_or(GraphError::Deleted { cid })
    }

    fn create(
        &mut self,
        writer: OperationId,
        single: &Single,
        mut origin: Origin,
    ) -> Result<(Cid, Change), GraphError> {
        if let Some((ends, (target, generation))) = origin.ends.as_mut().zip(single.target) {
            let cid = ends.source;
            self.entities.get(&cid).ok_or(GraphError::EndpointMissing { cid })?;
            ends.source_generation = self.generation(cid).ok_or(GraphError::EndpointDeleted { cid })?;
            ends.target_generation = generation;
            if generation == Generation::NONE {
                return Err(GraphError::EndpointMissing { cid: target });
            }
        }
        let identity = origin.identity();
        let is_first = matches!(single.outcome, Some((Ok(receipt), _)) if receipt.version == identity);
        let current = self.versions(identity).last().filter(|_| !(is_first && self.may_be_absent(identity)));
        match current.map(|current| &current.content) {
            None => self.insert(writer, &origin, single.partition),
            Some(None) => self.append(writer, identity, Some(origin.content)),
            Some(Some(content)) if *content == origin.content => return Ok((identity, Change::Unchanged)),
            Some(Some(_)) => return Ok((identity, Change::ChangedSince)),
        }
        Ok((identity, Change::Created))
    }

    fn insert(&mut self, writer: OperationId, origin: &Origin, partition: usize) {
        let (block, content) = (origin.block().to_vec(), Some(origin.content.clone()));
        let identity = Cid::of(&block);
        let new = Entity { identity, partition, ends: origin.ends.clone(), versions: Vec::new() };
        let version = Version { cid: identity, generation: Generation::FIRST, content, writer, block };
        self.entities.entry(identity).or_insert(new).versions.push(version);
    }

    fn append(&mut self, writer: OperationId, identity: Cid, content: Option<Content>) {
        let entity = self.entities.get_mut(&identity).expect("the entity exists");
        let previous = entity.current();
        let generation =
            if previous.content.is_some() { previous.generation } else { previous.generation.next() };
        let block = version_block(identity, generation, previous.cid, content.as_ref()).to_vec();
        entity.versions.push(Version { cid: Cid::of(&block), generation, content, writer, block });
    }

    pub(super) fn generation(&self, node: Cid) -> Option<Generation> {
        self.versions(node)
            .last()
            .filter(|current| current.content.is_some())
            .map(|current| current.generation)
    }

    fn found(&self, of: u32, entity: &Entity) -> Found {
        let current = entity.current();
        Found {
            of,
            identity: *entity.identity.digest(),
            version: *current.cid.digest(),
            generation: current.generation.0,
            deleted: self.content(entity.identity).is_none(),
            id: None,
            edge: entity.ends.as_ref().map(|ends| Edge {
                label: ends.label.clone(),
                source: *ends.source.digest(),
                target: *ends.target.digest(),
                target_generation: ends.target_generation.0,
            }),
            block: current.block.clone(),
        }
    }
}

fn matches(filter: &Filter, content: &Content) -> bool {
    filter.labels.iter().all(|label| content.labels.contains(label.as_str()))
        && filter.equal.iter().all(|(name, hash)| {
            content
                .properties
                .get(name.as_str())
                .is_some_and(|value| Some(value.normalized()) == Scalar::of_hash(hash))
        })
}
