//! What a client asks of a transaction, beside its statements.

use std::time::Duration;

use crate::{
    node::txn::Transaction,
    query::{Counters, Failure, Statement},
    txn::Timestamp,
};

/// A bookmark is not one that this cluster has given out.
pub(crate) const INVALID_BOOKMARK: &str = "Neo.ClientError.Transaction.InvalidBookmark";

/// The terms of one transaction. By default there are none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BeginOptions {
    /// How long it may take until its commit begins. `None`: the node's default. Zero: no limit.
    pub(crate) timeout: Option<Duration>,
    /// It may change nothing.
    pub(crate) only_reads: bool,
    /// It may terminate transactions although it only reads: tools do so in the database `system`.
    pub(crate) is_administrative: bool,
    /// The number of a transaction that came before it.
    pub(crate) after: Option<Timestamp>,
    /// What the client was told of an earlier run of its one statement. Only one that counts the same may commit.
    pub(crate) told: Option<Counters>,
}

impl BeginOptions {
    /// Refuses a statement that may not run.
    pub(crate) fn allow(&self, statement: &Statement) -> Result<(), Failure> {
        if self.only_reads && (!statement.is_read_only() || statement.terminates() && !self.is_administrative)
        {
            let message =
                "The statement writes, and its transaction was begun for reading: begin one for writing.";
            return Err(Failure { code: "Neo.ClientError.Statement.AccessMode", message: message.into() });
        }
        Ok(())
    }

    /// Refuses a number that was never given out. There is nothing to wait for: a transaction sees all that was acknowledged.
    pub(crate) fn check_order(&self, transaction: &Transaction) -> Result<(), Failure> {
        if self.after > Some(transaction.timestamp) {
            let message = "A bookmark names a transaction that this cluster has not had: begin without it.";
            return Err(Failure { code: INVALID_BOOKMARK, message: message.into() });
        }
        Ok(())
    }
}
