//! Readers on a cluster of one node share a snapshot until something is written.
//!
//! Nothing can be committed without the logs of a node that is the only voter everywhere. While they do not grow, the state at a
//! number that was drawn after they last did is the latest one. So the next reader needs no number, admission or news.

use std::sync::{Arc, Mutex, MutexGuard, atomic::Ordering::Acquire};

use super::{Transaction, Transactions, activity::Activity};
use crate::{
    error::ClusterError,
    graph::look::Question,
    node::handle::Admission,
    placement::PartitionId,
    raft::{GroupMap, Index},
    txn::Timestamp,
};

#[derive(Debug, Default)]
pub(super) struct Standing(Mutex<Still>);

#[derive(Debug, Default)]
struct Still {
    /// What [`Shared::stirred`](crate::node::handle::Shared::stirred) was when the last reader came.
    since: u64,
    /// A number that was drawn after that, and where it was let in.
    snapshot: Option<(Timestamp, GroupMap<Index>)>,
}

impl Transactions {
    /// Begins a transaction that only reads. `after` is the number of one that its client has had.
    pub(super) async fn begin_reading(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        after: Option<Timestamp>,
    ) -> Result<Transaction, ClusterError> {
        let handle = &self.coordinator.handle;
        let (since, is_second) = {
            let mut still = self.still();
            let since = handle.shared.stirred.load(Acquire);
            let is_second = std::mem::replace(&mut still.since, since) == since;
            still.snapshot.take_if(|(number, _)| !is_second || after > Some(*number));
            if let Some((number, admitted)) = still.snapshot.clone() {
                let reader = self.at(activity, number, None);
                return Ok(Transaction {
                    admitted,
                    is_read_only: true,
                    is_informed: Some(true),
                    is_alone: true,
                    ..reader
                });
            }
            (since, is_second)
        };
        let mut reader = Box::pin(self.begin_again(activity, None)).await?;
        reader.only_reads();
        // A reader between two writes would enter all partitions for nobody else.
        if is_second && self.is_alone() && Box::pin(reader.enter_alone()).await {
            let mut still = self.still();
            if still.since == since {
                still.snapshot = Some((reader.number, reader.admitted.clone()));
            }
        }
        Ok(reader)
    }

    fn still(&self) -> MutexGuard<'_, Still> {
        self.standing.0.lock().expect("no holder of this lock panics")
    }
}

impl Transaction {
    /// Returns whether this node is the only voter of each partition, has let the reader in, and has told it the news.
    async fn enter_alone(&mut self) -> bool {
        let groups: Vec<_> = self.shell.partitions().map(PartitionId::group).collect();
        let admissions = self.shell.coordinator.handle.admit(groups.clone(), self.number, None).await;
        for (group, admission) in groups.iter().zip(admissions.into_iter().flatten()) {
            if let Admission::Now(index) = admission {
                self.admitted.insert(*group, index);
            }
        }
        self.is_alone = self.admitted.len() == groups.len();
        if self.is_alone {
            self.inform().await;
        }
        self.recalls()
    }

    /// Whether a partition has to be asked.
    pub(super) fn may_find(&self, partition: PartitionId, question: &Question) -> bool {
        !self.is_alone || !self.shell.coordinator.reads.finds_nothing(partition, question)
    }
}
