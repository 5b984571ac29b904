//! Graphs that forward every method to another one: a mutable reference, and a trait object.
//!
//! The executor runs on the trait object, and so is compiled once, in this crate, instead of once for each graph in its user's crate.

use std::{collections::BTreeSet, pin::Pin, sync::Arc, time::Duration};

use crate::{
    fragment::{Fragment, Scanned},
    graph::{
        Graph, GraphAdministration, GraphHost, GraphReads, GraphSchema, GraphWrites, PreciseGraph,
        ProcedureHost, Schema,
    },
    model::{
        csv::CsvFiles,
        databases::{DatabaseCommand, DatabaseInfo, RoleGrant},
        error::Failure,
        monitor::Monitor,
        notification::{NameKind, Notification},
        pool::Pool,
        requests::{Counted, Expansion, Hop, NodeFilter, Page, Read, Unread},
        schema::{EntityKind, Index, SchemaChange},
        search_index::SearchIndex,
        temporary::TemporaryFiles,
        users::{UserCommand, UserInfo},
        value::{Map, Node, NodeId, Relationship, RelationshipId, Value},
    },
    procedures::GraphProcedure,
    projection::{IndexKey, Projection, numeric_id::EntityRef},
    search::SearchView,
    transactions::{Termination, TransactionInfo},
};

/// A future behind a trait object.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Passes the methods of a graph's parts to the macro `$generate`. Futures borrow their arguments for `$a`.
macro_rules! with_methods {
    ($generate:ident, $a:lifetime) => {
        $generate! {
            $a
            GraphReads {
                shared {
                    fn is_spread(&self) -> bool;
                    fn estimate(&self, counted: Counted<'_>) -> Option<u64>;
                    fn projection(&self) -> Option<Arc<Projection>>;
                    fn why_no_projection(&self) -> Option<&'static str>;
                    fn want_indexes(&self, keys: &[IndexKey]);
                    fn records_reads(&self) -> bool;
                }
                exclusive {
                    fn record_read(&mut self, read: Read);
                    fn precise(&mut self) -> Option<&mut dyn PreciseGraph>;
                }
                async {
                    fn scan_nodes(&mut self, filter: &$a NodeFilter, after: Option<&$a [u8]>) -> Result<Page<Arc<Node>>, Failure>;
                    fn scan_sorted_nodes(&mut self, filter: &$a NodeFilter, after: Option<&$a [u8]>, count: usize) -> Result<Page<Arc<Node>>, Failure>;
                    fn find_nodes(&mut self, filters: &$a [NodeFilter]) -> Result<Vec<Vec<Arc<Node>>>, Failure>;
                    fn nodes(&mut self, ids: &$a [NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure>;
                    fn scan_relationships(&mut self, kinds: &$a [Arc<str>], after: Option<&$a [u8]>) -> Result<Page<Arc<Relationship>>, Failure>;
                    fn scan_relationships_without(&mut self, kinds: &$a [Arc<str>], unread: Unread, after: Option<&$a [u8]>) -> Result<Page<Arc<Relationship>>, Failure>;
                    fn relationships(&mut self, ids: &$a [RelationshipId]) -> Result<Vec<Option<Arc<Relationship>>>, Failure>;
                    fn relationships_from(&mut self, ids: &$a [(NodeId, RelationshipId)]) -> Result<Vec<Option<Arc<Relationship>>>, Failure>;
                    fn expand(&mut self, expansion: &$a Expansion, after: Option<&$a [u8]>) -> Result<Page<Hop>, Failure>;
                    fn expand_without(&mut self, expansion: &$a Expansion, unread: Unread, after: Option<&$a [u8]>) -> Result<Page<Hop>, Failure>;
                    fn numeric_ids(&mut self, entities: &$a [EntityRef]) -> Result<Vec<i64>, Failure>;
                    fn seek_numeric_ids(&mut self, kind: EntityKind, ids: &$a [i64]) -> Result<Vec<Vec<Value>>, Failure>;
                    fn scan_through(&mut self, labels: &$a [Arc<str>], fragment: &$a Fragment, after: Option<&$a [u8]>) -> Result<Scanned, Failure>;
                    fn knows_name(&mut self, kind: NameKind, name: &$a Arc<str>) -> Option<bool>;
                    fn read_as_of(&mut self, moment: &$a Value) -> Result<(), Failure>;
                }
            }
            GraphWrites {
                shared {
                    fn keeps_input_snapshot(&self) -> bool;
                }
                exclusive {
                    fn expect_deletion(&mut self, relationship: &Relationship);
                    fn pending_deletes(&mut self) -> Option<&mut BTreeSet<NodeId>>;
                    fn expect_changes(&mut self);
                    fn swap_input_snapshot(&mut self);
                }
                async {
                    fn create_node(&mut self, labels: BTreeSet<Arc<str>>, properties: Map) -> Result<Arc<Node>, Failure>;
                    fn create_relationship(&mut self, kind: Arc<str>, start: NodeId, end: NodeId, properties: Map) -> Result<Arc<Relationship>, Failure>;
                    fn set_node(&mut self, node: Node) -> Result<(), Failure>;
                    fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure>;
                    fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure>;
                    fn delete_node(&mut self, id: NodeId) -> Result<(), Failure>;
                    fn end_changes(&mut self) -> Result<(), Failure>;
                    fn commit_batch(&mut self) -> Result<bool, Failure>;
                    fn roll_back_batch(&mut self) -> Result<(), Failure>;
                }
            }
            GraphSchema {
                shared {
                    fn relationship_indexes(&self) -> Result<Vec<Index>, Failure>;
                    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure>;
                }
                exclusive {}
                async {
                    fn schema(&mut self) -> Result<Schema, Failure>;
                    fn contents(&mut self) -> Result<Schema, Failure>;
                    fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure>;
                    fn change_relationship_schema(&mut self, change: SchemaChange) -> Result<bool, Failure>;
                    fn search_view(&mut self, index: &$a SearchIndex) -> Result<Option<SearchView>, Failure>;
                    fn await_search_indexes(&mut self, indexes: &$a [SearchIndex], timeout: Duration) -> Result<bool, Failure>;
                    fn create_search_index(&mut self, index: SearchIndex, if_missing: bool) -> Result<bool, Failure>;
                }
            }
            GraphAdministration {
                shared {
                    fn current_user(&self) -> Result<UserInfo, Failure>;
                    fn roles(&self) -> Vec<String>;
                    fn edition(&self) -> String;
                }
                exclusive {}
                async {
                    fn users(&mut self) -> Result<Vec<UserInfo>, Failure>;
                    fn change_users(&mut self, command: UserCommand) -> Result<bool, Failure>;
                    fn role_grants(&mut self, user: Option<&$a str>) -> Result<Vec<RoleGrant>, Failure>;
                    fn databases(&mut self) -> Result<Option<Vec<DatabaseInfo>>, Failure>;
                    fn change_databases(&mut self, command: DatabaseCommand) -> Result<bool, Failure>;
                    fn transactions(&mut self) -> Result<Vec<TransactionInfo>, Failure>;
                    fn terminate_transactions(&mut self, ids: &$a [Arc<str>]) -> Result<Vec<Termination>, Failure>;
                }
            }
            GraphHost {
                shared {
                    fn pool(&self) -> Pool;
                    fn monitor(&self) -> Option<Arc<dyn Monitor>>;
                    fn temporary_files(&self) -> Option<Arc<dyn TemporaryFiles>>;
                    fn csv_files(&self) -> Option<Arc<dyn CsvFiles>>;
                }
                exclusive {
                    fn procedure_host(&mut self) -> Option<&mut dyn ProcedureHost>;
                    fn take_notifications(&mut self) -> Vec<Notification>;
                }
                async {
                    fn sleep(&mut self, duration: Duration) -> Result<(), Failure>;
                    fn call_procedure(&mut self, procedure: GraphProcedure, arguments: &$a [Value], after: Option<&$a [u8]>) -> Result<Page<Vec<Value>>, Failure>;
                }
            }
        }
    };
}

macro_rules! forward_references {
    ($a:lifetime $($Part:ident {
        shared { $(fn $shared:ident(&self $(, $s:ident: $S:ty)*) $(-> $Shared:ty)?;)* }
        exclusive { $(fn $exclusive:ident(&mut self $(, $e:ident: $E:ty)*) $(-> $Exclusive:ty)?;)* }
        async { $(fn $future:ident(&mut self $(, $f:ident: $F:ty)*) -> $Output:ty;)* }
    })*) => {$(
        // A method that the list lacks would silently run its default.
        #[deny(clippy::missing_trait_methods)]
        impl<G: $Part> $Part for &mut G {
            $(fn $shared(&self $(, $s: $S)*) $(-> $Shared)? {
                G::$shared(self $(, $s)*)
            })*
            $(fn $exclusive(&mut self $(, $e: $E)*) $(-> $Exclusive)? {
                G::$exclusive(self $(, $e)*)
            })*
            $(fn $future(&mut self $(, $f: $F)*) -> impl Future<Output = $Output> + Send {
                G::$future(self $(, $f)*)
            })*
        }
    )*};
}

macro_rules! trait_object {
    ($a:lifetime $($Part:ident {
        shared { $(fn $shared:ident(&self $(, $s:ident: $S:ty)*) $(-> $Shared:ty)?;)* }
        exclusive { $(fn $exclusive:ident(&mut self $(, $e:ident: $E:ty)*) $(-> $Exclusive:ty)?;)* }
        async { $(fn $future:ident(&mut self $(, $f:ident: $F:ty)*) -> $Output:ty;)* }
    })*) => {
        /// A [`Graph`] with boxed futures.
        #[expect(dead_code, reason = "a statement calls some methods only before it runs the executor")]
        pub(crate) trait DynGraph: Send {$(
            $(fn $shared(&self $(, $s: $S)*) $(-> $Shared)?;)*
            $(fn $exclusive(&mut self $(, $e: $E)*) $(-> $Exclusive)?;)*
            $(fn $future<$a>(&$a mut self $(, $f: $F)*) -> BoxFuture<$a, $Output>;)*
        )*}

        impl<G: Graph> DynGraph for G {$(
            $(fn $shared(&self $(, $s: $S)*) $(-> $Shared)? {
                $Part::$shared(self $(, $s)*)
            })*
            $(fn $exclusive(&mut self $(, $e: $E)*) $(-> $Exclusive)? {
                $Part::$exclusive(self $(, $e)*)
            })*
            $(fn $future<$a>(&$a mut self $(, $f: $F)*) -> BoxFuture<$a, $Output> {
                Box::pin($Part::$future(self $(, $f)*))
            })*
        )*}
    };
}

with_methods!(forward_references, '_);
with_methods!(trait_object, 'a);
