//! What one client has open: a transaction, and results whose rows it takes as it likes.
//!
//! The latest statement runs only as far as its rows are taken, and has the transaction meanwhile. The next one must see all
//! that it does, and it nothing of the next one: so before that begins it runs to its end, and its rows wait.

use std::{collections::BTreeMap, pin::pin, sync::Arc};

use super::{
    Transaction, Transactions,
    graph::failure,
    statements::{Running, context, hold},
    terms::Terms,
};
use crate::{
    error::CONFLICT,
    query::{Error, Failure, Kind, Map, Summary, Value},
    txn::Timestamp,
};

/// One client's statements. After an error it is to be [rolled back](Self::roll_back).
#[derive(Debug, Default)]
pub(crate) struct Session {
    is_in_transaction: bool,
    /// That transaction, while no result has it.
    idle: Option<Transaction>,
    terms: Terms,
    /// By the names that the client has for them, with the bytes of their rows that wait.
    results: BTreeMap<u64, (Running, usize)>,
    has_statements: bool,
    /// The transaction's statement and parameters, while it has only one.
    sole: Option<(String, Map)>,
    /// The number of its latest transaction.
    pub(crate) number: Option<Timestamp>,
}

impl Session {
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.is_in_transaction
    }

    /// Whether the statement of a result has not run to its end.
    #[cfg(not(madsim))]
    pub(crate) fn is_under_way(&self, result: u64) -> bool {
        matches!(self.results.get(&result), Some((Running::Reading(_), _)))
    }

    /// Begins a transaction.
    pub(crate) async fn begin(
        &mut self,
        transactions: &Arc<Transactions>,
        terms: Terms,
    ) -> Result<(), Error> {
        if self.is_in_transaction {
            return Err(invalid(
                "A transaction was open already, and is rolled back: end one before the next begins.",
            ));
        }
        let transaction = transactions.begin_on(terms, None).await?;
        let number = Some(transaction.number);
        *self = Self { is_in_transaction: true, idle: Some(transaction), terms, number, ..Self::default() };
        Ok(())
    }

    /// Runs a statement as a transaction of its own. Returns the names of its columns.
    pub(crate) async fn run_alone(
        &mut self,
        transactions: &Arc<Transactions>,
        terms: Terms,
        result: u64,
        text: &str,
        parameters: Map,
    ) -> Result<Vec<Arc<str>>, Error> {
        let (running, number) = transactions.run_on(terms, text, parameters).await?;
        // What is committed cannot be given up any more.
        self.terms = if matches!(running, Running::Done { .. }) { Terms::default() } else { terms };
        self.number = Some(number);
        Ok(self.keep(result, running))
    }

    /// The same as a part of the transaction.
    pub(crate) async fn run(
        &mut self,
        result: u64,
        text: &str,
        parameters: Map,
    ) -> Result<Vec<Arc<str>>, Error> {
        let terms = self.terms;
        let transaction = terms.within(pin!(self.take_transaction())).await?;
        let statement = transaction.shell.parse(text)?;
        terms.allow(&statement)?;
        self.sole = (!self.has_statements).then(|| (text.to_owned(), parameters.clone()));
        self.has_statements = true;
        let cursor = terms.within(pin!(statement.run(transaction, parameters, context()?))).await?;
        Ok(self.keep(result, Running::Reading(Box::new(cursor))))
    }

    /// The next rows of a result, at most so many. With a summary they are the last ones, and the result is closed.
    pub(crate) async fn next(
        &mut self,
        result: u64,
        most: usize,
    ) -> Result<(Vec<Vec<Value>>, Option<Summary>), Error> {
        let (running, _) = self.results.get_mut(&result).ok_or_else(not_open)?;
        let rows = self.terms.within(pin!(running.next(most))).await?;
        let summary = if running.is_complete() { Some(self.close(result).await?) } else { None };
        Ok((rows, summary))
    }

    /// Ends a result. What its statement writes is written, even where its rows are not wanted.
    pub(crate) async fn close(&mut self, result: u64) -> Result<Summary, Error> {
        match self.results.remove(&result).ok_or_else(not_open)? {
            (Running::Done { summary, .. }, _) => Ok(summary),
            (Running::Reading(cursor), _) => {
                let (summary, transaction) = self.terms.within(pin!(cursor.finish())).await?;
                // Of this kind there are no rows.
                self.terms.told =
                    (summary.kind == Kind::Write && summary.plan.is_none()).then_some(summary.counters);
                self.idle = self.is_in_transaction.then_some(transaction);
                Ok(summary)
            }
        }
    }

    /// Commits the transaction. Its results end with it.
    ///
    /// Drivers wrap single statements in transactions, and after a conflict pause for seconds, until they give up. Where all
    /// that the client has seen is how much was changed, the statement is repeated here: it cannot tell the runs apart.
    pub(crate) async fn commit(&mut self) -> Result<(), Error> {
        let open: Vec<u64> = self.results.keys().copied().collect();
        for result in open {
            self.close(result).await?;
        }
        self.terms.check_time()?;
        self.is_in_transaction = false;
        let transaction = self.idle.take().ok_or_else(not_open)?;
        let can_repeat = self.terms.told.is_some() && !transaction.changes.is_empty();
        let Some((text, parameters)) = self.sole.take().filter(|_| can_repeat) else {
            return Ok(transaction.commit().await.map_err(failure)?);
        };
        let transactions = Arc::clone(&transaction.shell);
        let queue = transactions.contended.queue(&text);
        if queue.is_crowded(&text, &parameters) {
            drop(transaction);
        } else {
            match transaction.commit().await.map_err(failure) {
                Err(failure) if failure.code == CONFLICT => queue.note(&text, &parameters),
                done => return Ok(done?),
            }
        }
        self.number = Some(transactions.run_on(self.terms, &text, parameters).await?.1);
        Ok(())
    }

    /// Gives up all that is open.
    pub(crate) fn roll_back(&mut self) {
        *self = Self::default();
    }

    fn keep(&mut self, result: u64, running: Running) -> Vec<Arc<str>> {
        let columns = running.columns().to_vec();
        self.results.insert(result, (running, 0));
        columns
    }

    async fn take_transaction(&mut self) -> Result<Transaction, Error> {
        if let Some(transaction) = self.idle.take() {
            return Ok(transaction);
        }
        let Some((result, (Running::Reading(cursor), _))) = self.results.pop_last() else {
            return Err(not_open());
        };
        let before: usize = self.results.values().map(|(_, bytes)| bytes).sum();
        let mut bytes = before;
        let (done, transaction) = Box::pin(hold(*cursor, &mut bytes)).await?;
        self.results.insert(result, (done, bytes - before));
        Ok(transaction)
    }
}

fn not_open() -> Error {
    invalid("No such transaction or result is open: begin one first.")
}

fn invalid(message: &str) -> Error {
    Failure { code: "Neo.ClientError.Request.Invalid", message: message.into() }.into()
}
