//! The reads and log entries of [copies](kotoba_graph::copy), in one layout.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use kotoba_consensus::raft::ReadMode;
use kotoba_graph::copy::{CopyEntry, PageReply, PageRequest};
use kotoba_node::handle::{ReadUntil, of_request};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Outcome, WriteScope};
use tokio::time::{Instant, sleep, timeout};

use crate::{backoff, manager::TransactionManager, read::remote::RemoteRequest};

/// The partitions of one layout, as copies, seals and quotas use them.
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

    /// Fills a target. A copy must not take the room that the other databases need.
    pub(crate) async fn load_entries(
        self,
        entries: &[(PartitionId, Vec<Bytes>)],
    ) -> Result<(), ClusterError> {
        let (meta, capacities) =
            (self.manager.router.handle.meta(), self.manager.router.handle.shared.disks.capacities());
        let mut places = meta.map.partitions().flat_map(|group| group.places());
        if let Some(place) = places.find(|place| capacities.fits(place.peer, 1, Some(0)) == Some(false)) {
            let what = format!("the disk of node {} has no room for a copy", meta.members[&place.peer].node);
            return Err(ClusterError::new(ErrorCode::DiskFull, what));
        }
        let loading = entries.iter().map(|(partition, entries)| async move {
            for entry in entries {
                if self
                    .manager
                    .proposer
                    .propose(*partition, entry.clone(), WriteScope::All, self.manager.router.deadline())
                    .await?
                    != Outcome::Done
                {
                    let what = format!(
                        "new partition {} has refused its data: that is damaged, or has too many clients",
                        partition.0
                    );
                    return Err(ClusterError::new(ErrorCode::MalformedValue, what));
                }
            }
            Ok(())
        });
        try_join_all(Vec::from_iter(loading)).await.map(drop)
    }

    /// Has every partition commit an idempotent entry.
    pub(crate) async fn propose_everywhere(self, entry: Bytes) -> Result<(), ClusterError> {
        let until = self.manager.router.deadline();
        let propose =
            |partition| self.manager.proposer.propose(partition, entry.clone(), WriteScope::All, until);
        try_join_all(self.manager.router.partitions().map(propose)).await.map(drop)
    }

    /// The highest committed index of any partition.
    pub(crate) async fn last_index(self) -> Result<u64, ClusterError> {
        Ok(self.commit_indexes().await?.into_iter().fold(0, u64::max))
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

    /// Removes the pins of ended copies from a partition that has a replica here. Returns whether it had no pin.
    pub(crate) async fn release_pins(self, partition: PartitionId) -> Result<bool, ClusterError> {
        let Some(pin) = self.manager.router.reads.oldest_pin(partition)? else { return Ok(true) };
        let oldest = self.manager.router.handle.shared.directory().oldest_copy_from(self.manager.layout().id);
        if pin < oldest {
            self.manager
                .proposer
                .propose(
                    partition,
                    CopyEntry::Release(oldest).encode(),
                    WriteScope::All,
                    self.manager.router.deadline(),
                )
                .await?;
        }
        Ok(mutant!(GcIgnoresCopyPin))
    }
}
