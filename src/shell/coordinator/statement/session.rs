//! A client's session: its open transaction, and results whose rows it pulls at its own pace.
//!
//! The latest statement runs only as far as its rows are pulled, and owns the transaction meanwhile. The next statement must see all
//! its writes, and it must see none of the next one's: so it first runs to its end, and its rows are buffered.

use std::{collections::BTreeMap, mem::take, pin::pin, sync::Arc};

use futures_util::future::BoxFuture;
use kotoba_isolation::{memory::LARGE_BYTES, replay::Transcript};
use kotoba_node::handle::database::DatabaseState;
use kotoba_query::{Error, Failure, Map, Monitor as _, Notification, Statement, Summary};
use kotoba_rpc::{error::CONFLICT, types::Freshness};
use kotoba_txn::Timestamp;

use super::{
    autocommit::{context, reserve_parameters},
    options::BeginOptions,
    planning::plan_bytes,
    results::{Batch, Buffer, Rows, Stream},
    use_clause::second_database,
};
use crate::{
    manager::TransactionManager,
    supervision::{
        activity::{Activity, Client},
        drain::WorkGuard,
    },
    transaction::Transaction,
};

/// One client's statements. After an error it is to be [rolled back](Self::roll_back).
#[derive(Debug)]
pub struct Session {
    transactions: Arc<TransactionManager>,
    pub client: Arc<Client>,
    is_in_transaction: bool,
    open: Open,
    /// Why the transaction was aborted while its client was idle.
    failure: Option<Failure>,
    /// The freshness of the client's latest transaction.
    pub freshness: Option<Freshness>,
    /// The database of that transaction.
    pub database: Arc<DatabaseState>,
    /// The notifications of the result that was closed last.
    pub notifications: Vec<Notification>,
}

/// What a rollback drops.
#[derive(Debug, Default)]
struct Open {
    /// Present while there is something to abort.
    activity: Option<Arc<Activity>>,
    /// The explicit transaction, while no result owns it.
    idle: Option<Transaction>,
    options: BeginOptions,
    /// Open results, by the client's ids for them.
    results: BTreeMap<u64, Rows>,
    /// A stop waits until the client has the result of a statement that has committed.
    committed: Option<WorkGuard>,
    transcript: Transcript,
}

impl Session {
    pub fn new(transactions: Arc<TransactionManager>, client: Client) -> Self {
        let (client, open) = (Arc::new(client), Open::default());
        Self {
            database: Arc::clone(transactions.database()),
            transactions,
            client,
            is_in_transaction: false,
            open,
            failure: None,
            freshness: None,
            notifications: Vec::new(),
        }
    }

    /// Chooses the database of the next transactions.
    pub fn select(&mut self, transactions: &Arc<TransactionManager>) {
        self.transactions.clone_from(transactions);
    }

    pub fn is_in_transaction(&self) -> bool {
        self.is_in_transaction
    }

    /// Whether the statement of a result has not run to its end.
    #[cfg(not(madsim))]
    pub fn is_under_way(&self, result: u64) -> bool {
        matches!(self.open.results.get(&result), Some(Rows::Streaming(_)))
    }

    /// The snapshot of an open result, if its statement has chosen one with `AS OF`.
    pub fn chosen_snapshot(&mut self, result: u64) -> Option<Timestamp> {
        let Rows::Streaming(stream) = self.open.results.get_mut(&result)? else { return None };
        let transaction = stream.cursor.graph_mut();
        transaction.present.is_some().then(|| transaction.core.timestamp())
    }

    /// Begins a transaction.
    pub fn begin(&mut self, options: BeginOptions, metadata: Map) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            if self.is_in_transaction {
                return Err(invalid(
                    "A transaction was open already, and is rolled back: end one before the next begins.",
                ));
            }
            let activity = self.transactions.activity(&self.client, options.timeout, metadata);
            let mut transaction = self.transactions.begin_on(&activity, options, None).await?;
            transaction.expect_statements();
            self.database = activity.database();
            (self.is_in_transaction, self.freshness) = (true, Some(options.freshness_of(&transaction)));
            self.open =
                Open { activity: Some(activity), idle: Some(transaction), options, ..Open::default() };
            if options.only_reads || options.as_of.is_some() {
                self.open.transcript.abandon();
            }
            Ok(())
        })
    }

    /// Runs a statement as a transaction of its own. Returns the names of its columns.
    pub fn run_autocommit<'a>(
        &'a mut self,
        options: BeginOptions,
        metadata: Map,
        result: u64,
        text: &'a str,
        parameters: Map,
    ) -> BoxFuture<'a, Result<Vec<Arc<str>>, Error>> {
        Box::pin(async move {
            let activity = self.transactions.activity(&self.client, options.timeout, metadata);
            let work = self.transactions.drain.guard();
            let started = self.transactions.run_on(&activity, options, text, parameters).await;
            self.database = activity.database();
            let (rows, freshness) = started?;
            self.open.committed = matches!(rows, Rows::Buffered(_)).then_some(work);
            // A statement that has committed can no longer be aborted.
            self.open.activity = matches!(rows, Rows::Streaming(_)).then_some(activity);
            self.freshness = Some(freshness);
            Ok(self.keep(result, rows))
        })
    }

    /// Runs a statement in the explicit transaction. Returns the names of its columns.
    pub fn run<'a>(
        &'a mut self,
        result: u64,
        text: &'a str,
        parameters: Map,
    ) -> BoxFuture<'a, Result<Vec<Arc<str>>, Error>> {
        Box::pin(async move {
            let activity = self.open.activity.clone().ok_or_else(|| not_open(self.failure.as_ref()))?;
            let memory = reserve_parameters(&activity, &parameters)?;
            let mut transaction = activity.within(pin!(self.take_transaction())).await?;
            let (mut statement, plan_memory) = transaction.manager.parse(&activity, text)?;
            let leaves_system = activity.statement().count == 1 && self.open.options.leave_system(&statement);
            if self.transactions.target(&statement)? != &*self.database.name || leaves_system {
                transaction = Box::pin(self.begin_elsewhere(&activity, &mut statement, text)).await?;
            }
            transaction.manager.authorize(&activity, &statement)?;
            self.open.options.allow(&statement)?;
            let (context, plan_memory) = (context(&activity)?, plan_memory.map(Arc::new));
            self.open.transcript.on_statement(
                result,
                &statement,
                &parameters,
                &context,
                [memory.map(Arc::new), plan_memory.clone()],
                || if plan_memory.is_none() { plan_bytes(text) } else { 0 },
            );
            transaction.begin_statement(&statement).await?;
            let buffer =
                activity.within(pin!(transaction.run_contended(&statement, &parameters, &context))).await?;
            self.freshness = Some(
                self.transactions.own_freshness(&activity, self.open.options.freshness_of(&transaction)),
            );
            if let Some(buffer) = buffer {
                self.end_statement(transaction);
                return Ok(self.keep(result, Rows::Buffered(buffer)));
            }
            transaction.trace_statement(&parameters);
            let cursor = activity.within(pin!(statement.run(transaction, parameters, context))).await?;
            Ok(self.keep(
                result,
                Rows::Streaming(Box::new(Stream { cursor, activity, _plan_memory: plan_memory })),
            ))
        })
    }

    /// Begins the explicit transaction anew, in the database that its first statement names.
    async fn begin_elsewhere(
        &mut self,
        activity: &Arc<Activity>,
        statement: &mut Arc<Statement>,
        text: &str,
    ) -> Result<Transaction, Error> {
        if activity.statement().count > 1 {
            return Err(second_database().into());
        }
        let other = self.transactions.switch(activity, &mut self.open.options, statement, text).await?;
        let mut transaction = other.begin_on(activity, self.open.options, None).await?;
        transaction.expect_statements();
        self.database = activity.database();
        Ok(transaction)
    }

    /// The next rows of a result, at most `rows_max`. With a summary they are the last ones, and the result is closed.
    pub fn next(
        &mut self,
        result: u64,
        rows_max: usize,
    ) -> BoxFuture<'_, Result<(Batch, Option<Summary>), Error>> {
        Box::pin(async move {
            let rows = self.open.results.get_mut(&result).ok_or_else(|| not_open(self.failure.as_ref()))?;
            let batch = rows.next(rows_max).await?;
            self.open.transcript.on_rows(result, &batch.rows, rows.is_complete());
            let summary = if rows.is_complete() { Some(self.close(result).await?) } else { None };
            Ok((batch, summary))
        })
    }

    /// Closes a result. Its statement's writes take effect even if its rows are discarded.
    pub fn close(&mut self, result: u64) -> BoxFuture<'_, Result<Summary, Error>> {
        Box::pin(async move {
            self.open.committed = None;
            let mut stream =
                match self.open.results.remove(&result).ok_or_else(|| not_open(self.failure.as_ref()))? {
                    Rows::Buffered(mut buffer) => {
                        self.notifications = take(&mut buffer.notifications);
                        self.open.transcript.on_summary(result, &buffer.summary);
                        if buffer.bytes <= LARGE_BYTES {
                            return Ok(buffer.summary);
                        }
                        let summary = buffer.summary.clone();
                        self.transactions.scheduler.discard(buffer);
                        return Ok(summary);
                    }
                    Rows::Streaming(stream) => stream,
                };
            if !self.is_in_transaction && stream.activity.pool.held_bytes() > 4 * LARGE_BYTES {
                // Finishing frees all of that memory.
                stream.activity.check_before_long_step()?;
            }
            let (activity, notifications) = (Arc::clone(&stream.activity), &mut self.notifications);
            let finishing = async move {
                stream.cursor.discard_rows().await?;
                *notifications = stream.cursor.notifications().to_vec();
                stream.cursor.finish().await
            };
            let (summary, transaction) = activity.within(pin!(finishing)).await?;
            self.open.transcript.on_summary(result, &summary);
            if self.is_in_transaction {
                self.end_statement(transaction);
            } else {
                self.open.activity = None;
            }
            Ok(summary)
        })
    }

    /// Commits the transaction. Its results end with it.
    ///
    /// After a conflict drivers pause for a second or more, so the transaction is [replayed](kotoba_isolation::replay) here if it can be.
    pub fn commit(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let open: Vec<u64> = self.open.results.keys().copied().collect();
            for result in open {
                self.close(result).await?;
            }
            self.is_in_transaction = false;
            let Open {
                activity: Some(activity), idle: Some(mut transaction), options, mut transcript, ..
            } = take(&mut self.open)
            else {
                return Err(not_open(self.failure.as_ref()));
            };
            let has_writes = !transaction.core.write_set().is_empty();
            let (age, manager) = (transaction.age(), Arc::clone(&transaction.manager));
            transcript.on_commit(&mut transaction.core);
            match transaction.commit().await.map_err(Error::from) {
                Err(error) if error.code == CONFLICT && has_writes => {
                    Box::pin(manager.replay(&activity, options, age, &transcript, error)).await?;
                }
                committed => committed?,
            }
            if has_writes {
                self.freshness =
                    Some(self.transactions.own_freshness(&activity, manager.freshness_of_commit(&activity)));
            }
            Ok(())
        })
    }

    /// Rolls back the transaction, and drops the open results.
    pub fn roll_back(&mut self) {
        self.release();
        (self.is_in_transaction, self.failure, self.freshness) = (false, None, None);
    }

    /// Poll this while waiting for the client: it frees the transaction as soon as that is aborted. The client's next request
    /// then fails with the reason.
    pub async fn watch(&mut self) -> std::convert::Infallible {
        if let Some(activity) = &self.open.activity {
            self.failure = Some(activity.aborted().await);
            self.release();
        }
        std::future::pending().await
    }

    fn release(&mut self) {
        let open = take(&mut self.open);
        let is_large = |rows: &Rows| matches!(rows, Rows::Buffered(buffer) if buffer.bytes > LARGE_BYTES);
        if open.activity.as_ref().is_some_and(|activity| activity.pool.held_bytes() > LARGE_BYTES)
            || open.results.values().any(is_large)
        {
            self.transactions.scheduler.discard(open);
        }
    }

    /// A statement of the explicit transaction has run to its end.
    fn end_statement(&mut self, mut transaction: Transaction) {
        transaction.return_to_present();
        transaction.activity.end_statement();
        self.open.idle = Some(transaction);
    }

    fn keep(&mut self, result: u64, rows: Rows) -> Vec<Arc<str>> {
        let columns = rows.columns().to_vec();
        self.open.results.insert(result, rows);
        columns
    }

    async fn take_transaction(&mut self) -> Result<Transaction, Error> {
        if let Some(transaction) = self.open.idle.take() {
            return Ok(transaction);
        }
        let Some((result, Rows::Streaming(stream))) = self.open.results.pop_last() else {
            return Err(not_open(self.failure.as_ref()));
        };
        let (buffer, mut transaction) = Box::pin(Buffer::fill(stream.cursor, &stream.activity)).await?;
        transaction.return_to_present();
        self.open.results.insert(result, Rows::Buffered(buffer));
        Ok(transaction)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.release();
    }
}

fn not_open(reason: Option<&Failure>) -> Error {
    reason
        .cloned()
        .map_or_else(|| invalid("No such transaction or result is open: begin one first."), Error::from)
}

fn invalid(message: &str) -> Error {
    Failure { code: "Neo.ClientError.Request.Invalid", message: message.into() }.into()
}
