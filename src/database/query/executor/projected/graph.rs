//! Serves the operators that work on rows from the projection, where a statement only reads.

use std::sync::Arc;

use super::super::{BATCH, DynContext, Halt, Run, entities::Detail, expand::matches_node};
use crate::{
    model::{
        error::Error,
        requests::{Expansion, Hop, Page, Read, Unread},
        schema::EntityKind,
        value::{Node, NodeId, Value},
    },
    projection::{DenseId, NO_ID},
};

impl DynContext<'_> {
    /// Like [`GraphReads::nodes`](crate::GraphReads::nodes).
    pub(crate) async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Error> {
        let Some(projection) = self.run.projection.as_ref().filter(|_| self.run.only_reads) else {
            return Ok(self.graph.nodes(ids).await?);
        };
        let dense: Vec<DenseId> = ids.iter().map(|id| projection.find_node(*id).unwrap_or(NO_ID)).collect();
        self.run.reads.add(|| Read::NodesById(ids.to_vec()));
        self.with_entities(|run| run.unless_missing(dense.iter().map(|id| run.whole_node(*id)).collect()))
            .await
    }

    /// Like [`GraphReads::expand`](crate::GraphReads::expand).
    pub(crate) async fn expand(
        &mut self,
        expansion: &Expansion,
        unread: Unread,
        after: Option<&[u8]>,
    ) -> Result<Page<Hop>, Error> {
        if self.run.projection.is_none() || !self.run.only_reads {
            return Ok(self.graph.expand_without(expansion, unread, after).await?);
        }
        let start = after.and_then(|after| postcard::from_bytes(after).ok()).unwrap_or_default();
        let (links, end) = self.run.projection().hops(expansion, start, self.run.batch.min(BATCH / 4));
        if after.is_none() {
            self.run.reads.add(|| Read::Hops(expansion.clone()));
        }
        self.run.reads.add(|| {
            Read::NodesById(links.iter().map(|(.., far)| self.run.projection().node_id(*far)).collect())
        });
        let mut items: Vec<Hop> = self
            .with_entities(|run| {
                let hop = |(from, relationship, far): &(usize, DenseId, DenseId)| match (
                    run.entity(EntityKind::Relationship, *relationship, Detail::Whole),
                    run.whole_node(*far),
                ) {
                    (Value::Relationship(relationship), Some(node)) => {
                        Some(Hop { from: *from, relationship, node })
                    }
                    _ => None,
                };
                run.meter.tick(32 * links.len())?;
                run.unless_missing(links.iter().filter_map(hop).collect())
            })
            .await?;
        items.retain(|hop| matches_node(&hop.node, &expansion.to));
        Ok(Page { items, resume: end.map(|end| postcard::to_vec(&end).expect("plain data always encodes")) })
    }

    /// Repeats something until no entity is missing for it.
    pub(in crate::executor) async fn with_entities<T>(
        &mut self,
        attempt: impl Fn(&Run) -> Result<T, Halt>,
    ) -> Result<T, Error> {
        loop {
            match attempt(&self.run) {
                Err(Halt::Fetch | Halt::Retry) => _ = self.fetch_missing().await?,
                Err(Halt::Error(error)) => return Err(error),
                Ok(result) => {
                    self.run.forget_entities();
                    return Ok(result);
                }
            }
        }
    }
}

impl Run {
    fn whole_node(&self, id: DenseId) -> Option<Arc<Node>> {
        if let Value::Node(node) = self.entity(EntityKind::Node, id, Detail::Whole) {
            Some(node)
        } else {
            None
        }
    }
}
