//! A graph in memory that counts writes and cancels a statement after a fixed amount of work.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_db_cluster::query::{
    Expansion, Failure, Fragment, GraphAdministration, GraphHost, GraphReads, GraphSchema, GraphWrites, Hop,
    Map, MemoryGraph, Monitor, Node, NodeFilter, NodeId, Page, Pool, Relationship, RelationshipId, Scanned,
    Schema, SchemaChange,
};

use crate::budget::Budget;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Local,
    /// The planner pushes fragments down to scans.
    Distributed,
}

#[derive(Debug)]
pub(super) struct MeteredGraph {
    pub(super) inner: MemoryGraph,
    pub(super) budget: Arc<Budget>,
    pub(super) pool: Pool,
    pub(super) writes: usize,
    pub(super) fragments: usize,
    layout: Layout,
}

impl MeteredGraph {
    pub(super) fn new(inner: MemoryGraph, layout: Layout) -> Self {
        Self { inner, budget: Arc::default(), pool: Pool::new(usize::MAX), writes: 0, fragments: 0, layout }
    }

    /// The numbers of nodes and relationships. Asserts that no relationship dangles.
    pub(super) fn checked_counts(&mut self) -> (u64, u64) {
        let scans = async {
            let nodes = self.inner.scan_nodes(&NodeFilter::default(), None).await?;
            Ok((nodes.items, self.inner.scan_relationships(&[], None).await?.items))
        };
        let (nodes, relationships) = Budget::default().block_on(scans).expect("in memory");
        for end in relationships.iter().flat_map(|relationship| [relationship.start, relationship.end]) {
            assert!(nodes.iter().any(|node| node.id == end), "a relationship has both its nodes");
        }
        (nodes.len() as u64, relationships.len() as u64)
    }

    fn write(&mut self) -> Result<&mut MemoryGraph, Failure> {
        self.writes += 1;
        self.budget.spend(Budget::WRITE).map(|()| &mut self.inner)
    }
}

impl GraphReads for MeteredGraph {
    fn is_spread(&self) -> bool {
        self.layout == Layout::Distributed
    }

    async fn scan_through(
        &mut self,
        labels: &[Arc<str>],
        fragment: &Fragment,
        after: Option<&[u8]>,
    ) -> Result<Scanned, Failure> {
        self.fragments += 1;
        let page =
            self.inner.scan_nodes(&NodeFilter { labels: labels.to_vec(), equal: Vec::new() }, after).await?;
        Fragment::parse(fragment.text(), fragment.parameters().clone())
            .expect("another node can compile the fragment");
        // The statement applies the fragment itself, under its own monitor.
        Ok(Scanned { rows: Vec::new(), nodes: page.items, resume: page.resume })
    }

    async fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, Failure> {
        self.inner.scan_nodes(filter, after).await
    }

    async fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        self.inner.scan_relationships(kinds, after).await
    }

    async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure> {
        self.inner.nodes(ids).await
    }

    async fn relationships(
        &mut self,
        ids: &[RelationshipId],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        self.inner.relationships(ids).await
    }

    async fn expand(&mut self, expansion: &Expansion, after: Option<&[u8]>) -> Result<Page<Hop>, Failure> {
        self.inner.expand(expansion, after).await
    }
}

impl GraphWrites for MeteredGraph {
    async fn commit_batch(&mut self) -> Result<bool, Failure> {
        self.budget.spend(Budget::WRITE).map(|()| true)
    }

    async fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> Result<Arc<Node>, Failure> {
        self.write()?.create_node(labels, properties).await
    }

    async fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> Result<Arc<Relationship>, Failure> {
        self.write()?.create_relationship(kind, start, end, properties).await
    }

    async fn set_node(&mut self, node: Node) -> Result<(), Failure> {
        self.write()?.set_node(node).await
    }

    async fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure> {
        self.write()?.set_relationship(relationship).await
    }

    async fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure> {
        self.write()?.delete_relationship(id).await
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Failure> {
        self.write()?.delete_node(id).await
    }
}

impl GraphSchema for MeteredGraph {
    async fn schema(&mut self) -> Result<Schema, Failure> {
        self.inner.schema().await
    }

    async fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        self.write()?.change_schema(change).await
    }
}

impl GraphAdministration for MeteredGraph {}

impl GraphHost for MeteredGraph {
    fn pool(&self) -> Pool {
        self.pool.clone()
    }

    fn monitor(&self) -> Option<Arc<dyn Monitor>> {
        Some(self.budget.clone())
    }
}
