//! What all stages of a statement share.

use std::{collections::BTreeMap, sync::Arc};

use super::super::{
    context::Context,
    error::Error,
    eval::{Environment, Gone, Memo},
    graph::{Graph, Schema},
    pool::{Pool, Share},
    summary::Counters,
    value::{Map, Node, NodeId, Relationship, RelationshipId, Value},
};

/// A graph, and a statement's run over it.
#[derive(Debug)]
pub(crate) struct Session<G> {
    pub(crate) graph: G,
    pub(crate) run: Run,
}

#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) context: Context,
    pub(crate) parameters: Map,
    pub(crate) schema: Schema,
    /// Rows since others were let go first.
    pub(crate) work: usize,
    pub(crate) counters: Counters,
    pub(crate) gone: Gone,
    pub(crate) changes: Changes,
    memo: Memo,
    memory: Share,
    /// Rows and questions to the graph, for each operator of the plan's description.
    pub(crate) profile: Vec<(u64, u64)>,
}

/// Entities as the statement has left them. Rows that were read before have older ones.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) nodes: BTreeMap<NodeId, Arc<Node>>,
    pub(crate) relationships: BTreeMap<RelationshipId, Arc<Relationship>>,
}

impl Run {
    pub(crate) fn new(
        context: Context,
        parameters: Map,
        schema: Schema,
        operators: usize,
        pool: Pool,
    ) -> Self {
        Self {
            memory: Share::new(pool, "a statement", context.memory_bytes_max),
            context,
            parameters,
            schema,
            work: 0,
            counters: Counters::default(),
            gone: Gone::default(),
            changes: Changes::default(),
            memo: Memo::default(),
            profile: vec![(0, 0); operators],
        }
    }

    pub(crate) fn env(&self) -> Environment<'_> {
        Environment {
            context: &self.context,
            parameters: &self.parameters,
            gone: &self.gone,
            memo: &self.memo,
        }
    }

    pub(super) fn hold(&mut self, bytes: usize, operator: &str) -> Result<(), Error> {
        self.memory.hold(bytes).map_err(|more| {
            Error::run(
                Error::MEMORY,
                "",
                format!("{operator} needs {more}: read less at a time, or filter earlier"),
            )
        })
    }

    pub(super) fn release(&mut self, bytes: usize) {
        self.memory.release(bytes);
    }

    pub(super) fn count_rows(&mut self, operator: usize, rows: usize) {
        if let Some((count, _)) = self.profile.get_mut(operator) {
            *count += rows as u64;
        }
    }

    /// Counts what the graph was asked for, or has answered.
    pub(super) fn count_hits(&mut self, operator: usize, hits: usize) {
        if let Some((_, count)) = self.profile.get_mut(operator) {
            *count += hits as u64;
        }
    }
}

impl<G: Graph> Session<G> {
    /// Tells the graph which nodes and relationships have changed, once for each.
    pub(super) async fn flush(&mut self, changed: &Changed) -> Result<(), Error> {
        for id in &changed.nodes {
            if let Some(node) = self.run.changes.nodes.get(id) {
                self.graph.set_node(Node::clone(node)).await?;
            }
        }
        for id in &changed.relationships {
            if let Some(relationship) = self.run.changes.relationships.get(id) {
                self.graph.set_relationship(Relationship::clone(relationship)).await?;
            }
        }
        Ok(())
    }
}

/// What the graph has not been told yet.
#[derive(Debug, Default)]
pub(super) struct Changed {
    pub(super) nodes: std::collections::BTreeSet<NodeId>,
    pub(super) relationships: std::collections::BTreeSet<RelationshipId>,
}

impl Changes {
    /// Brings all entities in a row up to date.
    pub(super) fn refresh(&self, values: &mut [Value]) {
        if !self.nodes.is_empty() || !self.relationships.is_empty() {
            values.iter_mut().for_each(|value| self.refresh_value(value));
        }
    }

    fn refresh_value(&self, value: &mut Value) {
        match value {
            Value::Node(node) => self.refresh_node(node),
            Value::Relationship(relationship) => self.refresh_relationship(relationship),
            Value::List(items) if items.iter().any(|item| self.concerns(item)) => {
                Arc::make_mut(items).iter_mut().for_each(|item| self.refresh_value(item));
            }
            Value::Map(map) if map.values().any(|item| self.concerns(item)) => {
                Arc::make_mut(map).values_mut().for_each(|item| self.refresh_value(item));
            }
            Value::Path(path) if self.concerns(&Value::Path(Arc::clone(path))) => {
                let path = Arc::make_mut(path);
                path.nodes.iter_mut().for_each(|node| self.refresh_node(node));
                path.relationships
                    .iter_mut()
                    .for_each(|relationship| self.refresh_relationship(relationship));
            }
            _ => {}
        }
    }

    fn refresh_node(&self, node: &mut Arc<Node>) {
        if let Some(newer) = self.nodes.get(&node.id) {
            *node = Arc::clone(newer);
        }
    }

    fn refresh_relationship(&self, relationship: &mut Arc<Relationship>) {
        if let Some(newer) = self.relationships.get(&relationship.id) {
            *relationship = Arc::clone(newer);
        }
    }

    fn concerns(&self, value: &Value) -> bool {
        match value {
            Value::Node(node) => self.nodes.contains_key(&node.id),
            Value::Relationship(relationship) => self.relationships.contains_key(&relationship.id),
            Value::List(items) => items.iter().any(|item| self.concerns(item)),
            Value::Map(map) => map.values().any(|item| self.concerns(item)),
            Value::Path(path) => {
                path.nodes.iter().any(|node| self.nodes.contains_key(&node.id))
                    || path.relationships.iter().any(|found| self.relationships.contains_key(&found.id))
            }
            _ => false,
        }
    }
}
