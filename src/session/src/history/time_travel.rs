//! Transactions and statements that read the past. They read the store: the projection and the search indexes follow the present.

use std::sync::Arc;

use kotoba_isolation::{Locality, ReadSnapshot};
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;

use super::point_in_time::PointInTime;
use crate::{Transaction, TransactionManager, supervision::activity::Activity};

impl TransactionManager {
    /// Begins a read-only transaction at a past point in time.
    pub(crate) async fn begin_past(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        point: PointInTime,
    ) -> Result<Transaction, ClusterError> {
        // Replicas serve a closed snapshot without a leader.
        if let PointInTime::Position(position) = point
            && position.is_snapshot()
            && position.timestamp > Timestamp::ZERO
            && self.retention()?.check(position.timestamp, self.closing.safe_timestamp()).is_ok()
            && self.router.partitions().all(|partition| self.closing.closed_here(partition).is_some())
        {
            let snapshot = ReadSnapshot::admitted(
                position.timestamp,
                self.closing.closed_everywhere(),
                Locality::Closed,
            );
            return Ok(self.reader(activity, snapshot.historical()));
        }
        Ok(self.reader_at(activity, self.snapshot_at(point).await?))
    }

    /// A read-only transaction at a timestamp that was issued, or is below one.
    pub(crate) fn reader_at(self: &Arc<Self>, activity: &Arc<Activity>, timestamp: Timestamp) -> Transaction {
        self.reader(activity, ReadSnapshot::at(timestamp).historical())
    }
}

impl Transaction {
    /// Has one statement read the past. [`Self::return_to_present`] ends that.
    pub(crate) async fn begin_historical_read(&mut self, point: PointInTime) -> Result<(), ClusterError> {
        let mut past = self.manager.begin_past(&self.activity, point).await?;
        past.core.set_autocommit(self.core.is_autocommit());
        self.present = Some(Box::new(std::mem::replace(self, past)));
        self.warn_of_erasure(self.core.timestamp())
    }

    /// Ends a statement: the transaction has its own snapshot and writes again.
    pub(crate) fn return_to_present(&mut self) {
        if let Some(present) = self.present.take() {
            *self = *present;
        }
        self.core.end_statement();
    }
}
