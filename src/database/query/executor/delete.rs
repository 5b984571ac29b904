//! DELETE.
//!
//! A node may be deleted before its relationships, as long as they are gone by the commit. Until then it is *pending*: it has
//! no labels and no properties, and only its relationships lead to it.

use std::{collections::BTreeSet, mem::take};

use crate::{
    eval::evaluate,
    executor::{BATCH, DynContext, Output, ROW_WORK, Run, STEP_WORK, Stage, context::EntityIds},
    model::{
        error::Error,
        requests::{Direction, Expansion, Hop, NodeFilter},
        text::kind_name,
        value::{Map, Node, NodeId, Value},
    },
    plan::{Expr, Operator, Plan},
};

const NAME: &str = "DELETE";

/// The deleted nodes that may still have relationships.
#[derive(Debug, Default)]
pub(super) struct PendingDeletes {
    nodes: BTreeSet<NodeId>,
    /// Those that lost a relationship during this statement.
    touched: BTreeSet<NodeId>,
    /// Whether a later DELETE can still come. If not, the error comes before anything is changed.
    is_allowed: bool,
}

impl PendingDeletes {
    fn touch(&mut self, ends: impl IntoIterator<Item = NodeId>) {
        self.touched.extend(ends.into_iter().filter(|end| self.nodes.contains(end)));
    }
}

impl Stage {
    pub(super) async fn delete(
        &mut self,
        entities: &[Expr],
        detaches: bool,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let Some(mut rows) = self.all_input(NAME, &session.run.meter)? else { return Ok(Output::NeedsInput) };
        let mut doomed = EntityIds::default();
        for row in &mut rows {
            for entity in entities {
                let value = evaluate(entity, &mut row.values, &session.run.env())?;
                session.run.meter.tick(ROW_WORK * session.run.meter.cost(&value))?;
                match &value {
                    Value::Relationship(relationship) => {
                        session.run.pending.touch([relationship.start, relationship.end]);
                        session.graph.expect_deletion(relationship);
                    }
                    Value::Path(path) => {
                        path.relationships.iter().for_each(|own| session.graph.expect_deletion(own));
                    }
                    Value::Null | Value::Node(_) => {}
                    other => {
                        let message = format!(
                            "DELETE deletes nodes, relationships and paths, not {}",
                            kind_name(other)
                        );
                        return Err(Error::run(Error::TYPE, "InvalidArgumentType", message));
                    }
                }
                doomed.add(&value);
            }
        }
        session.delete(doomed, detaches).await?;
        Ok(self.done(rows, &session.run))
    }
}

impl DynContext<'_> {
    /// Takes over the transaction's pending deletes, at the start of a statement.
    pub(crate) fn resume_deletes(&mut self, plan: &Plan) {
        fn deletes(operator: &Operator) -> bool {
            matches!(operator, Operator::Delete { .. }) || operator.children().any(deletes)
        }
        let Run { pending, overlay, .. } = &mut self.run;
        if let Some(nodes) = self.graph.pending_deletes() {
            overlay.deleted_nodes.extend(nodes.iter());
            (pending.nodes, pending.is_allowed) = (nodes.clone(), true);
        } else {
            let deleting: Vec<_> = plan.iter().filter(|operator| deletes(operator)).collect();
            pending.is_allowed = !matches!(deleting[..], [Operator::Delete { .. }]);
        }
    }

    /// The transaction that had the pending deletes is rolled back.
    pub(super) fn forget_deletes(&mut self) {
        self.run.pending =
            PendingDeletes { is_allowed: self.run.pending.is_allowed, ..PendingDeletes::default() };
    }

    /// Deletes the pending nodes whose relationships are gone, at the end of a statement or batch.
    pub(crate) async fn settle_deletes(&mut self) -> Result<(), Error> {
        let touched = take(&mut self.run.pending.touched);
        if !touched.is_empty() {
            let mut free = &touched & &self.run.pending.nodes;
            Box::pin(self.each_hop(&touched, false, |node, _, _| {
                free.remove(&node);
                Ok(())
            }))
            .await?;
            for id in free {
                Box::pin(self.delete_node(id)).await?;
            }
        }
        if self.run.pending.nodes.is_empty() || self.graph.pending_deletes().is_some() {
            return Ok(());
        }
        Err(still_connected(""))
    }

    async fn delete(&mut self, mut doomed: EntityIds, detaches: bool) -> Result<(), Error> {
        let Run { overlay, overlay_memory, pending, meter, .. } = &mut self.run;
        // Deleting a pending node again must not read all its relationships again.
        pending.touch(doomed.nodes.iter().copied());
        doomed
            .nodes
            .retain(|id| !overlay.deleted_nodes.contains(id) || detaches && pending.nodes.contains(id));
        doomed.relationships.retain(|id| !overlay.deleted_relationships.contains(id));
        overlay_memory.add(doomed.len() * EntityIds::ID_BYTES, NAME, meter)?;
        let mut connected = BTreeSet::new();
        self.each_hop(&doomed.nodes, detaches, |node, hop, run| {
            if doomed.relationships.contains(&hop.relationship.id) {
                return Ok(());
            }
            if detaches {
                doomed.relationships.insert(hop.relationship.id);
                run.pending.touch([hop.node.id]);
                return run.overlay_memory.add(EntityIds::ID_BYTES, NAME, &run.meter);
            }
            connected.insert(node);
            if run.pending.is_allowed {
                Ok(())
            } else {
                Err(still_connected(&format!(", one of type {}", hop.relationship.kind)))
            }
        })
        .await?;
        for id in doomed.relationships {
            self.checkpoint(STEP_WORK).await?;
            self.graph.delete_relationship(id).await?;
            self.run.overlay.deleted_relationships.insert(id);
            self.run.counters.relationships_deleted += 1;
        }
        for id in doomed.nodes {
            self.run.counters.nodes_deleted += u64::from(self.run.overlay.deleted_nodes.insert(id));
            if connected.contains(&id) { self.defer_node(id).await? } else { self.delete_node(id).await? }
        }
        Ok(())
    }

    async fn defer_node(&mut self, id: NodeId) -> Result<(), Error> {
        self.checkpoint(STEP_WORK).await?;
        self.run.pending.nodes.insert(id);
        if let Some(pending) = self.graph.pending_deletes() {
            pending.insert(id);
        }
        Ok(self.graph.set_node(Node { id, labels: BTreeSet::new(), properties: Map::new() }).await?)
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Error> {
        self.checkpoint(STEP_WORK).await?;
        self.graph.delete_node(id).await?;
        if self.run.pending.nodes.remove(&id)
            && let Some(pending) = self.graph.pending_deletes()
        {
            pending.remove(&id);
        }
        Ok(())
    }

    /// Visits all relationships of some nodes.
    async fn each_hop(
        &mut self,
        nodes: &BTreeSet<NodeId>,
        are_deleted: bool,
        mut visit: impl FnMut(NodeId, &Hop, &mut Run) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let nodes: Vec<NodeId> = nodes.iter().copied().collect();
        for part in nodes.chunks(BATCH) {
            let expansion = Expansion {
                from: part.to_vec(),
                direction: Direction::Both,
                kinds: Vec::new(),
                to: NodeFilter::default(),
            };
            let mut resume = None;
            loop {
                let page = self.graph.expand(&expansion, resume.as_deref()).await?;
                self.checkpoint(STEP_WORK + page.items.len() * ROW_WORK).await?;
                page.items.iter().try_for_each(|hop| visit(part[hop.from], hop, &mut self.run))?;
                page.items
                    .iter()
                    .filter(|_| are_deleted)
                    .for_each(|hop| self.graph.expect_deletion(&hop.relationship));
                resume = page.resume;
                if resume.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }
}

fn still_connected(example: &str) -> Error {
    let message = format!("A deleted node still has relationships{example}: use DETACH DELETE");
    Error::run(Error::CONSTRAINT, "DeleteConnectedNode", message)
}
