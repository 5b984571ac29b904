//! One layout of a database, as [jobs](kotoba_jobs) use it.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kotoba_graph::{
    RequestId,
    copy::{PageReply, PageRequest},
    history::{HistoryEntry, Purge},
    mvcc::Identity,
    transaction::Entry,
};
use kotoba_isolation::{Transaction, recovery};
use kotoba_jobs::{Layout, Pending, RegisterEdit};
use kotoba_node::handle::layout::Stage;
use kotoba_placement::{
    LevelCommand, PartitionId, Register, Registers,
    database::{ControlState, DatabaseId, LayoutId},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Holder, Outcome, Timestamp, WriteScope};

use super::Partitions;
use crate::{manager::TransactionManager, supervision::activity::Activity};

struct LayoutHandle {
    manager: Arc<TransactionManager>,
    /// What its readers are charged to and cancelled with.
    activity: Arc<Activity>,
}

impl TransactionManager {
    /// The layout for the cluster's own work.
    pub(crate) fn handle(self: &Arc<Self>) -> Arc<dyn Layout> {
        self.handle_for(&self.internal_activity())
    }

    pub(crate) fn handle_for(self: &Arc<Self>, activity: &Arc<Activity>) -> Arc<dyn Layout> {
        Arc::new(LayoutHandle { manager: Arc::clone(self), activity: Arc::clone(activity) })
    }
}

impl Layout for LayoutHandle {
    fn id(&self) -> LayoutId {
        self.manager.layout().id
    }

    fn database(&self) -> DatabaseId {
        self.manager.database().id
    }

    fn partition_count(&self) -> u32 {
        self.manager.layout().partitions
    }

    fn touch(&self) {
        self.manager.database().touch();
    }

    fn is_replaced(&self) -> bool {
        self.manager.layout().is_replaced()
    }

    fn retired(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.manager.layout().until(|stage| stage == Stage::Retired))
    }

    fn serving(&self) -> BoxFuture<'_, Arc<dyn Layout>> {
        Box::pin(async { self.manager.serving().await.handle_for(&self.activity) })
    }

    fn timestamp(&self) -> Pending<'_, Timestamp> {
        Box::pin(self.manager.timestamps.allocate_timestamp(self.manager.router.deadline()))
    }

    fn unique_timestamp(&self) -> Pending<'_, Timestamp> {
        Box::pin(self.manager.timestamps.allocate_commit_timestamp(self.manager.router.deadline()))
    }

    fn background_timestamp(&self) -> Pending<'_, Timestamp> {
        let discount = |_: &Timestamp| _ = self.manager.timestamps.requests.fetch_sub(1, Ordering::Relaxed);
        Box::pin(async move { self.unique_timestamp().await.inspect(discount) })
    }

    fn known_timestamp(&self) -> Timestamp {
        self.manager.router.known()
    }

    fn registers(&self) -> Arc<Registers> {
        self.manager.database().registers()
    }

    fn control(&self) -> Pending<'_, ControlState> {
        Box::pin(async {
            self.manager
                .read_control()
                .await
                .then(|| self.manager.database().control())
                .ok_or(ClusterError::NoLeader)
        })
    }

    fn change_register<'a>(&'a self, register: Register, edit: RegisterEdit<'a>) -> Pending<'a, bool> {
        // This layout may be deleted meanwhile.
        Box::pin(async move { self.manager.home().registers.change_register(register, edit).await })
    }

    fn inherit(&self, state: Box<ControlState>) -> Pending<'_, ()> {
        let manager = &self.manager;
        let outcome = move || async move {
            (manager.read_control().await && manager.database().reserved.load(Ordering::Acquire) > 0)
                .then_some(true)
        };
        Box::pin(async move {
            manager.registers.propose_until(&LevelCommand::Inherit(state), outcome).await.map(drop)
        })
    }

    fn propose(&self, partition: PartitionId, entry: Bytes) -> Pending<'_, Outcome> {
        Box::pin(self.manager.proposer.propose(
            partition,
            entry,
            WriteScope::All,
            self.manager.router.deadline(),
        ))
    }

    fn propose_history<'a>(
        &'a self,
        partition: PartitionId,
        entry: &'a HistoryEntry,
    ) -> Pending<'a, Outcome> {
        Box::pin(async move {
            let (proposer, until) = (&self.manager.proposer, self.manager.proposer.large_step_deadline());
            let turn = proposer.turn(until).await?;
            let session = turn.session();
            let entry = entry.encode(
                &session.client_id,
                RequestId(session.request_id),
                RequestId(session.acked_below),
            );
            proposer.propose(partition, entry, WriteScope::All, until).await
        })
    }

    fn advance(&self, partition: PartitionId, timestamp: Timestamp) -> Pending<'_, ()> {
        let (proposer, until) = (&self.manager.proposer, self.manager.router.deadline());
        Box::pin(async move {
            proposer.propose_once(partition, &Entry::Advance(timestamp), until).await.map(drop)
        })
    }

    fn abort(&self, partition: PartitionId, holder: Holder) -> Pending<'_, ()> {
        Box::pin(recovery::abort(&*self.manager.intents, partition, holder))
    }

    fn last_index(&self) -> Pending<'_, u64> {
        Box::pin(async {
            Ok(Partitions::of(&self.manager).commit_indexes().await?.into_iter().fold(0, u64::max))
        })
    }

    fn read_page<'a>(&'a self, partition: PartitionId, request: &'a PageRequest) -> Pending<'a, PageReply> {
        Box::pin(Partitions::of(&self.manager).read_page(partition, request))
    }

    fn is_founded(&self, partition: PartitionId) -> BoxFuture<'_, bool> {
        Box::pin(Partitions::of(&self.manager).is_founded(partition))
    }

    fn reader(&self, timestamp: Timestamp) -> Box<Transaction> {
        self.manager.reader_at(&self.activity, timestamp).core
    }

    fn begin_erasing(&self) {
        self.activity.is_erasing.store(true, Ordering::Relaxed);
        self.touch();
    }

    fn drop_named_graphs(&self) -> Pending<'_, ()> {
        Box::pin(async { self.manager.drop_named_graphs_with_data().await.map(drop) })
    }

    fn check_room(&self) -> Result<(), ClusterError> {
        let handle = &self.manager.router.handle;
        let (meta, capacities) = (handle.meta(), handle.shared.disks.capacities());
        let mut places = meta.map.partitions().flat_map(|group| group.places());
        places.find(|place| capacities.fits(place.peer, 1, Some(0)) == Some(false)).map_or(Ok(()), |place| {
            let what = format!("the disk of node {} has no room for a copy", meta.members[&place.peer].node);
            Err(ClusterError::new(ErrorCode::DiskFull, what))
        })
    }

    fn leads(&self, partition: PartitionId) -> bool {
        self.manager.router.routing.leads(partition.group())
    }

    fn throttle(&self, partition: PartitionId, bytes: Option<u64>) -> BoxFuture<'_, ()> {
        Box::pin(Partitions::of(&self.manager).throttle(partition, bytes))
    }

    fn applied_index(&self, partition: PartitionId) -> Option<u64> {
        self.manager.router.routing.applied(partition.group()).map(|index| index.0)
    }

    fn stored_bytes(&self, partition: PartitionId) -> u64 {
        self.manager.router.reads.stored_bytes(partition)
    }

    fn oldest_pin(&self, partition: PartitionId) -> Result<Option<LayoutId>, ClusterError> {
        self.manager.router.reads.oldest_pin(partition)
    }

    fn oldest_snapshot(&self, partition: PartitionId) -> Result<Timestamp, ClusterError> {
        self.manager.router.reads.oldest_snapshot(partition)
    }

    fn is_collectable(&self, partition: PartitionId, horizon: Timestamp) -> Pending<'_, bool> {
        let reads = Arc::clone(&self.manager.router.reads);
        Box::pin(
            async move { self.manager.step(true, move || reads.is_collectable(partition, horizon)).await? },
        )
    }

    fn find_purge(
        &self,
        partition: PartitionId,
        range: Range<Timestamp>,
        after: Option<Identity>,
    ) -> Pending<'_, Purge> {
        let reads = Arc::clone(&self.manager.router.reads);
        Box::pin(
            async move { self.manager.step(true, move || reads.find_purge(partition, range, after)).await? },
        )
    }
}
