//! Reads one layout of a database for the archiver.

use std::sync::Arc;

use futures_util::future::try_join_all;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    archive::Selection,
    copy::{Page, PageReply, PageRequest, Pass},
    mvcc::{HistoryQuery, ReadOp},
};
use kotoba_jobs::{
    Jobs, Layout, Node,
    erasure::{ErasureLog, PendingErasure},
};
use kotoba_placement::{
    PartitionId, Register, Registers,
    database::{DatabaseStatus, Directory, SealEpoch},
};
use kotoba_txn::Timestamp;

use crate::{Metadata, Pending, Source, Tick};

/// Adds the users, the settings and the other databases to a database's registers.
type Describe = Box<dyn Fn(Registers) -> Result<Metadata, ClusterError> + Send + Sync>;

pub struct LayoutSource {
    pub node: Arc<dyn Node>,
    pub layout: Arc<dyn Layout>,
    pub describe: Describe,
}

impl Source for LayoutSource {
    fn partitions(&self) -> u32 {
        self.layout.partition_count()
    }

    fn close(&self) -> Pending<'_, Tick> {
        Box::pin(async move {
            // An empty log, unlike none, has every node record its erasures.
            if !self.layout.has_erasure_log() {
                self.forget(Vec::new()).await?;
            }
            let (seal, timestamp) = (self.seal().await?, self.layout.background_timestamp().await?);
            let unix_seconds = u32::try_from(self.node.now().unix).unwrap_or(u32::MAX);
            if let Some(epoch) = seal {
                let close = |partition| self.close_sealed(partition, epoch, timestamp);
                try_join_all(Vec::from_iter(self.layout.partitions().map(close))).await?;
            } else if !mutant!(ArchiverSkipsTimestampClose) {
                // This read waits for all locks.
                let mut reader = self.layout.reader(timestamp);
                reader.fetch(reader.everywhere(ReadOp::History(HistoryQuery::Earliest))).await?;
            }
            Ok(Tick { timestamp, unix_seconds })
        })
    }

    fn page(&self, partition: PartitionId, selection: Selection, after: Vec<u8>) -> Pending<'_, Page> {
        Box::pin(async move {
            let request =
                PageRequest { copy: self.layout.id(), pass: Pass::Archive(selection), after, sealed: None };
            match self.layout.read_page(partition, &request).await? {
                PageReply::Page(page) => Ok(page),
                reply => {
                    Err(ClusterError::new(ErrorCode::Internal, format!("a page of the archive is {reply:?}")))
                }
            }
        })
    }

    fn metadata(&self) -> Pending<'_, Metadata> {
        Box::pin(async move {
            let reading =
                Jobs::on(&*self.node).timeout(self.node.settings().request_timeout, self.layout.control());
            let registers = reading.await.ok_or(ClusterError::NoLeader)??.registers;
            // A retired layout still has what was erased in its successor.
            if !ErasureLog::decode(registers.get(Register::Erasures))?.0.is_empty() {
                self.node.catch_up().await?;
                if self.layout.is_replaced() {
                    return Err(ClusterError::Unavailable("the database was repartitioned".into()));
                }
            }
            (self.describe)(registers)
        })
    }

    fn forget(&self, erasures: Vec<PendingErasure>) -> Pending<'_, ()> {
        Box::pin(async move {
            let mut change = |bytes: &[u8]| {
                let mut log = ErasureLog::decode(bytes)?;
                log.0.retain(|erasure| !erasures.contains(erasure));
                Ok(Some(log.encode()))
            };
            self.layout.change_register(Register::Erasures, &mut change).await.map(drop)
        })
    }
}

impl LayoutSource {
    /// The epoch of a dropped database, once all its partitions have committed that. No later timestamp is then written there.
    async fn seal(&self) -> Result<Option<SealEpoch>, ClusterError> {
        let id = self.layout.database();
        let is_settled = |directory: &Directory| {
            directory.get(id).is_none_or(|database| database.status != DatabaseStatus::Stopping)
        };
        if !Jobs::on(&*self.node).wait_until(self.node.settings().request_timeout, &is_settled).await {
            return Err(ClusterError::Unavailable("the dropped database is not sealed yet".into()));
        }
        let directory = self.node.directory();
        Ok(directory
            .get(id)
            .filter(|database| database.status == DatabaseStatus::Dropped)
            .map(|database| database.epoch))
    }

    /// A sealed partition admits no reader. So this raises its clock, in case of an undrop, and ends the transactions with intents.
    async fn close_sealed(
        &self,
        partition: PartitionId,
        epoch: SealEpoch,
        timestamp: Timestamp,
    ) -> Result<(), ClusterError> {
        let layout = &self.layout;
        layout.advance(partition, timestamp).await?;
        let probe =
            PageRequest { copy: layout.id(), pass: Pass::Probe, after: Vec::new(), sealed: Some(epoch) };
        loop {
            match layout.read_page(partition, &probe).await? {
                PageReply::Page(_) => return Ok(()),
                PageReply::Locked(holders) => {
                    try_join_all(Vec::from_iter(
                        holders.into_iter().map(|holder| layout.abort(partition, holder)),
                    ))
                    .await?;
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
