//! Reads of nodes and relationships.

use std::sync::Arc;

use kotoba_base::hashed::HashMap;

use crate::{
    fragment::{Fragment, Scanned},
    graph::{PreciseGraph, sorted_scan},
    model::{
        error::Failure,
        notification::NameKind,
        requests::{Counted, Expansion, Hop, NodeFilter, Page, Read, Unread},
        schema::EntityKind,
        value::{Node, NodeId, Relationship, RelationshipId, Value},
    },
    projection::{
        IndexKey, Projection,
        numeric_id::{EntityRef, derived_id},
    },
};

/// The reads of a [`Graph`](super::Graph).
///
/// Reads are batched, since each call may cost a network round trip. Results come in pages: if a page has a resume token, the caller
/// repeats the request with it.
pub trait GraphReads: Send {
    /// Nodes that pass a filter.
    fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Arc<Node>>, Failure>> + Send;

    /// Like [`GraphReads::scan_nodes`], in ascending order of identity, with about `count` nodes in a page. A `LIMIT` reads this. By default each
    /// page costs a whole scan.
    fn scan_sorted_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
        count: usize,
    ) -> impl Future<Output = Result<Page<Arc<Node>>, Failure>> + Send {
        sorted_scan::select_page(self, filter, after, count)
    }

    /// For each filter, the nodes that pass it. They are few, since an index finds them.
    fn find_nodes(
        &mut self,
        filters: &[NodeFilter],
    ) -> impl Future<Output = Result<Vec<Vec<Arc<Node>>>, Failure>> + Send {
        async move {
            let mut found = Vec::with_capacity(filters.len());
            for filter in filters {
                let mut page = self.scan_nodes(filter, None).await?;
                let mut nodes = page.items;
                while let Some(resume) = page.resume {
                    page = self.scan_nodes(filter, Some(&resume)).await?;
                    nodes.append(&mut page.items);
                }
                found.push(nodes);
            }
            Ok(found)
        }
    }

    /// Nodes by id, in the same order. `None`: the node does not exist.
    fn nodes(
        &mut self,
        ids: &[NodeId],
    ) -> impl Future<Output = Result<Vec<Option<Arc<Node>>>, Failure>> + Send;

    /// Relationships of these types, or of any where none is named.
    fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Arc<Relationship>>, Failure>> + Send;

    /// Like [`GraphReads::scan_relationships`]. What the statement does not read may be left empty.
    fn scan_relationships_without(
        &mut self,
        kinds: &[Arc<str>],
        _unread: Unread,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Arc<Relationship>>, Failure>> + Send {
        self.scan_relationships(kinds, after)
    }

    /// Relationships by id, likewise.
    fn relationships(
        &mut self,
        ids: &[RelationshipId],
    ) -> impl Future<Output = Result<Vec<Option<Arc<Relationship>>>, Failure>> + Send;

    /// The same, with the start node of each.
    fn relationships_from(
        &mut self,
        ids: &[(NodeId, RelationshipId)],
    ) -> impl Future<Output = Result<Vec<Option<Arc<Relationship>>>, Failure>> + Send {
        async move { self.relationships(&Vec::from_iter(ids.iter().map(|(_, id)| *id))).await }
    }

    /// The relationships of many nodes, and where they lead.
    fn expand(
        &mut self,
        expansion: &Expansion,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Hop>, Failure>> + Send;

    /// Like [`GraphReads::expand`]. What the statement does not read may be left empty.
    fn expand_without(
        &mut self,
        expansion: &Expansion,
        _unread: Unread,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Hop>, Failure>> + Send {
        self.expand(expansion, after)
    }

    /// What `id()` returns for each entity, also for one that the transaction has deleted. By default that is the first 63 bits of
    /// its identity. A [`Projection`] must have the same ids.
    fn numeric_ids(
        &mut self,
        entities: &[EntityRef],
    ) -> impl Future<Output = Result<Vec<i64>, Failure>> + Send {
        async { Ok(entities.iter().map(|entity| derived_id(entity.identity())).collect()) }
    }

    /// For each of some distinct numeric ids, the nodes or the relationships that have it. By default this is a scan.
    fn seek_numeric_ids(
        &mut self,
        kind: EntityKind,
        ids: &[i64],
    ) -> impl Future<Output = Result<Vec<Vec<Value>>, Failure>> + Send {
        scan_for_ids(self, kind, ids)
    }

    /// Whether the graph is distributed, so that pushing a [`Fragment`] down pays off.
    fn is_spread(&self) -> bool {
        false
    }

    /// The nodes with these labels, or the rows of a fragment that the partitions have applied to them.
    fn scan_through(
        &mut self,
        labels: &[Arc<str>],
        _fragment: &Fragment,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Scanned, Failure>> + Send {
        async move {
            let page =
                self.scan_nodes(&NodeFilter { labels: labels.to_vec(), equal: Vec::new() }, after).await?;
            Ok(Scanned { rows: Vec::new(), nodes: page.items, resume: page.resume })
        }
    }

    /// An estimated count, if one is known. It affects only the plan, never the result.
    fn estimate(&self, _counted: Counted<'_>) -> Option<u64> {
        None
    }

    /// Whether a name is or was in use, for a warning about one that is not. `None`: that cannot be told cheaply.
    fn knows_name(&mut self, _kind: NameKind, _name: &Arc<str>) -> impl Future<Output = Option<bool>> + Send {
        async { None }
    }

    /// The graph in memory, as this transaction sees it now. A statement reads it instead of the graph, up to its first write.
    fn projection(&self) -> Option<Arc<Projection>> {
        None
    }

    /// Why there is no projection, unless the cause is transient. `EXPLAIN` shows it.
    fn why_no_projection(&self) -> Option<&'static str> {
        None
    }

    /// A plan would be faster if later projections had these indexes.
    fn want_indexes(&self, _keys: &[IndexKey]) {}

    /// Whether a statement must report its reads of the projection.
    fn records_reads(&self) -> bool {
        false
    }

    /// A statement has read something from the projection.
    fn record_read(&mut self, _read: Read) {}

    /// The transaction, if it records reads more narrowly than [`Read`] can.
    #[doc(hidden)]
    fn precise(&mut self) -> Option<&mut dyn PreciseGraph> {
        None
    }

    /// Makes the rest of a statement read the snapshot of its `AS OF`.
    #[doc(hidden)]
    fn read_as_of(&mut self, _moment: &Value) -> impl Future<Output = Result<(), Failure>> + Send {
        async { Err(Failure::no_history()) }
    }
}

/// Like [`GraphReads::seek_numeric_ids`], by a scan.
pub(crate) async fn scan_for_ids<G: GraphReads + ?Sized>(
    graph: &mut G,
    kind: EntityKind,
    ids: &[i64],
) -> Result<Vec<Vec<Value>>, Failure> {
    let places: HashMap<i64, usize> = ids.iter().copied().zip(0..).collect();
    let (mut found, mut after) = (vec![Vec::new(); ids.len()], None);
    loop {
        let values: Vec<Value>;
        (values, after) = match kind {
            EntityKind::Node => {
                let page = graph.scan_nodes(&NodeFilter::default(), after.as_deref()).await?;
                (page.items.into_iter().map(Value::Node).collect(), page.resume)
            }
            EntityKind::Relationship => {
                let page = graph.scan_relationships(&[], after.as_deref()).await?;
                (page.items.into_iter().map(Value::Relationship).collect(), page.resume)
            }
        };
        let entities = Vec::from_iter(values.iter().filter_map(EntityRef::of));
        for (id, value) in graph.numeric_ids(&entities).await?.iter().zip(values) {
            if let Some(place) = places.get(id) {
                found[*place].push(value);
            }
        }
        if after.is_none() {
            return Ok(found);
        }
    }
}
