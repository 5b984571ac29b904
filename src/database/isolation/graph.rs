//! A transaction as the query engine sees it. A node adds what lies outside the graph: the schema's commands, users, files and history.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_error::ErrorCode;
use kotoba_query::{
    BoxFuture, EntityKind, EntityRef, Error, Expansion, Failure, GraphAdministration, GraphHost, GraphReads,
    GraphSchema, GraphWrites, Hop, IndexKey, Map, Monitor, Node, NodeFilter, NodeId, Page, Pool,
    PreciseGraph, PreciseRead, Projection, Read, Relationship, RelationshipId, RelationshipsBetween, Schema,
    SchemaChange, SearchIndex, Unread, Value, search::SearchView,
};

use crate::{
    Transaction,
    commit::blocks::check_names,
    errors::{failure, read_failure},
    memory::{Cost, Purpose, Reservation},
    reader::Blocks,
    values::check_properties,
};

impl Transaction {
    /// Reserves memory for converting values to their stored form.
    fn conversion_memory<'a>(
        &self,
        values: impl IntoIterator<Item = &'a Value>,
    ) -> Result<Reservation, Failure> {
        let mut memory = self.reserve(Purpose::Property);
        memory.add_values(values, Cost::CONVERSION)?;
        memory.before_use().map(|()| memory)
    }
}

impl GraphReads for Transaction {
    async fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, Failure> {
        let _memory = self.conversion_memory(filter.equal.iter().map(|(_, value)| value))?;
        loop {
            match self.nodes_like(filter, after).await {
                Ok(page) => return Ok(page),
                Err(error) => self.shrink_pages(error)?,
            }
        }
    }

    async fn scan_sorted_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Page<Arc<Node>>, Failure> {
        let _memory = self.conversion_memory(filter.equal.iter().map(|(_, value)| value))?;
        loop {
            match self.sorted_nodes_like(filter, after, count).await {
                Ok(page) => return Ok(page),
                Err(error) => self.shrink_pages(error)?,
            }
        }
    }

    fn projection(&self) -> Option<Arc<Projection>> {
        self.current_projection()
    }

    fn want_indexes(&self, keys: &[IndexKey]) {
        self.environment.want_indexes(keys);
    }

    fn records_reads(&self) -> bool {
        !self.is_read_only()
    }

    fn record_read(&mut self, read: Read) {
        self.record_projected(read);
    }

    async fn find_nodes(&mut self, filters: &[NodeFilter]) -> Result<Vec<Vec<Arc<Node>>>, Failure> {
        for filter in filters {
            // Filters are converted one at a time.
            self.conversion_memory(filter.equal.iter().map(|(_, value)| value))?;
        }
        self.nodes_like_each(filters).await.map_err(read_failure)
    }

    async fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        self.scan_relationships_without(kinds, Unread::default(), after).await
    }

    async fn scan_relationships_without(
        &mut self,
        kinds: &[Arc<str>],
        unread: Unread,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        loop {
            match self.find_edges(kinds, Blocks::unless(unread.properties), after).await {
                Ok(page) => return Ok(page),
                Err(error) => self.shrink_pages(error)?,
            }
        }
    }

    async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure> {
        self.nodes_named(ids).await.map_err(read_failure)
    }

    async fn relationships(
        &mut self,
        ids: &[RelationshipId],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        self.edges_named(&Vec::from_iter(ids.iter().map(|id| (None, *id)))).await.map_err(read_failure)
    }

    async fn relationships_from(
        &mut self,
        ids: &[(NodeId, RelationshipId)],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        let ids = Vec::from_iter(ids.iter().map(|(source, id)| (Some(*source), *id)));
        self.edges_named(&ids).await.map_err(read_failure)
    }

    async fn numeric_ids(&mut self, entities: &[EntityRef]) -> Result<Vec<i64>, Failure> {
        self.ids_of(entities).await.map_err(read_failure)
    }

    async fn seek_numeric_ids(&mut self, kind: EntityKind, ids: &[i64]) -> Result<Vec<Vec<Value>>, Failure> {
        self.with_ids(kind, ids).await.map_err(read_failure)
    }

    async fn expand(&mut self, expansion: &Expansion, after: Option<&[u8]>) -> Result<Page<Hop>, Failure> {
        self.expand_without(expansion, Unread::default(), after).await
    }

    async fn expand_without(
        &mut self,
        expansion: &Expansion,
        unread: Unread,
        after: Option<&[u8]>,
    ) -> Result<Page<Hop>, Failure> {
        loop {
            match self.hops(expansion, unread, after).await {
                Ok(page) => return Ok(page),
                Err(error) => self.shrink_pages(error)?,
            }
        }
    }

    fn precise(&mut self) -> Option<&mut dyn PreciseGraph> {
        (!self.is_read_only()).then_some(self)
    }
}

impl GraphWrites for Transaction {
    fn pending_deletes(&mut self) -> Option<&mut BTreeSet<NodeId>> {
        Some(self.write_set.pending_deletes_mut())
    }

    fn expect_changes(&mut self) {
        self.expect_writes();
        self.snapshot().pin().inspect(|pin| pin.mark_writer());
    }

    async fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> Result<Arc<Node>, Failure> {
        let _memory = self.conversion_memory(properties.values())?;
        let node = self.new_node(labels, properties).await.map_err(failure)?;
        self.write_set.check("CREATE").map(|()| node)
    }

    async fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> Result<Arc<Relationship>, Failure> {
        let _memory = self.conversion_memory(properties.values())?;
        let edge = self.new_edge(kind, [start, end], properties, None).await.map_err(failure)?;
        self.write_set.check("CREATE").map(|()| edge)
    }

    async fn set_node(&mut self, node: Node) -> Result<(), Failure> {
        let _memory = self.conversion_memory(node.properties.values())?;
        check_properties(&node.properties).and_then(|()| check_names(node.labels.iter())).map_err(failure)?;
        self.write_set.set_node(node);
        self.write_set.check("SET")
    }

    async fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure> {
        let _memory = self.conversion_memory(relationship.properties.values())?;
        check_properties(&relationship.properties).map_err(failure)?;
        self.write_set.set_edge(relationship);
        self.write_set.check("SET")
    }

    fn expect_deletion(&mut self, relationship: &Relationship) {
        self.write_set.locate(relationship);
    }

    async fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure> {
        self.write_set.delete_edge(id);
        self.write_set.check("DELETE")
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Failure> {
        self.write_set.delete_node(id);
        self.write_set.check("DELETE")
    }
}

impl GraphSchema for Transaction {
    async fn schema(&mut self) -> Result<Schema, Failure> {
        let indexes = self.environment.indexes().map_err(failure)?;
        Ok(Schema { indexes, finds_any_value: true, ..Schema::default() })
    }

    async fn contents(&mut self) -> Result<Schema, Failure> {
        let names = self.names().await.map_err(failure)?;
        Ok(Schema { indexes: self.schema().await?.indexes, finds_any_value: true, ..names })
    }

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        self.environment.search_indexes().map_err(failure)
    }

    async fn search_view(&mut self, index: &SearchIndex) -> Result<Option<SearchView>, Failure> {
        Ok(self.view_of(index).await.inspect(|_| self.record_index(index)))
    }

    async fn change_schema(&mut self, _change: SchemaChange) -> Result<bool, Failure> {
        Err(Failure { code: Error::SEMANTIC, message: "Only a node can change the schema".into() })
    }
}

impl GraphAdministration for Transaction {}

impl GraphHost for Transaction {
    fn pool(&self) -> Pool {
        self.supervisor.pool().clone()
    }

    fn monitor(&self) -> Option<Arc<dyn Monitor>> {
        Some(self.supervisor.clone())
    }
}

impl PreciseGraph for Transaction {
    fn record_precise(&mut self, read: PreciseRead) {
        match read {
            PreciseRead::Between(pairs, kinds) => self.record_between(&pairs, &kinds),
            PreciseRead::Selection(selection) => self.record_selection(selection),
        }
    }

    fn relationships_between<'a>(
        &'a mut self,
        pairs: &'a [[NodeId; 2]],
        kinds: &'a [Arc<str>],
    ) -> BoxFuture<'a, Result<Option<RelationshipsBetween>, Failure>> {
        Box::pin(async move {
            match self.edges_between(pairs, kinds).await {
                // An expansion comes in pages.
                Err(error) if error.code() == ErrorCode::TooLarge => Ok(None),
                found => found.map_err(failure),
            }
        })
    }

    fn unrecorded_view<'a>(&'a mut self, index: &'a SearchIndex) -> BoxFuture<'a, Option<SearchView>> {
        Box::pin(self.view_of(index))
    }

    fn unrecorded_nodes<'a>(
        &'a mut self,
        ids: &'a [NodeId],
    ) -> BoxFuture<'a, Result<Vec<Option<Arc<Node>>>, Failure>> {
        Box::pin(async move { self.unrecorded_nodes_named(ids).await.map_err(read_failure) })
    }
}
