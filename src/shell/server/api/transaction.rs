//! Transactions and statements, for applications.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use kotoba_coordinator as txn;
use kotoba_node::users::Login;
use kotoba_query::{
    Counted, CsvFiles, EntityKind, EntityRef, Expansion, Failure, Fragment, GraphAdministration, GraphHost,
    GraphReads, GraphSchema, GraphWrites, Hop, Index, Map, Monitor, Node, NodeFilter, NodeId, Page, Pool,
    Relationship, RelationshipId, Scanned, Schema, SchemaChange, SearchIndex, TemporaryFiles, Termination,
    TransactionInfo, Value, search::SearchView,
};
use kotoba_rpc::{
    error::ClusterError,
    net::database::DatabaseRef,
    types::{Bookmark, QueryOptions, Table},
};

use super::{Database, cluster::KotobaCluster};

/// The values of a statement's `$parameters`.
pub type Parameters = kotoba_query::Map;

/// An open transaction, whose statements take effect atomically. It reads its own writes and one snapshot, which includes everything
/// acknowledged before it began. Dropping it rolls it back. It is also a [`Graph`](kotoba_query::Graph), for applications that need
/// the primitive operations.
#[derive(Debug)]
pub struct Transaction(pub(super) txn::Transaction);

impl Transaction {
    /// Runs a statement of Cypher.
    ///
    /// # Errors
    /// If the statement fails. The transaction can then no longer commit. The same holds if this future is dropped, which cancels the
    /// statement.
    pub async fn run(&mut self, statement: &str, parameters: Parameters) -> Result<Table, ClusterError> {
        self.0.query(statement, parameters).await
    }

    /// Commits the transaction.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`](kotoba_rpc::error::ErrorCode::Conflict) after a conflict with another transaction. Nothing has changed, and
    /// the whole transaction can be retried, as [`KotobaCluster::transaction`] does.
    pub async fn commit(self) -> Result<(), ClusterError> {
        self.0.commit_embedded().await
    }
}

impl GraphReads for Transaction {
    fn is_spread(&self) -> bool {
        self.0.is_spread()
    }

    async fn scan_through(
        &mut self,
        labels: &[Arc<str>],
        fragment: &Fragment,
        after: Option<&[u8]>,
    ) -> Result<Scanned, Failure> {
        self.0.scan_through(labels, fragment, after).await
    }

    fn estimate(&self, counted: Counted<'_>) -> Option<u64> {
        self.0.estimate(counted)
    }

    async fn scan_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Node>>, Failure> {
        self.0.scan_nodes(filter, after).await
    }

    async fn scan_sorted_nodes(
        &mut self,
        filter: &NodeFilter,
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Page<Arc<Node>>, Failure> {
        self.0.scan_sorted_nodes(filter, after, count).await
    }

    async fn find_nodes(&mut self, filters: &[NodeFilter]) -> Result<Vec<Vec<Arc<Node>>>, Failure> {
        self.0.find_nodes(filters).await
    }

    async fn scan_relationships(
        &mut self,
        kinds: &[Arc<str>],
        after: Option<&[u8]>,
    ) -> Result<Page<Arc<Relationship>>, Failure> {
        self.0.scan_relationships(kinds, after).await
    }

    async fn nodes(&mut self, ids: &[NodeId]) -> Result<Vec<Option<Arc<Node>>>, Failure> {
        self.0.nodes(ids).await
    }

    async fn relationships(
        &mut self,
        ids: &[RelationshipId],
    ) -> Result<Vec<Option<Arc<Relationship>>>, Failure> {
        self.0.relationships(ids).await
    }

    async fn numeric_ids(&mut self, entities: &[EntityRef]) -> Result<Vec<i64>, Failure> {
        self.0.numeric_ids(entities).await
    }

    async fn seek_numeric_ids(&mut self, kind: EntityKind, ids: &[i64]) -> Result<Vec<Vec<Value>>, Failure> {
        self.0.seek_numeric_ids(kind, ids).await
    }

    async fn expand(&mut self, expansion: &Expansion, after: Option<&[u8]>) -> Result<Page<Hop>, Failure> {
        self.0.expand(expansion, after).await
    }
}

impl GraphWrites for Transaction {
    fn pending_deletes(&mut self) -> Option<&mut BTreeSet<NodeId>> {
        self.0.pending_deletes()
    }

    async fn create_node(
        &mut self,
        labels: BTreeSet<Arc<str>>,
        properties: Map,
    ) -> Result<Arc<Node>, Failure> {
        self.0.create_node(labels, properties).await
    }

    async fn create_relationship(
        &mut self,
        kind: Arc<str>,
        start: NodeId,
        end: NodeId,
        properties: Map,
    ) -> Result<Arc<Relationship>, Failure> {
        self.0.create_relationship(kind, start, end, properties).await
    }

    async fn set_node(&mut self, node: Node) -> Result<(), Failure> {
        self.0.set_node(node).await
    }

    async fn set_relationship(&mut self, relationship: Relationship) -> Result<(), Failure> {
        self.0.set_relationship(relationship).await
    }

    async fn delete_relationship(&mut self, id: RelationshipId) -> Result<(), Failure> {
        self.0.delete_relationship(id).await
    }

    async fn delete_node(&mut self, id: NodeId) -> Result<(), Failure> {
        self.0.delete_node(id).await
    }
}

impl GraphSchema for Transaction {
    async fn schema(&mut self) -> Result<Schema, Failure> {
        self.0.schema().await
    }

    async fn contents(&mut self) -> Result<Schema, Failure> {
        self.0.contents().await
    }

    async fn change_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        self.0.change_schema(change).await
    }

    fn relationship_indexes(&self) -> Result<Vec<Index>, Failure> {
        self.0.relationship_indexes()
    }

    async fn change_relationship_schema(&mut self, change: SchemaChange) -> Result<bool, Failure> {
        self.0.change_relationship_schema(change).await
    }

    fn search_indexes(&self) -> Result<Vec<SearchIndex>, Failure> {
        self.0.search_indexes()
    }

    async fn search_view(&mut self, index: &SearchIndex) -> Result<Option<SearchView>, Failure> {
        self.0.search_view(index).await
    }

    async fn await_search_indexes(
        &mut self,
        indexes: &[SearchIndex],
        timeout: Duration,
    ) -> Result<bool, Failure> {
        self.0.await_search_indexes(indexes, timeout).await
    }

    async fn create_search_index(&mut self, index: SearchIndex, if_missing: bool) -> Result<bool, Failure> {
        self.0.create_search_index(index, if_missing).await
    }
}

impl GraphAdministration for Transaction {
    async fn transactions(&mut self) -> Result<Vec<TransactionInfo>, Failure> {
        self.0.transactions().await
    }

    async fn terminate_transactions(&mut self, ids: &[Arc<str>]) -> Result<Vec<Termination>, Failure> {
        self.0.terminate_transactions(ids).await
    }
}

impl GraphHost for Transaction {
    fn temporary_files(&self) -> Option<Arc<dyn TemporaryFiles>> {
        self.0.temporary_files()
    }

    fn csv_files(&self) -> Option<Arc<dyn CsvFiles>> {
        self.0.csv_files()
    }

    fn pool(&self) -> Pool {
        self.0.pool()
    }

    fn monitor(&self) -> Option<Arc<dyn Monitor>> {
        self.0.monitor()
    }
}

impl KotobaCluster {
    /// Runs a Cypher statement in its own transaction, and retries it after a conflict.
    ///
    /// # Errors
    /// If the statement fails. Each [`ClusterError`] says whether anything changed.
    pub async fn query(&self, statement: &str, parameters: Parameters) -> Result<Table, ClusterError> {
        self.query_with(statement, parameters, QueryOptions::default()).await
    }

    /// Like [`KotobaCluster::query`]. A statement that only reads gets the snapshot that the options ask for.
    ///
    /// # Errors
    /// Also [`ErrorCode::Unavailable`](kotoba_rpc::error::ErrorCode::Unavailable) if the node has no such snapshot, and cannot get one.
    pub async fn query_with(
        &self,
        statement: &str,
        parameters: Parameters,
        options: QueryOptions,
    ) -> Result<Table, ClusterError> {
        self.transactions().await?.query(statement, parameters, options).await
    }

    /// A bookmark that includes every transaction that this node has committed.
    ///
    /// # Errors
    /// If the node does not run.
    pub async fn bookmark(&self) -> Result<Bookmark, ClusterError> {
        Ok(self.transactions().await?.freshness_of_writes().bookmark)
    }

    /// Begins a transaction.
    ///
    /// # Errors
    /// If the cluster cannot begin one now.
    pub async fn begin(&self) -> Result<Transaction, ClusterError> {
        self.transactions().await?.begin_embedded(None).await.map(Transaction)
    }

    /// Runs `body` in a transaction and commits it. A conflict restarts it from the beginning, and any other error aborts it.
    ///
    /// ```
    /// # use {kotoba_db_cluster_server::api::{KotobaCluster, Parameters}, kotoba_rpc::error::ClusterError};
    /// # async fn example(cluster: &KotobaCluster) -> Result<(), ClusterError> {
    /// let moved = cluster
    ///     .transaction(|transaction| {
    ///         Box::pin(async move {
    ///             let taken = "MATCH (a:Account {name: 'ann'}) WHERE a.money >= 5 SET a.money = a.money - 5 RETURN a";
    ///             if transaction.run(taken, Parameters::new()).await?.rows.is_empty() {
    ///                 return Ok(false);
    ///             }
    ///             let given = "MATCH (b:Account {name: 'bob'}) SET b.money = b.money + 5";
    ///             transaction.run(given, Parameters::new()).await?;
    ///             Ok(true)
    ///         })
    ///     })
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of `body`, and if the cluster cannot begin or commit.
    pub async fn transaction<T>(
        &self,
        body: impl for<'t> FnMut(&'t mut Transaction) -> BoxFuture<'t, Result<T, ClusterError>> + Send,
    ) -> Result<T, ClusterError> {
        Database(self.transactions().await?).transaction(body).await
    }

    /// A database of the cluster. All other methods are for `neo4j`.
    ///
    /// # Errors
    /// [`ErrorCode::DatabaseNotFound`](kotoba_rpc::error::ErrorCode::DatabaseNotFound), or if the node is not running.
    pub async fn database(&self, name: &str) -> Result<Database, ClusterError> {
        self.transactions()
            .await?
            .databases()?
            .open(&DatabaseRef::name(name).with_data()?, &Login::trusted())
            .await
            .map(Database)
    }

    async fn transactions(&self) -> Result<Arc<txn::TransactionManager>, ClusterError> {
        let services = self.shared().services()?;
        Ok(Arc::clone(&self.shared().opened(&services).await?.transactions))
    }
}
