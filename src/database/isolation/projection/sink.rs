//! Decodes the entities of read responses into a projection.

use kotoba_base::hashed::HashMap;
use kotoba_error::ClusterError;
use kotoba_graph::{
    feed::Sink,
    mvcc::{Found, Identity},
    numeric_id,
};
use kotoba_query::{NodeId, ProjectionEditor};

use crate::values;

#[derive(Debug, Default)]
pub struct ProjectionSink {
    pub editor: ProjectionEditor,
    /// The allocated ids of the later versions that are about to be put. Only a first block has the id.
    pub allocated_ids: HashMap<Identity, i64>,
    /// Entities that were written or removed so far.
    pub changes: u64,
    /// A block could not be decoded, so the projection lacks an entity.
    pub damage: Option<ClusterError>,
}

impl ProjectionSink {
    fn take_id(&mut self, entity: &Found) -> Option<i64> {
        entity
            .id
            .or_else(|| numeric_id::in_block(&entity.block))
            .or_else(|| self.allocated_ids.remove(&entity.identity))
    }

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
        let id = self.take_id(node);
        self.change(values::node(node), |editor, node| editor.put_node_with_id(node, id));
    }

    fn remove_node(&mut self, node: &Identity) {
        self.change(Ok(NodeId(*node)), |editor, node| editor.remove_node(*node));
    }

    fn put_edge(&mut self, edge: &Found) {
        let id = self.take_id(edge);
        self.change(values::relationship(edge), |editor, edge| _ = editor.put_relationship_with_id(edge, id));
    }

    fn remove_edge(&mut self, edge: &Found) {
        self.change(values::relationship(edge), |editor, edge| editor.remove_relationship(edge));
    }
}
