//! Decodes the entities of read responses into a projection.

use crate::{
    error::ClusterError,
    graph::{
        feed::Sink,
        mvcc::{Found, Identity},
    },
    node::txn::statement::values,
    query::{NodeId, ProjectionEditor},
};

#[derive(Debug, Default)]
pub(super) struct ProjectionSink {
    pub(super) editor: ProjectionEditor,
    /// Entities that were written or removed so far.
    pub(super) changes: u64,
    /// A block could not be decoded, so the projection lacks an entity.
    pub(super) damage: Option<ClusterError>,
}

impl ProjectionSink {
    fn change<T>(&mut self, entity: Result<T, ClusterError>, change: impl FnOnce(&mut ProjectionEditor, &T)) {
        self.changes += 1;
        match entity {
            Ok(entity) => change(&mut self.editor, &entity),
            Err(error) => self.damage = Some(error),
        }
    }
}

impl Sink for ProjectionSink {
    fn has_node(&self, node: &Identity) -> bool {
        self.editor.has_node(NodeId(*node))
    }

    fn put_node(&mut self, node: &Found) {
        self.change(values::node(node), |editor, node| editor.put_node(node));
    }

    fn remove_node(&mut self, node: &Identity) {
        self.change(Ok(NodeId(*node)), |editor, node| editor.remove_node(*node));
    }

    fn put_edge(&mut self, edge: &Found) {
        self.change(values::relationship(edge), |editor, edge| _ = editor.put_relationship(edge));
    }

    fn remove_edge(&mut self, edge: &Found) {
        self.change(values::relationship(edge), |editor, edge| editor.remove_relationship(edge));
    }
}
