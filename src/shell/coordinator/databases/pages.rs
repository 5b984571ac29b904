//! The reads of [copies](kotoba_graph::copy), in one layout.

use std::{sync::Arc, time::Duration};

use futures_util::future::{join_all, try_join_all};
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::ReadMode;
use kotoba_graph::copy::{PageReply, PageRequest, Pass};
use kotoba_node::handle::{Command, ReadUntil, of_request};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use tokio::time::{Instant, sleep, timeout};

use super::node::is_fit;
use crate::{backoff, manager::TransactionManager, read::remote::RemoteRequest};

const THROTTLE_TIMEOUT: Duration = Duration::from_millis(500);

/// The partitions of one layout, as copies and quotas read them.
#[derive(Clone, Copy)]
pub(crate) struct Partitions<'a> {
    pub(crate) manager: &'a Arc<TransactionManager>,
}

impl<'a> Partitions<'a> {
    pub(crate) fn of(manager: &'a Arc<TransactionManager>) -> Self {
        Self { manager }
    }

    /// Reads a page at the nearest replica that answers.
    pub(crate) async fn read_page(
        self,
        partition: PartitionId,
        request: &PageRequest,
    ) -> Result<PageReply, ClusterError> {
        let (began, mut attempt, mut cause) = (Instant::now(), 0, "none answers".to_owned());
        while began.elapsed() < self.manager.router.deadline {
            let reply = match self.manager.router.nearest_replica(partition, attempt) {
                Some(peer) if peer == self.manager.router.peer() => {
                    Some(self.read_own_page(partition, request.clone()).await.map_err(|error| error.what()))
                }
                Some(peer) => {
                    self.manager
                        .reads
                        .send_remote(
                            peer,
                            &RemoteRequest::Page(partition, request.clone()),
                            self.manager.router.deadline / 2,
                        )
                        .await
                }
                None => None,
            };
            match reply {
                Some(Ok(reply)) => return Ok(reply),
                Some(Err(what)) => cause = what,
                None => {}
            }
            attempt += 1;
            sleep(backoff::polling(began.elapsed())).await;
        }
        Err(ClusterError::Unavailable(format!(
            "no replica of partition {} can be read: {cause}",
            partition.0
        )))
    }

    pub(crate) async fn read_own_page(
        self,
        partition: PartitionId,
        request: PageRequest,
    ) -> Result<PageReply, ClusterError> {
        let (group, reads) = (
            self.manager.router.checked_partition(partition.0)?.group(),
            Arc::clone(&self.manager.router.reads),
        );
        let barrier = timeout(
            self.manager.router.deadline / 2,
            self.manager.router.handle.read(group, ReadMode::Index, ReadUntil::Applied),
        );
        barrier.await.map_err(|_| ClusterError::NoLeader)?.map_err(|error| of_request(error, partition))?;
        self.manager.step(true, move || reads.copy_page(partition, &request)).await?
    }

    /// See [`Layout::is_founded`](kotoba_jobs::Layout::is_founded).
    pub(crate) async fn is_founded(self, partition: PartitionId) -> bool {
        let (router, copy) = (&self.manager.router, self.manager.layout().id);
        let serves = |peer| async move {
            let request = PageRequest { copy, pass: Pass::Loaded, after: Vec::new(), sealed: None };
            if peer == router.peer() {
                return self.read_own_page(partition, request).await.is_ok();
            }
            let request = RemoteRequest::Page(partition, request);
            let asking = self.manager.reads.send_remote::<Result<PageReply, String>>(
                peer,
                &request,
                router.deadline / 2,
            );
            !is_fit(router, peer) || matches!(asking.await, Some(Ok(_)))
        };
        let meta = router.routing.meta();
        let voters = meta.map.partition(partition).into_iter().flat_map(|group| group.data_voters());
        let asking = join_all(Vec::from_iter(voters.map(|place| serves(place.peer))));
        !asking.await.contains(&false)
    }

    /// See [`Layout::throttle`](kotoba_jobs::Layout::throttle).
    pub(crate) async fn throttle(self, partition: PartitionId, bytes: Option<u64>) {
        let router = &self.manager.router;
        match router.leader_of(partition, 0) {
            Some(leader) if leader == router.peer() => _ = self.throttle_here(partition, bytes).await,
            Some(leader) if router.routing.level() >= FeatureLevel::AUTOMATIC_PARTITIONS => {
                let request = RemoteRequest::Throttle(partition, bytes);
                self.manager.reads.send_remote::<()>(leader, &request, THROTTLE_TIMEOUT).await;
            }
            _ => {}
        }
    }

    pub(crate) async fn throttle_here(
        self,
        partition: PartitionId,
        bytes: Option<u64>,
    ) -> Result<(), ClusterError> {
        let group = self.manager.router.checked_partition(partition.0)?.group();
        let sent = self.manager.router.handle.send(Command::Throttle { group, bytes }).await;
        sent.map_err(|error| of_request(error, partition))
    }

    pub(crate) async fn commit_indexes(self) -> Result<Vec<u64>, ClusterError> {
        let confirm = |partition: PartitionId| {
            self.manager.router.barriers.confirm(partition.group(), self.manager.router.deadline)
        };
        Ok(try_join_all(self.manager.router.partitions().map(confirm))
            .await?
            .into_iter()
            .map(|index| index.0)
            .collect())
    }
}
