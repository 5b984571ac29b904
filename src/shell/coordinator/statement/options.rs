//! What a client asks of a transaction, beside its statements.

use std::time::Duration;

use kotoba_placement::database::SYSTEM_NAME;
use kotoba_query::{Effect, Failure, Statement};
use kotoba_rpc::types::{Bookmark, Freshness, QueryOptions, ReadLevel};
use kotoba_txn::Timestamp;

use super::use_clause::no_data_in_system;
use crate::{past::point_in_time::PointInTime, transaction::Transaction};

/// The status code for a bookmark that this cluster has not issued.
pub const INVALID_BOOKMARK: &str = "Neo.ClientError.Transaction.InvalidBookmark";

/// The options of one transaction. By default none is set.
#[derive(Clone, Copy, Debug, Default)]
pub struct BeginOptions {
    /// How long the transaction may take until its commit begins. `None`: the node's default. Zero: no limit.
    pub timeout: Option<Duration>,
    /// The transaction is read-only.
    pub only_reads: bool,
    /// The most that a statement may do. A read-only transaction alone may still change named graphs, as in Neo4j.
    pub effect_max: Option<Effect>,
    /// The transaction may terminate other transactions and change users although it only reads: tools do so in the database `system`.
    pub is_administrative: bool,
    /// Its client's session is on `system`, which takes no data.
    pub is_in_system: bool,
    /// The lowest snapshot that includes the client's earlier transactions, from a bookmark.
    pub after: Option<Timestamp>,
    /// The snapshot of a read-only transaction.
    pub level: ReadLevel,
    pub max_staleness: Option<Duration>,
    /// The transaction reads the past, and is read-only.
    pub as_of: Option<PointInTime>,
}

impl From<QueryOptions> for BeginOptions {
    fn from(QueryOptions { level, max_staleness, after, .. }: QueryOptions) -> Self {
        Self { level, max_staleness, after: Some(Timestamp(after.0)), ..Self::default() }
    }
}

impl BeginOptions {
    pub(crate) fn query_options(&self) -> QueryOptions {
        let after = Bookmark(self.after.unwrap_or_default().0);
        let mut options = QueryOptions::default();
        options.level = self.level;
        options.max_staleness = self.max_staleness;
        options.after = after;
        options
    }

    /// What the client is told of a transaction's snapshot. Drivers replace their bookmarks with the new one, so it includes them.
    pub(crate) fn freshness_of(&self, transaction: &Transaction) -> Freshness {
        let level = if transaction.core.is_read_only() { self.level } else { ReadLevel::Strong };
        let bookmark = Bookmark(transaction.bookmark_timestamp().max(self.after.unwrap_or_default()).0);
        let mut freshness = Freshness::default();
        freshness.level = level;
        freshness.age = transaction.staleness;
        freshness.bookmark = bookmark;
        freshness
    }

    /// Lets a writing session on `system` write where its statement names another database. Returns whether that changes the options.
    pub(crate) fn leave_system(&mut self, statement: &Statement) -> bool {
        let leaves = self.is_in_system
            && self.is_administrative
            && self.as_of.is_none()
            && !stays_in_system(statement);
        self.only_reads &= !leaves;
        leaves
    }

    /// Refuses a statement that may not run.
    pub(crate) fn allow(&self, statement: &Statement) -> Result<(), Failure> {
        let is_refused =
            match statement.is_administration() || statement.is_read_only() && statement.terminates() {
                true => !self.is_administrative,
                false => !statement.is_read_only(),
            };
        if self.as_of.is_some() && is_refused {
            let message =
                "The statement writes, and its transaction reads the past: leave out the metadata asOf.";
            return Err(Failure { code: "Neo.ClientError.Statement.AccessMode", message: message.into() });
        }
        if self.is_in_system && self.is_administrative && is_refused && stays_in_system(statement) {
            return Err(no_data_in_system());
        }
        if self.only_reads && is_refused || self.effect_max.is_some_and(|most| statement.effect() > most) {
            let message =
                "The statement writes, and its transaction was begun for reading: begin one for writing.";
            return Err(Failure { code: "Neo.ClientError.Statement.AccessMode", message: message.into() });
        }
        Ok(())
    }

    /// Refuses a bookmark that was never issued. There is nothing to wait for: a transaction sees all that was acknowledged.
    pub(crate) fn check_order(&self, transaction: &Transaction) -> Result<(), Failure> {
        if self.after > Some(transaction.core.timestamp()) {
            let message = "A bookmark names a transaction that this cluster has not had: begin without it.";
            return Err(Failure { code: INVALID_BOOKMARK, message: message.into() });
        }
        Ok(())
    }
}

fn stays_in_system(statement: &Statement) -> bool {
    statement.chosen_database().is_none_or(|name| name == SYSTEM_NAME)
}
