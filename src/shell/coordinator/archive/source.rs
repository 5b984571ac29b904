//! What the archiver reads of a database, and how erasures reach it.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use futures_util::future::try_join_all;
use kotoba_archive::{ErasureLog, Metadata, Pending, PendingErasure, Source, Tick};
use kotoba_graph::{
    archive::Selection,
    copy::{Page, PageReply, PageRequest, Pass},
    mvcc::{HistoryQuery, ReadOp},
    transaction::Entry,
};
use kotoba_isolation::recovery;
use kotoba_placement::{
    PartitionId, Register,
    database::{DatabaseStatus, Directory, SealEpoch},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{clock, left};
use kotoba_txn::Timestamp;
use tokio::time::{Instant, timeout};

use crate::{archive::erasures::ErasureRecorder, databases::Partitions, manager::TransactionManager};

pub(super) struct LayoutSource(pub(super) Arc<TransactionManager>);

impl Source for LayoutSource {
    fn partitions(&self) -> u32 {
        self.0.layout().partitions
    }

    fn close(&self) -> Pending<'_, Tick> {
        Box::pin(async move {
            let (manager, until) = (&self.0, self.0.router.deadline());
            // An empty log, unlike none, has every node record its erasures.
            if !ErasureRecorder::of(manager).has_erasure_log() {
                self.forget(Vec::new()).await?;
            }
            let seal = self.seal(until).await?;
            let timestamp = manager.timestamps.allocate_commit_timestamp(until).await?;
            // The archiver's own request is no sign of writes.
            manager.timestamps.requests.fetch_sub(1, Relaxed);
            let unix_seconds = u32::try_from(clock::time_of_day().as_secs()).unwrap_or(u32::MAX);
            if let Some(epoch) = seal {
                let close = |partition| self.close_sealed(partition, epoch, timestamp);
                try_join_all(Vec::from_iter(manager.router.partitions().map(close))).await?;
            } else if !mutant!(ArchiverSkipsTimestampClose) {
                // This read waits for all locks.
                let mut reader = manager.reader_at(&manager.internal_activity(), timestamp);
                reader.core.fetch(reader.core.everywhere(ReadOp::History(HistoryQuery::Earliest))).await?;
            }
            Ok(Tick { timestamp, unix_seconds })
        })
    }

    fn page(&self, partition: PartitionId, selection: Selection, after: Vec<u8>) -> Pending<'_, Page> {
        Box::pin(async move {
            let request =
                PageRequest { copy: self.0.layout().id, pass: Pass::Archive(selection), after, sealed: None };
            match Partitions::of(&self.0).read_page(partition, &request).await? {
                PageReply::Page(page) => Ok(page),
                reply => {
                    Err(ClusterError::new(ErrorCode::Internal, format!("a page of the archive is {reply:?}")))
                }
            }
        })
    }

    fn metadata(&self) -> Pending<'_, Metadata> {
        Box::pin(async move {
            let (manager, database) = (&self.0, self.0.database());
            if timeout(manager.router.deadline, manager.read_control()).await.ok() != Some(true) {
                return Err(ClusterError::NoLeader);
            }
            let mut registers = Arc::unwrap_or_clone(database.registers());
            // A retired layout still has what was erased in its successor.
            if !ErasureLog::decode(registers.get(Register::Erasures))?.0.is_empty() {
                manager.databases()?.catch_up().await?;
                if manager.layout().is_replaced() {
                    return Err(ClusterError::Unavailable("the database was repartitioned".into()));
                }
            }
            if !database.id.is_default() {
                Arc::unwrap_or_clone(manager.users.accounts()?).save_for(database.id, &mut registers);
            }
            registers.set(Register::Settings, manager.settings().encode());
            let (meta, directory) = manager.router.handle.shared.meta_and_directory();
            let others =
                || directory.iter().filter(|(id, _)| database.id.is_default() && directory.is_open(*id));
            let open_ancestor = |id| {
                let mut ancestors = std::iter::successors(Some(id), |id| directory.get(*id)?.parent).skip(1);
                ancestors.find(|ancestor| directory.is_open(*ancestor))
            };
            Ok(Metadata {
                cluster_id: manager.cluster_id(),
                partitions: self.partitions(),
                replication_factor: meta.replication_factor,
                registers,
                anchors: Arc::unwrap_or_clone(database.anchors()),
                databases: others().map(|(id, other)| (id, other.name.clone(), other.options)).collect(),
                branches: others().filter_map(|(id, _)| Some((id, open_ancestor(id)?))).collect(),
            })
        })
    }

    fn forget(&self, erasures: Vec<PendingErasure>) -> Pending<'_, ()> {
        Box::pin(async move {
            let change = |bytes: &[u8]| {
                let mut log = ErasureLog::decode(bytes)?;
                log.0.retain(|erasure| !erasures.contains(erasure));
                Ok(Some(log.encode()))
            };
            self.0.registers.change_register(Register::Erasures, change).await.map(drop)
        })
    }
}

impl LayoutSource {
    /// The epoch of a dropped database, once all its partitions have committed that. No later timestamp is then written there.
    async fn seal(&self, until: Instant) -> Result<Option<SealEpoch>, ClusterError> {
        let (id, mut changes) = (self.0.database().id, self.0.router.handle.shared.directory.subscribe());
        let is_settled = |directory: &Arc<Directory>| {
            directory.get(id).is_none_or(|database| database.status != DatabaseStatus::Stopping)
        };
        let settled = timeout(left(until), changes.wait_for(is_settled)).await.ok().and_then(Result::ok);
        let directory = settled
            .ok_or_else(|| ClusterError::Unavailable("the dropped database is not sealed yet".into()))?;
        let dropped = directory.get(id).filter(|database| database.status == DatabaseStatus::Dropped);
        Ok(dropped.map(|database| database.epoch))
    }

    /// A sealed partition admits no reader. So this raises its clock, in case of an undrop, and ends the transactions with intents.
    async fn close_sealed(
        &self,
        partition: PartitionId,
        epoch: SealEpoch,
        timestamp: Timestamp,
    ) -> Result<(), ClusterError> {
        let manager = &self.0;
        manager
            .proposer
            .propose_once(partition, &Entry::Advance(timestamp), manager.router.deadline())
            .await?;
        let probe = PageRequest {
            copy: manager.layout().id,
            pass: Pass::Probe,
            after: Vec::new(),
            sealed: Some(epoch),
        };
        loop {
            match Partitions::of(manager).read_page(partition, &probe).await? {
                PageReply::Page(_) => return Ok(()),
                PageReply::Locked(holders) => {
                    let abort = |holder| recovery::abort(&*manager.intents, partition, holder);
                    try_join_all(Vec::from_iter(holders.into_iter().map(abort))).await?;
                }
                PageReply::Outdated => {
                    return Err(ClusterError::Unavailable("the database was undropped".into()));
                }
                PageReply::Unpinned | PageReply::Expired => {
                    let what = "a dropped database is archived only when all nodes are upgraded";
                    return Err(ClusterError::new(ErrorCode::Busy, what));
                }
            }
        }
    }
}
