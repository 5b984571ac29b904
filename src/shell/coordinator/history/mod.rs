//! The change feed, undo and erasure. `docs/internals/history.md` has the rules.
//!
//! | module | role |
//! |---|---|
//! | `feed` | drives the change feed |
//! | `commits` | lists commits, by summing up the feed |
//! | `procedures` | the rows of the procedures |
//! | `net_changes` | what a commit or a range of time has done to each entity |
//! | `revert` | writes earlier contents as new versions |
//! | `erasure` | runs a statement with `db.erase` |
//! | `scrubbing` | waits until the nodes have rewritten their files |

pub mod commits;
pub(super) mod erasure;
pub mod feed;
mod live_edges;
mod net_changes;
mod procedures;
mod revert;
mod scrubbing;

use std::sync::Arc;

use kotoba_graph::mvcc::{HistoryQuery, ReadOp};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use crate::{manager::TransactionManager, transaction::Transaction};

pub(super) fn refusal(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::Statement, what)
}

/// The stored versions of one layout: their feed, their collection and their erasure.
#[derive(Clone, Copy)]
pub struct History<'a> {
    pub(crate) manager: &'a Arc<TransactionManager>,
}

impl<'a> History<'a> {
    pub fn of(manager: &'a Arc<TransactionManager>) -> Self {
        Self { manager }
    }
}

impl Transaction {
    /// Makes every later write a conflict.
    fn record_all_changes(&mut self) {
        self.core.record(self.manager.router.partitions(), &ReadOp::History(HistoryQuery::Earliest));
    }

    /// Tells the client if the snapshot at a timestamp may have lost entities.
    pub(crate) fn warn_of_erasure(&mut self, timestamp: Timestamp) -> Result<(), ClusterError> {
        if self.manager.retention()?.erased > timestamp {
            let description = "Entities whose history was erased since are left out, and so are their relationships of that time.";
            self.warn(
                "History.Erased",
                "There was an erasure after this point in time.",
                description.to_owned(),
            );
        }
        Ok(())
    }
}
