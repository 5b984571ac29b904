//! Changes the [directory](Directory) by compare-and-set, and carries out the steps of its jobs.

use std::sync::{Arc, atomic::Ordering};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::GroupId;
use kotoba_graph::{history::Retention, seal::Seal};
use kotoba_placement::{
    LevelCommand, MetaState, Register,
    database::{
        ControlState, CopySource, DatabaseCommand, DatabaseId, DatabaseRefusal, Directory, DirectoryChange,
        JobStep, NewLayout, Now, SealEpoch,
    },
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::clock;
use kotoba_txn::Timestamp;
use tokio::time::timeout;

use super::Databases;
use crate::{databases::Partitions, manager::random_bytes};

impl Databases {
    /// Learns of every change of the directory that was acknowledged before the call.
    pub async fn catch_up(&self) -> Result<(), ClusterError> {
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
    pub(crate) async fn change(
        &self,
        command: &(dyn Fn(&MetaState, &Directory) -> DatabaseCommand + Sync),
    ) -> Result<Result<(), DatabaseRefusal>, ClusterError> {
        let _guard = self.changing.lock().await;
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

    /// Returns false after a refusal, which means that another node has taken the step or made it obsolete.
    pub(crate) async fn propose(&self, command: DatabaseCommand) -> Result<bool, ClusterError> {
        Ok(self.change(&|_, _| command.clone()).await?.is_ok())
    }

    /// Places a new layout on the nodes that are fit.
    pub(crate) fn place(
        &self,
        meta: &MetaState,
        partitions: u32,
        source: Option<(CopySource, u64)>,
    ) -> NewLayout {
        let (router, shared) = (&self.default.router, &self.default.router.handle.shared);
        let is_fit = |peer| {
            (peer == shared.peer || router.peers.is_connected(peer)) && shared.health.borrow().is_fit(peer)
        };
        NewLayout { voters: shared.plan(meta, &shared.absent()).place_database(partitions, is_fit), source }
    }

    /// Runs a database's job as far as it can go now. Only the meta group's leader runs that of a copy or a replacement.
    pub(crate) async fn finish(
        self: &Arc<Self>,
        id: DatabaseId,
        takes_copies: bool,
    ) -> Result<(), ClusterError> {
        while let Some(step) = self.next_step(id) {
            match step {
                JobStep::Seal(layout, epoch) => {
                    let manager = self.for_peer(layout)?;
                    let inheritance =
                        self.directory().get(id).and_then(|database| database.inheritance.clone());
                    if epoch.is_sealed() {
                        Partitions::of(&manager).seal(epoch, Timestamp::ZERO).await?;
                        Box::pin(self.inherit_roles(id)).await?;
                    } else {
                        if epoch == SealEpoch::default() {
                            Box::pin(Partitions::of(&manager).take_default_retention()).await?;
                        }
                        Partitions::of(&manager).unseal(epoch, inheritance).await?;
                    }
                    self.propose(DatabaseCommand::Finish(id, epoch)).await?;
                }
                JobStep::Copy(_)
                | JobStep::Restart(_)
                | JobStep::Replace(_)
                | JobStep::Await(_)
                | JobStep::Propose(DatabaseCommand::Resume(..))
                    if !takes_copies || !self.default.router.routing.leads(GroupId::META) =>
                {
                    break;
                }
                JobStep::Copy(job) => Box::pin(self.copy(job)).await?,
                JobStep::Restart(job) => Box::pin(self.restart(&job)).await?,
                JobStep::Replace(replacement) => Box::pin(self.replace(id, replacement)).await?,
                // A copy has a job of its own, and two coordinators would undo each other's pauses for ever.
                JobStep::Await(other) if self.directory().get(other).is_some_and(|it| it.copy.is_some()) => {
                    break;
                }
                JobStep::Await(other) => Box::pin(self.finish(other, true)).await?,
                JobStep::Schedule(epoch) => {
                    let period =
                        self.default.settings().keep_dropped().as_micros().try_into().unwrap_or(u64::MAX);
                    let expires = self.refresh_uptime().await?.saturating_add(period);
                    self.propose(DatabaseCommand::Expire(id, epoch, expires)).await?;
                }
                // The database's archiver reports the error, and the meta group's leader tries again.
                JobStep::Propose(DatabaseCommand::Purge(..)) if self.archive_dropped(id).await.is_err() => {
                    break;
                }
                JobStep::Propose(command) => _ = self.propose(command).await?,
            }
        }
        Ok(())
    }

    pub(crate) fn next_step(&self, id: DatabaseId) -> Option<JobStep> {
        self.directory().next_step(id, self.now())
    }

    pub(crate) fn now(&self) -> Now {
        let has_lineage = self.default.router.handle.shared.level() >= FeatureLevel::LINEAGE;
        Now {
            unix: clock::time_of_day().as_secs(),
            uptime: has_lineage.then(|| self.default.database().known().0),
        }
    }

    /// Brings [`Now::uptime`] up to date, and has the meta group record it.
    pub(crate) async fn refresh_uptime(&self) -> Result<u64, ClusterError> {
        let now = self.default.timestamps.allocate_timestamp(self.default.router.deadline()).await?;
        self.default.database().learn_timestamp(now);
        Ok(now.0)
    }
}

impl Partitions<'_> {
    pub(crate) async fn seal(self, epoch: SealEpoch, timestamp: Timestamp) -> Result<(), ClusterError> {
        self.propose_everywhere(Seal { epoch, timestamp }.entry()).await
    }

    /// Gives a new database the cluster's `default_retention`, unless it has a policy already.
    async fn take_default_retention(self) -> Result<(), ClusterError> {
        let Some(period) = self.manager.settings().default_retention() else { return Ok(()) };
        let mut retention = Retention::default();
        retention.period = Some(period.as_micros().try_into().unwrap_or(u64::MAX));
        let set = |stored: &[u8]| Ok(stored.is_empty().then(|| retention.encode()));
        self.manager.home().registers.change_register(Register::Retention, set).await.map(drop)
    }

    /// Opens the partitions above every timestamp that was issued for their sources.
    async fn unseal(
        self,
        epoch: SealEpoch,
        inheritance: Option<Box<ControlState>>,
    ) -> Result<(), ClusterError> {
        if let Some(state) = inheritance {
            let outcome = || async {
                (self.manager.read_control().await
                    && self.manager.database().reserved.load(Ordering::Acquire) > 0)
                    .then_some(true)
            };
            self.manager.registers.propose_until(&LevelCommand::Inherit(state), outcome).await?;
        }
        self.seal(epoch, self.manager.timestamps.allocate_timestamp(self.manager.router.deadline()).await?)
            .await
    }
}
