//! What a client asks of a transaction, beside its statements.

use std::pin::Pin;

use tokio::time::{Instant, timeout};

use super::Transaction;
use crate::{
    query::{Counters, Error, Failure, Statement},
    runtime::left,
    txn::Timestamp,
};

/// A bookmark is not one that this cluster has given out.
pub(crate) const INVALID_BOOKMARK: &str = "Neo.ClientError.Transaction.InvalidBookmark";
const TIMED_OUT: &str = "Neo.ClientError.Transaction.TransactionTimedOut";

/// The terms of one transaction. By default there are none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Terms {
    /// When it is given up, unless its commit has begun.
    pub(crate) until: Option<Instant>,
    /// It may change nothing.
    pub(crate) only_reads: bool,
    /// The number of a transaction that came before it.
    pub(crate) after: Option<Timestamp>,
    /// What the client was told of an earlier run of its one statement. Only one that counts the same may commit.
    pub(crate) told: Option<Counters>,
}

impl Terms {
    /// Refuses a statement that may not run.
    pub(super) fn allow(&self, statement: &Statement) -> Result<(), Failure> {
        if self.only_reads && !statement.is_read_only() {
            let message =
                "The statement writes, and its transaction was begun for reading: begin one for writing.";
            return Err(Failure { code: "Neo.ClientError.Statement.AccessMode", message: message.into() });
        }
        Ok(())
    }

    /// Refuses a number that was never given out. There is nothing to wait for: a transaction sees all that was acknowledged.
    pub(super) fn check_order(&self, transaction: &Transaction) -> Result<(), Failure> {
        if self.after > Some(transaction.number) {
            let message = "A bookmark names a transaction that this cluster has not had: begin without it.";
            return Err(Failure { code: INVALID_BOOKMARK, message: message.into() });
        }
        Ok(())
    }

    /// Refuses to go on when the time is up.
    pub(super) fn check_time(&self) -> Result<(), Error> {
        if self.until.is_some_and(|until| Instant::now() >= until) { Err(timed_out()) } else { Ok(()) }
    }

    /// Does something that can be given up at any moment. Taken by value it would be here three times, and be copied.
    pub(super) async fn within<T>(
        &self,
        work: Pin<&mut impl Future<Output = Result<T, Error>>>,
    ) -> Result<T, Error> {
        let Some(until) = self.until else { return work.await };
        self.check_time()?;
        timeout(left(until), work).await.map_err(|_| timed_out())?
    }

    /// The same for what commits on its way.
    pub(super) async fn within_batches<T>(
        &self,
        work: Pin<&mut impl Future<Output = Result<T, Error>>>,
    ) -> Result<T, Error> {
        let message = "The statement took longer than its time-out. Batches that were committed stay, and the last one may follow: \
                       allow it more time, and leave out what is done.";
        let late = |error: Error| match error.code {
            TIMED_OUT => Failure { code: TIMED_OUT, message: message.into() }.into(),
            _ => error,
        };
        self.within(work).await.map_err(late)
    }
}

fn timed_out() -> Error {
    let message = "The transaction took longer than its time-out, and is rolled back: allow it more time, or do less in it.";
    Failure { code: TIMED_OUT, message: message.into() }.into()
}
