//! The graph that a statement reads and changes.

mod borrowed;
mod dynamic;
mod host;
mod precise;
mod reads;
mod schema;
mod sorted_scan;

use std::{collections::BTreeSet, fmt, future::Future, sync::Arc, time::Duration};

pub use self::{
    dynamic::BoxFuture,
    host::{ProcedureHost, SideKind, SideTransaction},
    precise::{PreciseGraph, PreciseRead, RelationshipsBetween, Selection},
    reads::{Counted, Direction, Expansion, Hop, NodeFilter, Page, Read, Unread},
    schema::{Index, Schema, SchemaChange},
};
pub(crate) use self::{dynamic::DynGraph, precise::Condition};
use super::{
    csv::CsvFiles,
    error::Error,
    fragment::{Fragment, Scanned},
    monitor::Monitor,
    notification::NameKind,
    numeric_id::{EntityRef, derived_id, scan_for_ids},
    pool::Pool,
    procedures::GraphProcedure,
    projection::{EntityKind, IndexKey, Projection},
    search::{SearchIndex, SearchView},
    temporary::TemporaryFiles,
    transactions::{Termination, TransactionInfo},
    users::{UserCommand, UserInfo},
    value::{Map, Node, NodeId, Relationship, RelationshipId, Value},
};
use crate::databases::{DatabaseCommand, DatabaseInfo, RoleGrant};

/// One transaction's view of the graph: a snapshot with the transaction's own writes.
///
/// Reads are batched, since each call may cost a network round trip. Results come in pages: if a page has a resume token, the caller
/// repeats the request with it.
pub trait Graph: Send {
    /// Nodes that pass a filter.
    fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Arc<Node>>, Failure>> + Send;

    /// Like [`Graph::scan_nodes`], in ascending order of identity, with about `count` nodes in a page. A `LIMIT` reads this. By default each
    /// page costs a whole scan.
    fn scan_sorted_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
        count: usize,
    ) -> impl Future<Output = Result<Page<Arc<Node>>, Failure>> + Send {
        sorted_scan::select_page(self, filter, after, count)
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

    /// The services that procedures need beyond the transaction, if it runs on a node.
    #[doc(hidden)]
    fn procedure_host(&mut self) -> Option<&mut dyn ProcedureHost> {
        None
    }

    /// Where a statement may put rows that do not fit in its memory. Without, it is refused.
    fn temporary_files(&self) -> Option<Arc<dyn TemporaryFiles>> {
        None
    }

    /// What `LOAD CSV` reads. Without, it is refused.
    fn csv_files(&self) -> Option<Arc<dyn CsvFiles>> {
        None
    }

    /// Whether a name is or was in use, for a warning about one that is not. `None`: that cannot be told cheaply.
    fn knows_name(&mut self, _kind: NameKind, _name: &Arc<str>) -> impl Future<Output = Option<bool>> + Send {
        async { None }
    }

    /// The memory that a statement shares with others.
    fn pool(&self) -> Pool {
        Pool::new(usize::MAX)
    }

    /// The supervisor of the statement that begins now, if it has one.
    fn monitor(&self) -> Option<Arc<dyn Monitor>> {
        None
    }

    /// Nodes that the transaction has deleted while they still had relationships. Statements strip such a node of its labels
    /// and properties, keep it in this set, and delete it once its relationships are gone. The transaction must not commit
    /// unless the set is empty. `None`: each statement fails at its end if it leaves such a node.
    fn pending_deletes(&mut self) -> Option<&mut BTreeSet<NodeId>> {
        None
    }

    /// The open transactions, for `SHOW TRANSACTIONS`.
    fn transactions(&mut self) -> impl Future<Output = Result<Vec<TransactionInfo>, Failure>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Terminates transactions. Returns one outcome for each id, in the same order.
    fn terminate_transactions(
        &mut self,
        ids: &[Arc<str>],
    ) -> impl Future<Output = Result<Vec<Termination>, Failure>> + Send {
        async { Ok(vec![Termination::not_found(); ids.len()]) }
    }

    /// Sleeps, for `apoc.util.sleep`.
    fn sleep(&mut self, _duration: Duration) -> impl Future<Output = Result<(), Failure>> + Send {
        let message = "This graph has no timer: leave out apoc.util.sleep".to_owned();
        async { Err(Failure { code: Error::PROCEDURE_FAILED, message }) }
    }

    /// Called before a statement that may write.
    fn expect_changes(&mut self) {}

    /// Called after such a statement's last write. An error fails the statement.
    fn end_changes(&mut self) -> impl Future<Output = Result<(), Failure>> + Send {
        async { Ok(()) }
    }

    /// Commits the writes, and continues as a new transaction. Returns false after a conflict, which discards the writes so that the batch
    /// can be retried.
    fn commit_batch(&mut self) -> impl Future<Output = Result<bool, Failure>> + Send {
        async { Err(Failure::no_batches()) }
    }

    /// Discards what was changed since [`Graph::commit_batch`], whether that has succeeded or not, and goes on as a new transaction.
    fn roll_back_batch(&mut self) -> impl Future<Output = Result<(), Failure>> + Send {
        let message = "This graph cannot roll a batch back: leave out ON ERROR".to_owned();
        async { Err(Failure { code: Error::SEMANTIC, message }) }
    }

    /// Whether the first [`Graph::commit_batch`] sets the statement's snapshot aside, so that its input can be read on between
    /// batches. Otherwise all input is read before the first one.
    fn keeps_input_snapshot(&self) -> bool {
        false
    }

    /// Switches from the next batch's transaction to that snapshot, or back.
    fn swap_input_snapshot(&mut self) {}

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

    /// Relationships of these types, or of any where none is named.
    fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Arc<Relationship>>, Failure>> + Send;

    /// Like [`Graph::scan_relationships`]. What the statement does not read may be left empty.
    fn scan_relationships_without(
        &mut self,
        kinds: &[Arc<str>],
        _unread: Unread,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Arc<Relationship>>, Failure>> + Send {
        self.scan_relationships(kinds, after)
    }

    /// Nodes by id, in the same order. `None`: the node does not exist.
    fn nodes(
        &mut self,
        ids: &[NodeId],
    ) -> impl Future<Output = Result<Vec<Option<Arc<Node>>>, Failure>> + Send;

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

    /// The relationships of many nodes, and where they lead.
    fn expand(
        &mut self,
        expansion: &Expansion,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Hop>, Failure>> + Send;

    /// Like [`Graph::expand`]. What the statement does not read may be left empty.
    fn expand_without(
        &mut self,
        expansion: &Expansion,
        _unread: Unread,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Hop>, Failure>> + Send {
        self.expand(expansion, after)
    }

    /// Creates a node with a permanent id.
    fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> impl Future<Output = Result<Arc<Node>, Failure>> + Send;

    /// Creates a relationship between two existing nodes.
    fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> impl Future<Output = Result<Arc<Relationship>, Failure>> + Send;

    /// Replaces a node's labels and properties.
    fn set_node(&mut self, node: Node) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Replaces a relationship's properties.
    fn set_relationship(
        &mut self,
        relationship: Relationship,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// A relationship is about to be deleted, which the statement may have read from the projection.
    fn expect_deletion(&mut self, _relationship: &Relationship) {}

    /// Deletes a relationship.
    fn delete_relationship(&mut self, id: RelationshipId)
    -> impl Future<Output = Result<(), Failure>> + Send;

    /// Deletes a node. The statement has checked that it has no relationships.
    fn delete_node(&mut self, id: NodeId) -> impl Future<Output = Result<(), Failure>> + Send;

    /// The schema that the planner needs: indexes and other access paths. Every statement calls this.
    fn schema(&mut self) -> impl Future<Output = Result<Schema, Failure>> + Send;

    /// The schema with all labels, types and property names. It may need a full scan, so few statements call it.
    fn contents(&mut self) -> impl Future<Output = Result<Schema, Failure>> + Send {
        self.schema()
    }

    /// Changes indexes and constraints. Returns whether anything changed.
    fn change_schema(&mut self, change: SchemaChange) -> impl Future<Output = Result<bool, Failure>> + Send;

    /// The indexes and constraints on relationships. Their label is a type.
    ///
    /// # Errors
    /// If they cannot be read.
    fn relationship_indexes(&self) -> Result<Vec<Index>, Failure> {
        Ok(Vec::new())
    }

    /// Like [`Graph::change_schema`], for those. Nodes and relationships share the names, and either method drops any.
    fn change_relationship_schema(
        &mut self,
        _change: SchemaChange,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        let message = "This graph has no indexes or constraints on relationships".to_owned();
        async { Err(Failure { code: Error::SEMANTIC, message }) }
    }

    /// The full-text, vector, text and point indexes.
    ///
    /// # Errors
    /// If they cannot be read.
    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        Ok(Vec::new())
    }

    /// The contents of one of those, which count as read. `None`: a search has to scan.
    #[doc(hidden)]
    fn search_view(
        &mut self,
        _index: &SearchIndex,
    ) -> impl Future<Output = Result<Option<SearchView>, Failure>> + Send {
        async { Ok(None) }
    }

    /// Waits until some of those are built. Returns false after the timeout.
    fn await_search_indexes(
        &mut self,
        _indexes: &[SearchIndex],
        _timeout: Duration,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        async { Ok(true) }
    }

    /// Creates one of those, and returns whether anything changed. They share the names of other indexes, and are dropped like them.
    fn create_search_index(
        &mut self,
        index: SearchIndex,
        _if_missing: bool,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        let message = format!("This graph has no {} indexes", index.kind.name());
        async { Err(Failure { code: Error::SEMANTIC, message }) }
    }

    /// Makes the rest of a statement read the snapshot of its `AS OF`.
    #[doc(hidden)]
    fn read_as_of(&mut self, _moment: &Value) -> impl Future<Output = Result<(), Failure>> + Send {
        async { Err(Failure::no_history()) }
    }

    /// The notifications that the statement's reads and calls have caused.
    #[doc(hidden)]
    fn take_notifications(&mut self) -> Vec<crate::Notification> {
        Vec::new()
    }

    /// A page of the rows of a procedure about history.
    #[doc(hidden)]
    fn call_procedure(
        &mut self,
        _procedure: GraphProcedure,
        _arguments: &[Value],
        _after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Vec<Value>>, Failure>> + Send {
        async { Err(Failure::no_history()) }
    }

    /// The user who runs the statement.
    ///
    /// # Errors
    ///
    /// Where the users cannot be read.
    fn current_user(&self) -> Result<UserInfo, Failure> {
        Ok(UserInfo { name: String::new(), roles: vec!["admin".into()] })
    }

    /// The names of the roles that users can have.
    fn roles(&self) -> Vec<String> {
        Vec::new()
    }

    /// All users, for `SHOW USERS`.
    fn users(&mut self) -> impl Future<Output = Result<Vec<UserInfo>, Failure>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Changes users. Returns whether anything changed.
    fn change_users(&mut self, _command: UserCommand) -> impl Future<Output = Result<bool, Failure>> + Send {
        async { Err(Failure { code: Error::SEMANTIC, message: "This graph has no users".into() }) }
    }

    /// The databases that the user may see, dropped ones included. `None`: there is only this graph.
    #[doc(hidden)]
    fn databases(&mut self) -> impl Future<Output = Result<Option<Vec<DatabaseInfo>>, Failure>> + Send {
        async { Ok(None) }
    }

    /// The roles of a user, or of the current one.
    #[doc(hidden)]
    fn role_grants(
        &mut self,
        _user: Option<&str>,
    ) -> impl Future<Output = Result<Vec<RoleGrant>, Failure>> + Send {
        async { Ok(Vec::new()) }
    }

    /// The edition that `dbms.components()` reports.
    #[doc(hidden)]
    fn edition(&self) -> String {
        "community".into()
    }

    /// Changes databases. Returns whether anything changed.
    #[doc(hidden)]
    fn change_databases(
        &mut self,
        _command: DatabaseCommand,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        async {
            Err(Failure {
                code: Error::UNSUPPORTED_ADMINISTRATION,
                message: "This graph is the only database".into(),
            })
        }
    }
}

/// An error of the graph, which ends the statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Neo4j's status code. Drivers decide by it whether to retry.
    pub code: &'static str,
    /// What, where, and what to do next.
    pub message: String,
}

impl Failure {
    fn no_history() -> Self {
        Self { code: Error::SEMANTIC, message: "This graph keeps no history".into() }
    }

    /// The error for batches inside an explicit transaction, which a statement cannot commit.
    #[doc(hidden)]
    pub fn no_batches() -> Self {
        // Libraries look for the words "tried to execute in an explicit transaction", and then repeat the statement by itself.
        let message = "CALL { } IN TRANSACTIONS commits by itself, but you tried to execute in an explicit transaction: run it outside of a transaction".to_owned();
        Self { code: Error::SEMANTIC, message }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}
