//! Serves the operators that work on rows from the projection, where a statement only reads.

use std::sync::Arc;

use super::{
    super::{BATCH, DynContext, Halt, Run, entities::Detail, expand::matches_node},
    hops::Hops,
};
use crate::{
    error::Error,
    graph::{Expansion, Hop, Page, Read, Unread},
    projection::{DenseId, EntityKind, Link, NO_ID},
    value::{Node, NodeId, Value},
};

/// Where a page of hops ends: the place of its node, the list, and the rank there.
type Position = (usize, usize, usize);

impl DynContext<'_> {
    /// Like [`Graph::nodes`](crate::Graph::nodes).
    pub(crate) async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Error> {
        let Some(projection) = self.run.projection.as_ref().filter(|_| self.run.only_reads) else {
            return Ok(self.graph.nodes(ids).await?);
        };
        let dense: Vec<DenseId> = ids.iter().map(|id| projection.find_node(*id).unwrap_or(NO_ID)).collect();
        self.run.reads.add(|| Read::NodesById(ids.to_vec()));
        self.with_entities(|run| run.unless_missing(dense.iter().map(|id| run.whole_node(*id)).collect()))
            .await
    }

    /// Like [`Graph::expand`](crate::Graph::expand).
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
        let (links, end) = self.run.links(expansion, start);
        if after.is_none() {
            self.run.reads.add(|| Read::Hops(expansion.clone()));
        }
        self.run.reads.add(|| {
            Read::NodesById(links.iter().map(|(_, link)| self.run.projection().node_id(link.node)).collect())
        });
        let mut items: Vec<Hop> = self
            .with_entities(|run| {
                let hop = |(from, link): &(usize, Link)| match (
                    run.entity(EntityKind::Relationship, link.relationship, Detail::Whole),
                    run.whole_node(link.node),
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
        Ok(Page {
            items,
            resume: end.map(|end| postcard::to_allocvec(&end).expect("plain data always encodes")),
        })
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

    /// One page of links, each with the place of its node.
    fn links(
        &self,
        expansion: &Expansion,
        (first, mut first_part, mut rank): Position,
    ) -> (Vec<(usize, Link)>, Option<Position>) {
        let (projection, mut found) = (self.projection(), Vec::new());
        let hops = Hops::new(&expansion.kinds, expansion.direction, &[], projection);
        for (place, node) in expansion.from.iter().enumerate().skip(first) {
            let Some(node) = projection.find_node(*node) else { continue };
            for (number, part) in hops.0.iter().enumerate().skip(std::mem::take(&mut first_part)) {
                let start = std::mem::take(&mut rank);
                for (rank, link) in (start..).zip(part.lists.of(node).iter_from(start)) {
                    if found.len() == self.batch.min(BATCH / 4) {
                        return (found, Some((place, number, rank)));
                    }
                    found.extend(part.accepts(node, link, &[], projection).then_some((place, link)));
                }
            }
        }
        (found, None)
    }
}
