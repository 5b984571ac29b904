//! A writer's private copy of the projection. It shares every page that the write set does not touch, and no operator can tell it from
//! another snapshot: indexes, counts and degrees include the writes.

use std::sync::Arc;

use kotoba_graph::{mvcc::Identity, numeric_id};
use kotoba_query::{Failure, Map, NodeId, Projection, ProjectionEditor, Relationship, RelationshipId, Share};

use super::ProjectionSnapshot;
use crate::{
    Supervisor,
    write_set::{Changed, EdgePlace, WriteSet},
};

/// The approximate bytes that one written entity adds to the pages.
const ENTITY_BYTES: usize = 256;
/// Entities that are applied between two checkpoints.
const STEP_ENTITIES: usize = 128;

#[derive(Debug)]
pub(super) struct Fork {
    editor: ProjectionEditor,
    projection: Arc<Projection>,
    memory: Share,
}

impl Fork {
    pub(super) fn projection(&self) -> &Arc<Projection> {
        &self.projection
    }

    /// A fork with all writes so far. `None`: it does not fit in memory or cannot represent them.
    pub(super) fn updated(
        fork: Option<Box<Self>>,
        base: &ProjectionSnapshot,
        writes: &mut WriteSet,
        supervisor: &dyn Supervisor,
        bytes_max: usize,
    ) -> Result<Option<Box<Self>>, Failure> {
        // Counts would include a node whose deletion is pending, and the numeric id of a revived entity is not known.
        if !writes.pending_deletes.is_empty() || writes.has_revived() {
            return Ok(None);
        }
        let (mut fork, journal) = match fork.zip(writes.take_journal()) {
            Some((fork, journal)) if journal.is_empty() => return Ok(Some(fork)),
            Some((fork, journal)) => (fork, Some(journal)),
            None => {
                let (editor, projection) =
                    (ProjectionEditor::fork(&base.projection), Arc::clone(&base.projection));
                (
                    Box::new(Self {
                        editor,
                        projection,
                        memory: Share::new(supervisor.pool().clone(), "a transaction", bytes_max),
                    }),
                    None,
                )
            }
        };
        if fork.charge(writes).is_none() {
            return Ok(None);
        }
        // Pages that the last statement has shared need not be copied again.
        fork.projection = Arc::clone(&base.projection);
        let entities = journal.map_or_else(
            || writes.nodes.keys().chain(writes.edges.keys()).copied().collect(),
            Vec::from_iter,
        );
        for apply in [Self::apply_node, Self::apply_edge] {
            for step in entities.chunks(STEP_ENTITIES) {
                supervisor.check()?;
                let applied = step.iter().try_for_each(|entity| apply(&mut fork, writes, entity));
                if applied.and_then(|()| fork.charge(writes)).is_none() {
                    return Ok(None);
                }
            }
        }
        fork.projection = Arc::new(fork.editor.snapshot());
        Ok(Some(fork))
    }

    /// Holds the memory of the pages that it does not share. `None`: that is not available.
    fn charge(&mut self, writes: &WriteSet) -> Option<()> {
        let (nodes, edges) = (writes.nodes.len(), writes.edges.len());
        let bytes = self.editor.copied_bytes(nodes, edges) + (nodes + edges) * ENTITY_BYTES;
        self.memory.try_hold(bytes.saturating_sub(self.memory.bytes())).ok()
    }

    fn apply_node(&mut self, writes: &WriteSet, identity: &Identity) -> Option<()> {
        match writes.nodes.get(identity) {
            Some(Changed { now: Some(node), first, .. }) => {
                self.editor.put_node_with_id(node, first.as_deref().and_then(numeric_id::in_block));
            }
            Some(_) => self.editor.remove_node(NodeId(*identity)),
            None => {}
        }
        Some(())
    }

    /// `None` for an edge that was deleted by its identity alone.
    fn apply_edge(&mut self, writes: &WriteSet, identity: &Identity) -> Option<()> {
        match writes.edges.get(identity) {
            Some(Changed { now: Some(edge), first, .. }) => {
                self.editor.put_relationship_with_id(edge, first.as_deref().and_then(numeric_id::in_block));
            }
            Some(Changed { place, .. }) if !mutant!(ForkKeepsDeletedEdge) => {
                let EdgePlace { source, target, kind } = place.clone()?;
                let (id, start, end) = (RelationshipId(*identity), NodeId(source), NodeId(target));
                self.editor.remove_relationship(&Relationship {
                    id,
                    kind,
                    start,
                    end,
                    properties: Map::new(),
                });
            }
            _ => {}
        }
        Some(())
    }
}
