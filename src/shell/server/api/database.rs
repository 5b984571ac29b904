//! One database of an embedded node.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kotoba_coordinator::TransactionManager;
use kotoba_node::users::Login;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::database::DatabaseRef,
    types::{Bookmark, QueryOptions, Table},
};
use tokio::time::Instant;

use super::{Parameters, Transaction};

/// A database of an embedded node. After a drop it fails, even if the name is used again.
#[derive(Clone, Debug)]
pub struct Database(pub(super) Arc<TransactionManager>);

impl Database {
    /// Like [`KotobaCluster::query`](super::KotobaCluster::query).
    ///
    /// # Errors
    /// The same, and [`ErrorCode::DatabaseNotFound`] after a drop.
    pub async fn query(&self, statement: &str, parameters: Parameters) -> Result<Table, ClusterError> {
        self.query_with(statement, parameters, QueryOptions::default()).await
    }

    /// Like [`KotobaCluster::query_with`](super::KotobaCluster::query_with).
    ///
    /// # Errors
    /// The same, and [`ErrorCode::DatabaseNotFound`] after a drop.
    pub async fn query_with(
        &self,
        statement: &str,
        parameters: Parameters,
        options: QueryOptions,
    ) -> Result<Table, ClusterError> {
        self.confirm_drop().await?;
        self.0.query(statement, parameters, options).await
    }

    /// A bookmark that includes every transaction that this node has committed here. It holds only in this database.
    #[must_use]
    pub fn bookmark(&self) -> Bookmark {
        self.0.freshness_of_writes().bookmark
    }

    /// Like [`KotobaCluster::begin`](super::KotobaCluster::begin).
    ///
    /// # Errors
    /// The same, and [`ErrorCode::DatabaseNotFound`] after a drop.
    pub async fn begin(&self) -> Result<Transaction, ClusterError> {
        self.confirm_drop().await?;
        self.0.begin_embedded(None).await.map(Transaction)
    }

    /// Like [`KotobaCluster::transaction`](super::KotobaCluster::transaction).
    ///
    /// # Errors
    /// The same, and [`ErrorCode::DatabaseNotFound`] after a drop.
    pub async fn transaction<T>(
        &self,
        mut body: impl for<'t> FnMut(&'t mut Transaction) -> BoxFuture<'t, Result<T, ClusterError>> + Send,
    ) -> Result<T, ClusterError> {
        self.confirm_drop().await?;
        let (until, mut age) = (self.0.router.deadline(), None);
        loop {
            let mut transaction = Transaction(self.0.begin_embedded(age).await?);
            age = Some(transaction.0.age());
            let done = match body(&mut transaction).await {
                Ok(value) => transaction.commit().await.map(|()| value),
                Err(error) => Err(error),
            };
            match done {
                Err(error) if error.code() == ErrorCode::Conflict && Instant::now() < until => {}
                done => return done,
            }
        }
    }

    /// Fails if the database is dropped. This node may only lag behind an undrop.
    async fn confirm_drop(&self) -> Result<(), ClusterError> {
        let database = self.0.database();
        if !database.is_open() {
            self.0.databases()?.open(&DatabaseRef::Id(database.id), &Login::trusted()).await?;
        }
        Ok(())
    }
}
