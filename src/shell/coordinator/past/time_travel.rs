//! Transactions and statements that read the past. They read the store: the projection and the search indexes follow the present.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kotoba_base::limits::ANSWER_ENTITIES_MAX;
use kotoba_graph::{
    Kind,
    history::FeedPosition,
    mvcc::{Filter, Found, ReadOp},
};
use kotoba_isolation::{Locality, ReadSnapshot, reader::PartitionRead};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;

use super::point_in_time::PointInTime;
use crate::{manager::TransactionManager, supervision::activity::Activity, transaction::Transaction};

type ScannedPage = (Vec<Found>, Option<Vec<u8>>);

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

    /// A page of a partition's live nodes or edges in a snapshot, and where the next one begins.
    pub fn scan_at(
        self: &Arc<Self>,
        snapshot: Timestamp,
        partition: PartitionId,
        kind: Kind,
        after: Option<Vec<u8>>,
        limit: u32,
    ) -> BoxFuture<'_, Result<ScannedPage, ClusterError>> {
        Box::pin(async move {
            let point = PointInTime::Position(FeedPosition::at(snapshot));
            let mut reader = self.begin_past(&self.internal_activity(), point).await?;
            let op = match kind {
                Kind::Node => ReadOp::NodesLike(vec![Filter::default()]),
                Kind::Edge => ReadOp::EdgesLike(Vec::new()),
            };
            let limit = limit.clamp(1, ANSWER_ENTITIES_MAX as u32);
            let read = PartitionRead { after, limit, ..PartitionRead::new(partition, op) };
            let mut page = reader.core.fetch(vec![read]).await?.pop().unwrap_or_default();
            let resume = page.resume.take();
            Ok((
                if kind == Kind::Node {
                    page.found
                } else {
                    reader.core.with_live_targets(vec![page]).await?
                },
                resume,
            ))
        })
    }

    /// A read-only transaction at a timestamp that was issued, or is below one.
    pub(crate) fn reader_at(self: &Arc<Self>, activity: &Arc<Activity>, timestamp: Timestamp) -> Transaction {
        self.reader(activity, ReadSnapshot::at(timestamp).historical())
    }
}

impl Transaction {
    /// Makes one statement read the past, until [`Self::return_to_present`].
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
