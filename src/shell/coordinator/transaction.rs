//! An open transaction on this node.

use std::{sync::Arc, time::Duration};

use kotoba_isolation::ReadSnapshot;
use kotoba_node::probe::{self, Event};
use kotoba_query::Map;
use kotoba_txn::Timestamp;
use tokio::time::Instant;

use crate::{manager::TransactionManager, supervision::activity::Activity};

/// An open transaction on this node. Dropping it rolls it back.
#[derive(Debug)]
pub struct Transaction {
    pub(crate) core: Box<kotoba_isolation::Transaction>,
    pub(crate) manager: Arc<TransactionManager>,
    pub(crate) activity: Arc<Activity>,
    pub(crate) began: Instant,
    /// How stale the snapshot may have been when the transaction began.
    pub(crate) staleness: Option<Duration>,
    /// In a statement with `IN TRANSACTIONS`: the snapshot that its input comes from, or the next batch while that is read.
    pub(crate) input: Option<Box<Self>>,
    /// In a statement with `AS OF`: the enclosing transaction, which resumes afterwards.
    pub(crate) present: Option<Box<Self>>,
    /// The feed of a `db.changes` between two pages, and where it ends.
    pub(crate) feed: Option<Box<(crate::history::feed::FeedReader, Timestamp)>>,
    pub(crate) effects: Option<Box<crate::effects::Effects>>,
}

impl Transaction {
    /// Moves the transaction out, and leaves an empty one with the same snapshot and activity.
    pub(crate) fn take(&mut self) -> Self {
        let empty = self.manager.at(&self.activity, ReadSnapshot::at(self.core.timestamp()), None);
        std::mem::replace(self, empty)
    }

    pub(crate) fn trace_statement(&self, parameters: &Map) {
        probe::trace(Event::Statement {
            attempt: self.core.attempt(),
            start_ts: self.core.timestamp(),
            parameters,
        });
    }

    /// The start timestamp of the first attempt.
    pub fn age(&self) -> Timestamp {
        self.core.attempt().age
    }
}
