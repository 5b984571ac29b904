//! A mutable reference to a graph is a graph.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::{
    Counted, Expansion, Failure, Graph, Hop, Index, NodeFilter, Page, PreciseGraph, Read, Schema,
    SchemaChange, Unread,
};
use crate::{
    csv::CsvFiles,
    databases::{DatabaseCommand, DatabaseInfo, RoleGrant},
    fragment::{Fragment, Scanned},
    monitor::Monitor,
    notification::NameKind,
    numeric_id::EntityRef,
    pool::Pool,
    procedures::GraphProcedure,
    projection::{EntityKind, IndexKey, Projection},
    search::{SearchIndex, SearchView},
    temporary::TemporaryFiles,
    transactions::{Termination, TransactionInfo},
    users::{UserCommand, UserInfo},
    value::{Map, Node, NodeId, Relationship, RelationshipId, Value},
};

impl<G: Graph> Graph for &mut G {
    async fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, Failure> {
        (**self).scan_nodes(filter, after).await
    }

    async fn scan_sorted_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Page<Arc<Node>>, Failure> {
        (**self).scan_sorted_nodes(filter, after, count).await
    }

    fn is_spread(&self) -> bool {
        (**self).is_spread()
    }

    async fn scan_through(
        &mut self,
        labels: &[Arc<str>],
        fragment: &Fragment,
        after: Option<&[u8]>,
    ) -> Result<Scanned, Failure> {
        (**self).scan_through(labels, fragment, after).await
    }

    fn estimate(&self, counted: Counted<'_>) -> Option<u64> {
        (**self).estimate(counted)
    }

    fn projection(&self) -> Option<Arc<Projection>> {
        (**self).projection()
    }

    fn why_no_projection(&self) -> Option<&'static str> {
        (**self).why_no_projection()
    }

    fn want_indexes(&self, keys: &[IndexKey]) {
        (**self).want_indexes(keys);
    }

    fn records_reads(&self) -> bool {
        (**self).records_reads()
    }

    fn record_read(&mut self, read: Read) {
        (**self).record_read(read);
    }

    fn procedure_host(&mut self) -> Option<&mut dyn super::ProcedureHost> {
        (**self).procedure_host()
    }

    fn precise(&mut self) -> Option<&mut dyn PreciseGraph> {
        (**self).precise()
    }

    fn temporary_files(&self) -> Option<Arc<dyn TemporaryFiles>> {
        (**self).temporary_files()
    }

    async fn relationships_from(
        &mut self,
        ids: &[(NodeId, RelationshipId)],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        (**self).relationships_from(ids).await
    }

    fn csv_files(&self) -> Option<Arc<dyn CsvFiles>> {
        (**self).csv_files()
    }

    async fn knows_name(&mut self, kind: NameKind, name: &Arc<str>) -> Option<bool> {
        (**self).knows_name(kind, name).await
    }

    fn pool(&self) -> Pool {
        (**self).pool()
    }

    fn monitor(&self) -> Option<Arc<dyn Monitor>> {
        (**self).monitor()
    }

    fn pending_deletes(&mut self) -> Option<&mut BTreeSet<NodeId>> {
        (**self).pending_deletes()
    }

    async fn transactions(&mut self) -> Result<Vec<TransactionInfo>, Failure> {
        (**self).transactions().await
    }

    async fn terminate_transactions(&mut self, ids: &[Arc<str>]) -> Result<Vec<Termination>, Failure> {
        (**self).terminate_transactions(ids).await
    }

    fn expect_changes(&mut self) {
        (**self).expect_changes();
    }

    async fn commit_batch(&mut self) -> Result<bool, Failure> {
        (**self).commit_batch().await
    }

    async fn sleep(&mut self, duration: Duration) -> Result<(), Failure> {
        (**self).sleep(duration).await
    }

    async fn end_changes(&mut self) -> Result<(), Failure> {
        (**self).end_changes().await
    }

    async fn roll_back_batch(&mut self) -> Result<(), Failure> {
        (**self).roll_back_batch().await
    }

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        (**self).search_indexes()
    }

    async fn search_view(&mut self, index: &SearchIndex) -> Result<Option<SearchView>, Failure> {
        (**self).search_view(index).await
    }

    async fn await_search_indexes(
        &mut self,
        indexes: &[SearchIndex],
        timeout: Duration,
    ) -> Result<bool, Failure> {
        (**self).await_search_indexes(indexes, timeout).await
    }

    async fn create_search_index(&mut self, index: SearchIndex, if_missing: bool) -> Result<bool, Failure> {
        (**self).create_search_index(index, if_missing).await
    }

    async fn read_as_of(&mut self, point: &Value) -> Result<(), Failure> {
        (**self).read_as_of(point).await
    }

    fn take_notifications(&mut self) -> Vec<crate::Notification> {
        (**self).take_notifications()
    }

    async fn call_procedure(
        &mut self,
        procedure: GraphProcedure,
        arguments: &[Value],
        after: Option<&[u8]>,
    ) -> Result<Page<Vec<Value>>, Failure> {
        (**self).call_procedure(procedure, arguments, after).await
    }

    async fn databases(&mut self) -> Result<Option<Vec<DatabaseInfo>>, Failure> {
        (**self).databases().await
    }

    async fn role_grants(&mut self, user: Option<&str>) -> Result<Vec<RoleGrant>, Failure> {
        (**self).role_grants(user).await
    }

    fn edition(&self) -> String {
        (**self).edition()
    }

    async fn change_databases(&mut self, command: DatabaseCommand) -> Result<bool, Failure> {
        (**self).change_databases(command).await
    }

    fn current_user(&self) -> Result<UserInfo, Failure> {
        (**self).current_user()
    }

    fn roles(&self) -> Vec<String> {
        (**self).roles()
    }

    async fn users(&mut self) -> Result<Vec<UserInfo>, Failure> {
        (**self).users().await
    }

    async fn change_users(&mut self, command: UserCommand) -> Result<bool, Failure> {
        (**self).change_users(command).await
    }

    fn keeps_input_snapshot(&self) -> bool {
        (**self).keeps_input_snapshot()
    }

    fn swap_input_snapshot(&mut self) {
        (**self).swap_input_snapshot();
    }

    async fn find_nodes(&mut self, filters: &[NodeFilter]) -> Result<Vec<Vec<Arc<Node>>>, Failure> {
        (**self).find_nodes(filters).await
    }

    async fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        (**self).scan_relationships(kinds, after).await
    }

    async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure> {
        (**self).nodes(ids).await
    }

    async fn relationships(
        &mut self,
        ids: &[RelationshipId],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        (**self).relationships(ids).await
    }

    async fn numeric_ids(&mut self, entities: &[EntityRef]) -> Result<Vec<i64>, Failure> {
        (**self).numeric_ids(entities).await
    }

    async fn seek_numeric_ids(&mut self, kind: EntityKind, ids: &[i64]) -> Result<Vec<Vec<Value>>, Failure> {
        (**self).seek_numeric_ids(kind, ids).await
    }

    async fn expand(&mut self, expansion: &Expansion, after: Option<&[u8]>) -> Result<Page<Hop>, Failure> {
        (**self).expand(expansion, after).await
    }

    async fn expand_without(
        &mut self,
        expansion: &Expansion,
        unread: Unread,
        after: Option<&[u8]>,
    ) -> Result<Page<Hop>, Failure> {
        (**self).expand_without(expansion, unread, after).await
    }

    async fn scan_relationships_without(
        &mut self,
        kinds: &[Arc<str>],
        unread: Unread,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        (**self).scan_relationships_without(kinds, unread, after).await
    }

    async fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> Result<Arc<Node>, Failure> {
        (**self).create_node(labels, properties).await
    }

    async fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> Result<Arc<Relationship>, Failure> {
        (**self).create_relationship(kind, start, end, properties).await
    }

    async fn set_node(&mut self, node: Node) -> Result<(), Failure> {
        (**self).set_node(node).await
    }

    async fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure> {
        (**self).set_relationship(relationship).await
    }

    fn expect_deletion(&mut self, relationship: &Relationship) {
        (**self).expect_deletion(relationship);
    }

    async fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure> {
        (**self).delete_relationship(id).await
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Failure> {
        (**self).delete_node(id).await
    }

    async fn schema(&mut self) -> Result<Schema, Failure> {
        (**self).schema().await
    }

    async fn contents(&mut self) -> Result<Schema, Failure> {
        (**self).contents().await
    }

    async fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        (**self).change_schema(change).await
    }

    fn relationship_indexes(&self) -> Result<Vec<Index>, Failure> {
        (**self).relationship_indexes()
    }

    async fn change_relationship_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        (**self).change_relationship_schema(change).await
    }
}
