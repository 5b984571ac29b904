//! Readers on a one-node cluster share a snapshot until something is written.
//!
//! Nothing can commit without the logs of a node that is the only voter everywhere. While they do not grow, the snapshot at a
//! timestamp allocated after the last append is the latest. So the next reader needs neither a timestamp nor an admission.

use std::sync::{Arc, Mutex, MutexGuard, atomic::Ordering::Acquire};

use kotoba_consensus::{
    placement::PartitionId,
    raft::{GroupMap, Index},
};
use kotoba_isolation::{Locality, ReadSnapshot};
use kotoba_node::handle::Admission;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;

use crate::{Transaction, TransactionManager, supervision::activity::Activity};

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
                return Ok(self.reader(
                    activity,
                    ReadSnapshot::admitted(timestamp, admitted, Locality::SharedSnapshot),
                ));
            }
            (since, is_second)
        };
        let mut reader = Box::pin(self.begin_again(activity, None)).await?;
        reader.core.only_reads();
        let timestamp = reader.core.timestamp();
        // Sharing begins with the second reader since a write: a lone one would be admitted to all partitions in vain.
        if is_second
            && self.router.is_alone()
            && let Some(admitted) = Box::pin(self.admit_alone(timestamp)).await
        {
            let mut state = self.shared_state();
            if state.since == since {
                state.snapshot = Some((timestamp, admitted.clone()));
            }
            reader =
                self.reader(activity, ReadSnapshot::admitted(timestamp, admitted, Locality::SharedSnapshot));
        }
        Ok(reader)
    }

    /// Admits a reader to all partitions, if this node is the only voter of each.
    async fn admit_alone(&self, timestamp: Timestamp) -> Option<GroupMap<Index>> {
        let (groups, mut admitted) =
            (Vec::from_iter(self.router.partitions().map(PartitionId::group)), GroupMap::default());
        let admissions = self.router.handle.admit(groups.clone(), timestamp, None).await;
        for (group, admission) in groups.iter().zip(admissions.into_iter().flatten()) {
            if let Admission::Now(index) = admission {
                admitted.insert(*group, index);
            }
        }
        (admitted.len() == groups.len()).then_some(admitted)
    }

    fn shared_state(&self) -> MutexGuard<'_, SnapshotState> {
        self.shared_snapshot.0.lock().expect("no holder of this lock panics")
    }
}
