//! Changes the [directory](Directory) by compare-and-set, and carries out the steps of its jobs.

use std::sync::Arc;

use futures_util::future::try_join_all;
use kotoba_consensus::{
    placement::{
        LevelCommand, MetaState,
        database::{
            DatabaseCommand, DatabaseId, DatabaseRefusal, Directory, DirectoryChange, JobStep, SealEpoch,
        },
    },
    raft::GroupId,
};
use kotoba_graph::seal;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::clock;
use kotoba_txn::WriteScope;
use tokio::time::timeout;

use super::Databases;
use crate::{TransactionManager, random_bytes};

impl Databases {
    /// Learns of every change of the directory that was acknowledged before the call.
    pub(super) async fn catch_up(&self) -> Result<(), ClusterError> {
        let router = &self.default.router;
        let reading = async {
            let index = router.barriers.confirm(GroupId::META, router.deadline).await.ok()?;
            router.handle.wait_applied(GroupId::META, index).await.ok()
        };
        let what = "the list of databases is not known: this node does not reach the meta group's leader";
        let applied = timeout(router.deadline, reading).await.ok().flatten();
        applied.map(drop).ok_or_else(|| ClusterError::new(ErrorCode::Unavailable, what))
    }

    /// Makes a change. `command` is called again after a concurrent one.
    pub(super) async fn change(
        &self,
        command: &(dyn Fn(&MetaState, &Directory) -> DatabaseCommand + Sync),
    ) -> Result<Result<(), DatabaseRefusal>, ClusterError> {
        let _turn = self.changing.lock().await;
        // Each lost round was won by another change, so there is progress.
        loop {
            self.catch_up().await?;
            let (meta, directory) = self.default.router.handle.shared.meta_and_directory();
            let command = command(&meta, &directory);
            if let Err(refusal) = directory.check(&meta, &command) {
                return Ok(Err(refusal));
            }
            let change = DirectoryChange {
                read: directory.version(),
                writer: u64::from_le_bytes(random_bytes()?),
                command,
            };
            let outcome =
                || async { self.catch_up().await.ok().and_then(|()| self.directory().has(&change)) };
            if self.default.registers.propose_until(&LevelCommand::Directory(change.clone()), outcome).await?
            {
                return Ok(Ok(()));
            }
        }
    }

    /// Runs a database's job to its end.
    pub(super) async fn finish(self: &Arc<Self>, id: DatabaseId) -> Result<(), ClusterError> {
        while let Some((step, manager)) = self.next_step(id).zip(self.get(id)) {
            let command = match step {
                JobStep::Seal(epoch) => {
                    manager.seal(epoch).await.map(|()| DatabaseCommand::Finish(id, epoch))?
                }
                JobStep::Propose(command) => command,
            };
            // After a refusal another node has taken the step.
            _ = self.change(&|_, _| command.clone()).await?;
        }
        Ok(())
    }

    pub(super) fn next_step(&self, id: DatabaseId) -> Option<JobStep> {
        self.directory().next_step(id, clock::time_of_day().as_secs())
    }
}

impl TransactionManager {
    /// Has every partition commit a seal epoch. A database that opens must also have an oracle.
    async fn seal(&self, epoch: SealEpoch) -> Result<(), ClusterError> {
        let until = self.router.deadline();
        let propose =
            |partition| self.proposer.propose(partition, seal::entry(epoch), WriteScope::All, until);
        try_join_all(self.router.partitions().map(propose)).await?;
        if epoch.is_sealed() { Ok(()) } else { self.timestamps.allocate_timestamp(until).await.map(drop) }
    }
}
