//! What a client asks of a transaction, beside its statements.

use std::time::Duration;

use crate::{
    node::txn::{Transaction, history::point_in_time::PointInTime},
    query::{Counters, Failure, Statement},
    txn::Timestamp,
    types::{Bookmark, Freshness, QueryOptions, ReadLevel},
};

/// The status code for a bookmark that this cluster has not issued.
pub(crate) const INVALID_BOOKMARK: &str = "Neo.ClientError.Transaction.InvalidBookmark";

/// The options of one transaction. By default none is set.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BeginOptions {
    /// How long the transaction may take until its commit begins. `None`: the node's default. Zero: no limit.
    pub(crate) timeout: Option<Duration>,
    /// The transaction is read-only.
    pub(crate) only_reads: bool,
    /// The transaction may terminate other transactions and change users although it only reads: tools do so in the database `system`.
    pub(crate) is_administrative: bool,
    /// The lowest snapshot that includes the client's earlier transactions, from a bookmark.
    pub(crate) after: Option<Timestamp>,
    /// The snapshot of a read-only transaction.
    pub(crate) level: ReadLevel,
    pub(crate) max_staleness: Option<Duration>,
    /// The transaction reads the past, and is read-only.
    pub(crate) as_of: Option<PointInTime>,
    /// The counters that the client got from an earlier run of the only statement. A rerun may commit only with the same counters.
    pub(crate) told: Option<Counters>,
}

impl From<QueryOptions> for BeginOptions {
    fn from(QueryOptions { level, max_staleness, after }: QueryOptions) -> Self {
        Self { level, max_staleness, after: Some(Timestamp(after.0)), ..Self::default() }
    }
}

impl BeginOptions {
    pub(crate) fn query_options(&self) -> QueryOptions {
        let after = Bookmark(self.after.unwrap_or_default().0);
        QueryOptions { level: self.level, max_staleness: self.max_staleness, after }
    }

    /// What the client is told of a transaction's snapshot. Drivers replace their bookmarks with the new one, so it includes them.
    pub(crate) fn freshness_of(&self, transaction: &Transaction) -> Freshness {
        let level = if transaction.is_read_only() { self.level } else { ReadLevel::Strong };
        let bookmark = Bookmark(transaction.lowest_equal_timestamp().max(self.after.unwrap_or_default()).0);
        Freshness { level, age: transaction.staleness, bookmark }
    }

    /// Refuses a statement that may not run.
    pub(crate) fn allow(&self, statement: &Statement) -> Result<(), Failure> {
        let is_refused = match statement.changes_users() || statement.is_read_only() && statement.terminates()
        {
            true => !self.is_administrative,
            false => !statement.is_read_only(),
        };
        if self.as_of.is_some() && is_refused {
            let message =
                "The statement writes, and its transaction reads the past: leave out the metadata asOf.";
            return Err(Failure { code: "Neo.ClientError.Statement.AccessMode", message: message.into() });
        }
        if self.only_reads && is_refused {
            let message =
                "The statement writes, and its transaction was begun for reading: begin one for writing.";
            return Err(Failure { code: "Neo.ClientError.Statement.AccessMode", message: message.into() });
        }
        Ok(())
    }

    /// Refuses a bookmark that was never issued. There is nothing to wait for: a transaction sees all that was acknowledged.
    pub(crate) fn check_order(&self, transaction: &Transaction) -> Result<(), Failure> {
        if self.after > Some(transaction.timestamp) {
            let message = "A bookmark names a transaction that this cluster has not had: begin without it.";
            return Err(Failure { code: INVALID_BOOKMARK, message: message.into() });
        }
        Ok(())
    }
}
