//! Carries the requests of a [read](kotoba_isolation::reader::read), and resolves the locks that it names.

use std::time::Duration;

use kotoba_consensus::raft::Index;
use kotoba_graph::mvcc::{ReadOp, ReadResponse};
use kotoba_isolation::{
    Supervisor,
    reader::{AdmittedRead, Answer, PartitionRead, ReadOptions, Replicas, Transport},
    recovery,
};
use kotoba_placement::PartitionId;
use kotoba_rpc::{error::ClusterError, wire::errors};
use kotoba_txn::{Attempt, Holder, LeaderWindow, Record, Timestamp};
use tokio::time::{Instant, sleep};

use super::transport::ResponseMemory;
use crate::{backoff, manager::TransactionManager, read::transport::ReadService};

pub(crate) struct NodeTransport<'a> {
    manager: &'a TransactionManager,
    memory: ResponseMemory,
    began: Instant,
    reads_dropped: bool,
}

impl<'a> NodeTransport<'a> {
    pub(crate) fn new(manager: &'a TransactionManager, supervisor: &dyn Supervisor) -> Self {
        Self {
            manager,
            memory: ResponseMemory::new(supervisor),
            began: Instant::now(),
            reads_dropped: supervisor.reads_dropped(),
        }
    }
}

impl Transport for NodeTransport<'_> {
    fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    fn timeout(&self) -> Duration {
        self.manager.router.deadline
    }

    fn window(&self) -> Option<LeaderWindow> {
        self.manager.window.get()
    }

    fn has_expired(&self, holder: Attempt, waited: Duration) -> bool {
        waited > self.manager.intents.lock_timeout(holder)
    }

    async fn serve(&self, reads: Vec<AdmittedRead>, options: ReadOptions, failures: u32) -> Vec<Answer> {
        let options = ReadOptions { reads_dropped: self.reads_dropped, ..options };
        self.manager.reads.read_all(reads, options, &self.memory, failures).await
    }

    async fn record(&self, holder: Holder) -> Result<Option<Record>, ClusterError> {
        let record = self.manager.intents.record(holder, self.manager.router.deadline()).await?;
        tracing::debug!(?holder, ?record, "a read met an intent");
        Ok(record)
    }

    async fn finish(
        &self,
        partition: PartitionId,
        holder: Attempt,
        decision: Option<Timestamp>,
    ) -> Result<(), ClusterError> {
        self.manager.intents.finish(partition, holder, decision).await
    }

    async fn abort(&self, partition: PartitionId, holder: Holder) -> Result<(), ClusterError> {
        recovery::abort(&*self.manager.intents, partition, holder).await
    }

    async fn pause(&self) {
        sleep(backoff::polling(self.elapsed())).await;
    }
}

impl ReadService {
    /// Reads one partition linearizably, for data that no intent hides.
    pub(crate) async fn read_latest(
        &self,
        partition: PartitionId,
        op: ReadOp,
        until: Instant,
    ) -> Result<ReadResponse, ClusterError> {
        let read = AdmittedRead {
            ask: PartitionRead::new(partition, op),
            admitted: Index::ZERO,
            ignored: Vec::new(),
        };
        let options = ReadOptions {
            timestamp: Timestamp::ZERO,
            wants_blocks: true,
            window: None,
            replicas: Replicas::Leader,
            reads_dropped: false,
        };
        let memory = self.response_memory(usize::MAX);
        let began = Instant::now();
        for attempt in 0.. {
            match self.read_all(vec![read.clone()], options, &memory, attempt).await.pop() {
                Some(Ok((_, response))) => return Ok(response),
                Some(Err(error))
                    if !errors::is_transient(&error)
                        || error.code() == kotoba_rpc::error::ErrorCode::Conflict
                        || Instant::now() >= until =>
                {
                    return Err(error);
                }
                Some(Err(_)) | None => sleep(backoff::polling(began.elapsed())).await,
            }
        }
        unreachable!("the attempts do not end")
    }
}
