//! Serves a writer's row operators from the projection of its snapshot, with the write set as an overlay. A batch of `MERGE`s then
//! copies no page. What the projection lacks comes from the store.

use std::sync::Arc;

use kotoba_error::ClusterError;
use kotoba_graph::mvcc::ReadOp;
use kotoba_query::{Expansion, Hop, Node, NodeFilter, Page, Projection, Read, Relationship, Unread};
use serde::{Deserialize, Serialize};

use crate::{
    ProjectionWait, Transaction,
    access::scan::resumed,
    errors::{cluster_error, conflict},
    projection::ProjectionSnapshot,
    reader::Blocks,
    values,
};

/// The number of lookups from which refreshing the projection is cheaper than the store. A scan counts as this many.
const LOOKUPS_MIN: usize = 16;
pub(super) const SCAN_LOOKUPS: usize = 1024;
/// Entities in a page.
const PROJECTED_PAGE: usize = 256;

/// Where a page begins.
#[derive(Serialize, Deserialize)]
enum Position {
    Store(Option<Vec<u8>>),
    /// In the projection of a version.
    Projection(u64, (usize, usize, usize)),
}

/// What a page is read from.
enum Source {
    Store(Option<Vec<u8>>),
    Projection(Arc<ProjectionSnapshot>, (usize, usize, usize)),
}

fn page_of<T>(items: Vec<T>, next: Option<Position>) -> Page<T> {
    Page { items, resume: next.map(|next| postcard::to_vec(&next).expect("plain data always encodes")) }
}

fn store_page<T>(Page { items, resume }: Page<T>) -> Page<T> {
    page_of(items, resume.map(|resume| Position::Store(Some(resume))))
}

impl Transaction {
    /// The projection that a writer has.
    pub(crate) fn writer_projection(&self) -> Option<Arc<ProjectionSnapshot>> {
        (self.may_write() && self.can_use_projection()).then(|| self.snapshot().projection())?
    }

    /// The writer's projection, which is requested first if it would save enough lookups.
    pub(super) async fn projection_for(&mut self, lookups: usize) -> Option<Arc<ProjectionSnapshot>> {
        self.cache.lookups += lookups;
        if self.may_write()
            && self.can_use_projection()
            && self.cache.lookups >= bound!(LOOKUPS_MIN)
            && self.snapshot().projection().is_none()
        {
            let wait = ProjectionWait::Lookups(std::mem::take(&mut self.cache.lookups));
            let projection = self.environment.await_projection(self.timestamp(), wait).await?;
            self.offer_projection(&projection, self.is_autocommit());
            self.snapshot().pin()?.mark_writer();
        }
        self.writer_projection()
    }

    async fn source(&mut self, after: Option<&[u8]>, lookups: usize) -> Result<Source, ClusterError> {
        Ok(match after.map(resumed).transpose()? {
            None => self
                .projection_for(lookups)
                .await
                .map_or(Source::Store(None), |snapshot| Source::Projection(snapshot, (0, 0, 0))),
            Some(Position::Store(after)) => Source::Store(after),
            // The node has revoked the projection between two pages.
            Some(Position::Projection(version, position)) => Source::Projection(
                self.writer_projection().filter(|own| own.version == version).ok_or_else(conflict)?,
                position,
            ),
        })
    }

    /// For each filter, the nodes of the snapshot that pass it. `None`: all partitions have to be asked.
    pub(super) async fn seek_locally(
        &mut self,
        filters: &[NodeFilter],
    ) -> Result<Vec<Option<Vec<Arc<Node>>>>, ClusterError> {
        if filters.iter().all(|filter| self.cache.is_miss(filter)) {
            return Ok(vec![Some(Vec::new()); filters.len()]);
        }
        let Some(snapshot) = self.projection_for(filters.len()).await else {
            return self.seek_unique(filters).await;
        };
        let (projection, mut counts, mut ids, mut wanted) =
            (&snapshot.projection, Vec::new(), Vec::new(), None);
        // No node has their keys, so they are recorded for all partitions, together.
        let mut misses = Vec::new();
        for filter in filters {
            let found = projection.seek_nodes(filter).map_err(|index| wanted = index).ok();
            let found = found.filter(|found| found.len() <= bound!(PROJECTED_PAGE, 2));
            counts.push(found.as_ref().map(Vec::len));
            if let Some(found) = found {
                if found.is_empty() && filter.labels.len() == 1 && filter.equal.len() == 1 {
                    misses.push(values::filter(filter));
                } else {
                    self.record_seek(filter, Some(&snapshot));
                }
                ids.extend(found.into_iter().map(|id| projection.node_id(id).0));
            }
        }
        if !misses.is_empty() {
            self.record(self.partitions(), &ReadOp::NodesLike(misses));
        }
        wanted.into_iter().for_each(|index| self.environment.want_indexes(&[index]));
        let mut nodes = self.snapshot_nodes(&ids, Blocks::Wanted).await?.into_iter();
        let matches = |(count, filter): (Option<usize>, _)| {
            Some(
                nodes
                    .by_ref()
                    .take(count?)
                    .flatten()
                    .map(|live| live.node)
                    .filter(|node| values::passes(node, filter))
                    .collect(),
            )
        };
        Ok(counts.into_iter().zip(filters).map(matches).collect())
    }

    /// A page of the nodes that pass a filter.
    pub async fn nodes_like(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, ClusterError> {
        let is_seek = after.is_none() && !filter.labels.is_empty() && !filter.equal.is_empty();
        let (mut items, next) = match is_seek {
            true => match self.seek_locally(std::slice::from_ref(filter)).await?.remove(0) {
                Some(nodes) => (nodes, None),
                None => return self.scan_stored_nodes(filter, None).await.map(store_page),
            },
            false => match self.source(after, SCAN_LOOKUPS).await? {
                Source::Store(after) => {
                    return self.scan_stored_nodes(filter, after.as_deref()).await.map(store_page);
                }
                Source::Projection(snapshot, (page, ..)) => {
                    self.record_seek(filter, None);
                    let (ids, has_more) = snapshot.projection.scan_nodes(filter, page);
                    let ids = Vec::from_iter(ids.into_iter().map(|id| snapshot.projection.node_id(id).0));
                    let nodes = self
                        .snapshot_nodes(&ids, Blocks::Wanted)
                        .await?
                        .into_iter()
                        .flatten()
                        .map(|live| live.node);
                    let next = has_more.then_some(Position::Projection(snapshot.version, (page + 1, 0, 0)));
                    (nodes.filter(|node| values::passes(node, filter)).collect(), next)
                }
            },
        };
        items.retain(|node| !self.write_set.nodes.contains_key(&node.id.0));
        if next.is_none() {
            items.extend(self.write_set.nodes_like(filter));
        }
        Ok(page_of(items, next))
    }

    /// A page of the relationships of some types, or of all.
    pub(crate) async fn find_edges(
        &mut self,
        kinds: &[Arc<str>],
        blocks: Blocks,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, ClusterError> {
        let mut page = match self.source(after, SCAN_LOOKUPS).await? {
            Source::Store(after) => {
                store_page(self.scan_stored_edges(kinds, blocks, after.as_deref()).await?)
            }
            Source::Projection(snapshot, (page, ..)) => {
                self.record_projected(Read::Relationships(kinds.to_vec()));
                let (ids, has_more) = snapshot.projection.scan_relationships(kinds, page);
                let edges = Vec::from_iter(
                    self.projected_edges(&snapshot.projection, &ids).await?.into_iter().flatten(),
                );
                self.record_nodes(edges.iter().flat_map(|edge| [edge.start.0, edge.end.0]));
                page_of(edges, has_more.then_some(Position::Projection(snapshot.version, (page + 1, 0, 0))))
            }
        };
        if page.resume.is_none() {
            page.items.extend(
                self.write_set
                    .new_edges()
                    .filter(|edge| kinds.is_empty() || kinds.contains(&edge.kind))
                    .cloned(),
            );
        }
        Ok(page)
    }

    /// A page of the relationships of some nodes.
    pub(crate) async fn hops(
        &mut self,
        expansion: &Expansion,
        unread: Unread,
        after: Option<&[u8]>,
    ) -> Result<Page<Hop>, ClusterError> {
        let (snapshot, position) = match self.source(after, expansion.from.len()).await? {
            Source::Store(after) => {
                return self.stored_hops(expansion, unread, after.as_deref()).await.map(store_page);
            }
            Source::Projection(snapshot, position) => (snapshot, position),
        };
        let (found, next) =
            snapshot.projection.hops(expansion, position, (bound!(PROJECTED_PAGE) >> self.page_shift).max(1));
        if after.is_none() {
            if next.is_some() && self.can_probe_far_end(expansion) {
                return self.stored_hops(expansion, unread, None).await.map(store_page);
            }
            self.record_hops(expansion);
        }
        let (edges, far): (Vec<_>, Vec<_>) =
            found.iter().map(|(_, edge, far)| (*edge, snapshot.projection.node_id(*far))).unzip();
        let (edges, far) =
            (self.projected_edges(&snapshot.projection, &edges).await?, self.nodes_named(&far).await?);
        let hops = found.iter().zip(edges).zip(far).filter_map(|(((from, ..), edge), node)| {
            Some(Hop { from: *from, relationship: edge?, node: node? })
        });
        let items = self.complete_hops(expansion, hops.collect(), next.is_none()).await?;
        Ok(page_of(items, next.map(|next| Position::Projection(snapshot.version, next))))
    }

    /// Relationships of a projection, with the write set applied.
    pub(super) async fn projected_edges(
        &mut self,
        projection: &Projection,
        ids: &[u32],
    ) -> Result<Vec<Option<Arc<Relationship>>>, ClusterError> {
        let (mut edges, mut missing, mut memory) =
            (Vec::with_capacity(ids.len()), Vec::new(), self.page_memory());
        for id in ids {
            let edge = projection.relationship(*id);
            match &edge {
                Some(edge) => memory.add(values::relationship_bytes(edge)).map_err(cluster_error)?,
                None => missing.push(projection.bare_relationship(*id)),
            }
            edges.push(edge);
        }
        let mut stored = self
            .edges_named(&Vec::from_iter(missing.iter().map(|edge| (Some(edge.start), edge.id))))
            .await?
            .into_iter();
        Ok(edges
            .into_iter()
            .map(|edge| edge.map_or_else(|| stored.next()?, |edge| self.write_set.edge(Arc::new(edge))))
            .collect())
    }
}
