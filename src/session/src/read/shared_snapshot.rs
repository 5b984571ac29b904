//! Readers on a one-node cluster share a snapshot until something is written.
//!
//! Nothing can commit without the logs of a node that is the only voter everywhere. While they do not grow, the snapshot at a
//! timestamp allocated after the last append is the latest. So the next reader needs neither a timestamp nor an admission.

use std::sync::{Arc, Mutex, MutexGuard, atomic::Ordering::Acquire};

use kotoba_consensus::{
    placement::PartitionId,
    raft::{GroupMap, Index},
};
use kotoba_graph::mvcc::ReadOp;
use kotoba_node::handle::Admission;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;

use crate::{Access, Locality, Transaction, TransactionManager, supervision::activity::Activity};

#[derive(Debug, Default)]
pub(crate) struct SharedSnapshot(Mutex<SnapshotState>);

#[derive(Debug, Default)]
struct SnapshotState {
    /// What [`Shared::append_epoch`](kotoba_node::handle::Shared::append_epoch) was when the last reader came.
    since: u64,
    /// A timestamp allocated after that, and its admission index in each partition.
    snapshot: Option<(Timestamp, GroupMap<Index>)>,
}

impl TransactionManager {
    /// Begins a read-only transaction. `after` is the timestamp of an earlier transaction of its client.
    pub(crate) async fn begin_reading(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        after: Option<Timestamp>,
    ) -> Result<Transaction, ClusterError> {
        let handle = &self.router.handle;
        let (since, is_second) = {
            let mut state = self.shared_state();
            let since = handle.shared.append_epoch.load(Acquire);
            let is_second = std::mem::replace(&mut state.since, since) == since;
            state.snapshot.take_if(|(timestamp, _)| !is_second || after > Some(*timestamp));
            if let Some((timestamp, admitted)) = state.snapshot.clone() {
                let reader = self.at(activity, timestamp, None);
                return Ok(Transaction {
                    admitted,
                    access: Access::ReadOnly,
                    locality: Locality::SharedSnapshot,
                    ..reader
                });
            }
            (since, is_second)
        };
        let mut reader = Box::pin(self.begin_again(activity, None)).await?;
        reader.only_reads();
        // Sharing begins with the second reader since a write: a lone one would be admitted to all partitions in vain.
        if is_second && self.is_alone() && Box::pin(reader.admit_alone()).await {
            let mut state = self.shared_state();
            if state.since == since {
                state.snapshot = Some((reader.timestamp, reader.admitted.clone()));
            }
        }
        Ok(reader)
    }

    fn shared_state(&self) -> MutexGuard<'_, SnapshotState> {
        self.shared_snapshot.0.lock().expect("no holder of this lock panics")
    }
}

impl Transaction {
    /// Returns whether this node is the only voter of each partition, and has admitted the reader.
    async fn admit_alone(&mut self) -> bool {
        let groups: Vec<_> = self.manager.partitions().map(PartitionId::group).collect();
        let admissions = self.manager.router.handle.admit(groups.clone(), self.timestamp, None).await;
        for (group, admission) in groups.iter().zip(admissions.into_iter().flatten()) {
            if let Admission::Now(index) = admission {
                self.admitted.insert(*group, index);
            }
        }
        if self.admitted.len() == groups.len() {
            self.locality = Locality::SharedSnapshot;
        }
        self.is_shared_snapshot()
    }

    /// Whether a partition has to be read.
    pub(crate) fn may_find(&self, partition: PartitionId, question: &ReadOp) -> bool {
        !self.is_shared_snapshot()
            || !self.manager.router.reads.finds_nothing(partition, question, self.timestamp)
    }
}
