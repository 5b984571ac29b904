//! Statements of the application that embeds the node.
//!
//! The caller's task may be on any runtime and must stay responsive. A statement is first attempted inline; if it turns out
//! long, it is undone and runs again as a job.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use futures_util::future::BoxFuture;
use kotoba_isolation::memory::LARGE_ENCODED_BYTES;
use kotoba_query::{Error, Map, Monitor as _};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{QueryOptions, Table},
};
use kotoba_runtime::{
    Interrupt,
    scheduler::{INLINE_MAX, attempt},
};
use kotoba_txn::Timestamp;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    autocommit::{context, to_cluster_error},
    options::BeginOptions,
    results::{Buffer, Rows},
    use_clause::second_database,
};
use crate::{
    manager::TransactionManager,
    supervision::activity::{Abort, Activity},
    transaction::Transaction,
};

/// Hashes of statements whose latest run was long. They skip the inline attempt.
#[derive(Debug, Default)]
pub(crate) struct LongStatements([AtomicU64; 32]);

impl LongStatements {
    fn entry(&self, text: &str) -> (&AtomicU64, u64) {
        let hash = xxh3_64(text.as_bytes());
        (&self.0[hash as usize % self.0.len()], hash)
    }

    fn contains(&self, text: &str) -> bool {
        let (entry, hash) = self.entry(text);
        entry.load(Relaxed) == hash
    }

    fn note(&self, text: &str, began: Instant) {
        let (entry, hash) = self.entry(text);
        entry.store(if began.elapsed() >= INLINE_MAX { hash } else { 0 }, Relaxed);
    }
}

impl TransactionManager {
    /// Runs an auto-commit statement.
    pub fn query<'a>(
        self: &'a Arc<Self>,
        text: &'a str,
        parameters: Map,
        options: QueryOptions,
    ) -> BoxFuture<'a, Result<Table, ClusterError>> {
        Box::pin(async move {
            let activity = self.activity(&self.application, None, Map::new());
            if !self.long_statements.contains(text)
                && let Some(result) =
                    attempt(pin!(self.table(&activity, text, parameters.clone(), options))).await
            {
                return result.map_err(to_cluster_error);
            }
            let (manager, owned, began) = (Arc::clone(self), text.to_owned(), Instant::now());
            let _cancel = Cancel(Some(Arc::clone(&activity)));
            let result = self
                .job(Box::pin(async move { manager.table(&activity, &owned, parameters, options).await }))
                .await?;
            self.long_statements.note(text, began);
            result.map_err(to_cluster_error)
        })
    }

    /// Begins an explicit transaction. One that is retried passes its `age`.
    pub fn begin_embedded(
        self: &Arc<Self>,
        age: Option<Timestamp>,
    ) -> BoxFuture<'_, Result<Transaction, ClusterError>> {
        Box::pin(async move {
            self.drain.admit()?;
            let activity = self.activity(&self.application, None, Map::new());
            activity.status().map_err(|failure| to_cluster_error(failure.into()))?;
            // The application can read whole entities without a statement.
            activity.reads_all_properties();
            let mut transaction = self.begin_current(&activity, age).await?;
            transaction.expect_statements();
            Ok(transaction)
        })
    }

    /// Runs a job as a task of its own, and cancels it when this future is dropped.
    pub async fn job<T: Send + 'static>(&self, work: BoxFuture<'static, T>) -> Result<T, ClusterError> {
        let stopped = || ClusterError::new(ErrorCode::UnknownOutcome, "the node's runtime has shut down");
        self.scheduler.spawn(work).await.ok_or_else(stopped)
    }

    async fn table(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        text: &str,
        parameters: Map,
        options: QueryOptions,
    ) -> Result<Table, Error> {
        let (rows, freshness) = self.run_on(activity, options.into(), text, parameters).await?;
        let buffer = match rows {
            Rows::Buffered(buffer) => buffer,
            Rows::Streaming(stream) => activity.within(pin!(Buffer::fill(stream.cursor, activity))).await?.0,
        };
        let mut table = buffer.into_table();
        table.freshness = freshness;
        Ok(table)
    }
}

/// Aborts a transaction whose caller stops waiting for its job.
struct Cancel(Option<Arc<Activity>>);

impl Drop for Cancel {
    fn drop(&mut self) {
        if let Some(activity) = &self.0 {
            activity.abort(Abort::Interrupt(Interrupt::Cancelled));
        }
    }
}

impl Transaction {
    /// Runs a statement as a part of the transaction.
    pub fn query<'a>(
        &'a mut self,
        text: &'a str,
        parameters: Map,
    ) -> BoxFuture<'a, Result<Table, ClusterError>> {
        Box::pin(async move {
            if !self.manager.long_statements.contains(text) {
                self.core.write_set_mut().set_savepoint();
                let attempted = attempt(pin!(self.table(text, parameters.clone()))).await;
                self.return_to_present();
                if let Some(result) = attempted {
                    self.core.write_set_mut().release_savepoint();
                    return result.map_err(|error| self.fail(error));
                }
                self.core.write_set_mut().roll_back_to_savepoint();
            }
            // If this future is dropped, an empty and aborted transaction stays behind.
            let mut cancel = Cancel(Some(Arc::clone(&self.activity)));
            let (mut moved, owned, began) = (self.take(), text.to_owned(), Instant::now());
            let result;
            (result, *self) = self
                .manager
                .job(Box::pin(async move { (moved.table(&owned, parameters).await, moved) }))
                .await?;
            cancel.0 = None;
            self.manager.long_statements.note(text, began);
            result.map_err(|error| self.fail(error))
        })
    }

    /// A part of the failed statement may be in the write set, and must not commit.
    fn fail(&mut self, error: Error) -> ClusterError {
        self.effects().has_failed = true;
        to_cluster_error(error)
    }

    /// Commits, as a job where there is much to encode, or a command to carry out.
    pub fn commit_embedded(self) -> BoxFuture<'static, Result<(), ClusterError>> {
        Box::pin(async move {
            if self.effects.as_ref().is_some_and(|effects| effects.has_failed) {
                let what = "a statement of the transaction has failed, so nothing is committed";
                return Err(ClusterError::new(ErrorCode::Statement, what));
            }
            if self.activity.pool.held_bytes() <= LARGE_ENCODED_BYTES && self.commands().is_none() {
                return Ok(self.commit().await?);
            }
            Ok(Arc::clone(&self.manager).job(Box::pin(self.commit())).await??)
        })
    }

    async fn table(&mut self, text: &str, parameters: Map) -> Result<Table, Error> {
        let activity = Arc::clone(&self.activity);
        let result = {
            let running = pin!(async {
                let (statement, _plan_memory) = self.manager.parse(&activity, text)?;
                if self.manager.target(&statement)? != &*self.manager.database().name {
                    return Err(second_database().into());
                }
                self.manager.authorize(&activity, &statement)?;
                BeginOptions::default().allow(&statement)?;
                self.begin_statement(&statement).await?;
                let context = context(&activity)?;
                if let Some(buffer) = self.run_contended(&statement, &parameters, &context).await? {
                    return Ok(buffer.into_table());
                }
                let cursor = statement.run(&mut *self, parameters, context).await?;
                Ok(Buffer::fill(cursor, &activity).await?.0.into_table())
            });
            activity.within(running).await
        };
        self.return_to_present();
        activity.end_statement();
        result
    }
}
