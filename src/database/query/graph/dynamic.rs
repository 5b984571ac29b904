//! A graph as a trait object.
//!
//! The executor runs on it, and so is compiled once, in this crate, instead of once for each graph in its user's crate.

use std::{collections::BTreeSet, pin::Pin, sync::Arc, time::Duration};

use super::{
    Expansion, Failure, Graph, Hop, Index, NodeFilter, Page, PreciseGraph, Read, Schema, SchemaChange, Unread,
};
use crate::{
    csv::CsvFiles,
    databases::{DatabaseInfo, RoleGrant},
    fragment::{Fragment, Scanned},
    notification::NameKind,
    numeric_id::EntityRef,
    procedures::GraphProcedure,
    projection::{EntityKind, IndexKey, Projection},
    search::{SearchIndex, SearchView},
    transactions::{Termination, TransactionInfo},
    users::UserInfo,
    value::{Map, Node, NodeId, Relationship, RelationshipId, Value},
};

/// A future behind a trait object.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

macro_rules! dyn_graph {
    (
        { $(fn $shared:ident(&self $(, $s:ident: $S:ty)*) $(-> $Shared:ty)?;)* }
        { $(fn $exclusive:ident(&mut self $(, $e:ident: $E:ty)*) $(-> $Exclusive:ty)?;)* }
        async { $(fn $future:ident(&mut self $(, $f:ident: $F:ty)*) -> $Output:ty;)* }
    ) => {
        /// The methods of [`Graph`] that the executor calls, with boxed futures.
        pub(crate) trait DynGraph: Send {
            $(fn $shared(&self $(, $s: $S)*) $(-> $Shared)?;)*
            $(fn $exclusive(&mut self $(, $e: $E)*) $(-> $Exclusive)?;)*
            $(fn $future<'a>(&'a mut self $(, $f: $F)*) -> BoxFuture<'a, $Output>;)*
        }

        impl<G: Graph> DynGraph for G {
            $(fn $shared(&self $(, $s: $S)*) $(-> $Shared)? {
                Graph::$shared(self $(, $s)*)
            })*
            $(fn $exclusive(&mut self $(, $e: $E)*) $(-> $Exclusive)? {
                Graph::$exclusive(self $(, $e)*)
            })*
            $(fn $future<'a>(&'a mut self $(, $f: $F)*) -> BoxFuture<'a, $Output> {
                Box::pin(Graph::$future(self $(, $f)*))
            })*
        }
    };
}

dyn_graph! {
    {
        fn is_spread(&self) -> bool;
        fn projection(&self) -> Option<Arc<Projection>>;
        fn want_indexes(&self, keys: &[IndexKey]);
        fn pool(&self) -> crate::Pool;
        fn estimate(&self, counted: super::Counted<'_>) -> Option<u64>;
        fn records_reads(&self) -> bool;
        fn csv_files(&self) -> Option<Arc<dyn CsvFiles>>;
        fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure>;
        fn current_user(&self) -> Result<UserInfo, Failure>;
        fn edition(&self) -> String;
        fn roles(&self) -> Vec<String>;
        fn keeps_input_snapshot(&self) -> bool;
        fn relationship_indexes(&self) -> Result<Vec<Index>, Failure>;
    }
    {
        fn record_read(&mut self, read: Read);
        fn procedure_host(&mut self) -> Option<&mut dyn super::ProcedureHost>;
        fn precise(&mut self) -> Option<&mut dyn PreciseGraph>;
        fn pending_deletes(&mut self) -> Option<&mut BTreeSet<NodeId>>;
        fn swap_input_snapshot(&mut self);
        fn expect_deletion(&mut self, relationship: &Relationship);
    }
    async {
        fn scan_nodes(&mut self, filter: &'a NodeFilter, after: Option<&'a [u8]>) -> Result<Page<Arc<Node>>, Failure>;
        fn scan_sorted_nodes(&mut self, filter: &'a NodeFilter, after: Option<&'a [u8]>, count: usize) -> Result<Page<Arc<Node>>, Failure>;
        fn scan_through(&mut self, labels: &'a [Arc<str>], fragment: &'a Fragment, after: Option<&'a [u8]>) -> Result<Scanned, Failure>;
        fn relationships_from(&mut self, ids: &'a [(NodeId, RelationshipId)]) -> Result<Vec<Option<Arc<Relationship>>>, Failure>;
        fn knows_name(&mut self, kind: NameKind, name: &'a Arc<str>) -> Option<bool>;
        fn transactions(&mut self) -> Result<Vec<TransactionInfo>, Failure>;
        fn terminate_transactions(&mut self, ids: &'a [Arc<str>]) -> Result<Vec<Termination>, Failure>;
        fn commit_batch(&mut self) -> Result<bool, Failure>;
        fn sleep(&mut self, duration: Duration) -> Result<(), Failure>;
        fn roll_back_batch(&mut self) -> Result<(), Failure>;
        fn search_view(&mut self, index: &'a SearchIndex) -> Result<Option<SearchView>, Failure>;
        fn await_search_indexes(&mut self, indexes: &'a [SearchIndex], timeout: Duration) -> Result<bool, Failure>;
        fn create_search_index(&mut self, index: SearchIndex, if_missing: bool) -> Result<bool, Failure>;
        fn call_procedure(&mut self, procedure: GraphProcedure, arguments: &'a [Value], after: Option<&'a [u8]>) -> Result<Page<Vec<Value>>, Failure>;
        fn databases(&mut self) -> Result<Option<Vec<DatabaseInfo>>, Failure>;
        fn role_grants(&mut self, user: Option<&'a str>) -> Result<Vec<RoleGrant>, Failure>;
        fn users(&mut self) -> Result<Vec<UserInfo>, Failure>;
        fn find_nodes(&mut self, filters: &'a [NodeFilter]) -> Result<Vec<Vec<Arc<Node>>>, Failure>;
        fn scan_relationships(&mut self, kinds: &'a [Arc<str>], after: Option<&'a [u8]>) -> Result<Page<Arc<Relationship>>, Failure>;
        fn nodes(&mut self, ids: &'a [NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure>;
        fn relationships(&mut self, ids: &'a [RelationshipId]) -> Result<Vec<Option<Arc<Relationship>>>, Failure>;
        fn numeric_ids(&mut self, entities: &'a [EntityRef]) -> Result<Vec<i64>, Failure>;
        fn seek_numeric_ids(&mut self, kind: EntityKind, ids: &'a [i64]) -> Result<Vec<Vec<Value>>, Failure>;
        fn expand(&mut self, expansion: &'a Expansion, after: Option<&'a [u8]>) -> Result<Page<Hop>, Failure>;
        fn expand_without(&mut self, expansion: &'a Expansion, unread: Unread, after: Option<&'a [u8]>) -> Result<Page<Hop>, Failure>;
        fn scan_relationships_without(&mut self, kinds: &'a [Arc<str>], unread: Unread, after: Option<&'a [u8]>) -> Result<Page<Arc<Relationship>>, Failure>;
        fn create_node(&mut self, labels: BTreeSet<Arc<str>>, properties: Map) -> Result<Arc<Node>, Failure>;
        fn create_relationship(&mut self, kind: Arc<str>, start: NodeId, end: NodeId, properties: Map) -> Result<Arc<Relationship>, Failure>;
        fn set_node(&mut self, node: Node) -> Result<(), Failure>;
        fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure>;
        fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure>;
        fn delete_node(&mut self, id: NodeId) -> Result<(), Failure>;
        fn contents(&mut self) -> Result<Schema, Failure>;
        fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure>;
        fn change_relationship_schema(&mut self, change: SchemaChange) -> Result<bool, Failure>;
    }
}
