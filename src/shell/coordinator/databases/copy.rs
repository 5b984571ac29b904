//! Drives the [`Copier`] of a branch or a repartitioning.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use futures_util::future::{join_all, try_join_all};
use kotoba_base::limits::OPERATION_BYTES_MAX;
use kotoba_consensus::raft::GroupId;
use kotoba_graph::{
    copy::{Copier, CopyEntry, Pass, Step},
    history::Retention,
};
use kotoba_isolation::recovery;
use kotoba_node::{backup::rewind_schema, probe};
use kotoba_placement::{
    MetaState, Register,
    database::{
        ControlState, CopyJob, CopySource, DatabaseCommand, DatabaseRefusal, DatabaseStatus, Directory,
        LayoutId, SealEpoch,
    },
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::clock;
use kotoba_txn::Timestamp;
use tokio::time::{Instant, sleep, timeout};

use super::Databases;
use crate::{
    databases::Partitions, manager::TransactionManager, read::remote::RemoteRequest, schema::inherited,
};

/// Each checkpoint flushes every node's store.
const CHECKPOINT_SECONDS: u64 = 5;
/// How long the nodes have to learn of a pause, and how long the switch may take after it.
const NOTICE_MAX: Duration = Duration::from_millis(500);
const SWITCH_MAX: Duration = Duration::from_secs(4);
/// The pause between attempts to switch.
const SWITCH_INTERVAL: Duration = Duration::from_secs(5);
const SWITCH_ATTEMPTS: u32 = 5;
const RETRY: Duration = Duration::from_millis(200);
/// How long a retired layout serves its transactions.
const RETIRED_SECONDS: u64 = 60;

struct Driver<'a> {
    databases: &'a Arc<Databases>,
    job: &'a CopyJob,
    source: Arc<TransactionManager>,
    target: Arc<TransactionManager>,
    copier: Copier,
    checkpointed: Instant,
    paused: Option<Instant>,
}

impl Databases {
    /// Returns when the copy has ended, or has to begin again from its checkpoint.
    pub(crate) async fn copy(self: &Arc<Self>, job: CopyJob) -> Result<(), ClusterError> {
        for _ in 0..SWITCH_ATTEMPTS {
            let Some(job) = self.directory().copy_to(job.target).cloned() else { return Ok(()) };
            if Box::pin(self.attempt_copy(job)).await?.is_break() {
                return Ok(());
            }
            sleep(SWITCH_INTERVAL).await;
        }
        self.cancel(
            job.target,
            "the switch has failed repeatedly: try again when all nodes are up and there are fewer writes",
        )
        .await
    }

    /// Returns `Continue` after a pause that did not lead to the switch.
    async fn attempt_copy(self: &Arc<Self>, job: CopyJob) -> Result<ControlFlow<()>, ClusterError> {
        let Some(source) = job.source.layout() else { return Ok(ControlFlow::Break(())) };
        let (source, target) = (self.for_peer(source)?, self.for_peer(job.target)?);
        let copier = Copier::new(job.clone(), source.layout().partitions, target.layout().partitions);
        let mut driver = Driver {
            databases: self,
            job: &job,
            source,
            target,
            copier,
            checkpointed: Instant::now(),
            paused: None,
        };
        let Err(error) = driver.run().await else { return Ok(ControlFlow::Break(())) };
        if matches!(error.code(), ErrorCode::DiskFull | ErrorCode::MalformedValue | ErrorCode::TooLarge) {
            return self.cancel(job.target, &error.what()).await.map(ControlFlow::Break);
        }
        let id = driver.target.database().id;
        if let Some(epoch) = self.directory().get(id).map(|database| database.epoch)
            && self.propose(DatabaseCommand::Resume(id, epoch)).await?
        {
            tracing::warn!("the switch of database {id} is postponed: {}", error.what());
            return Box::pin(self.finish(id, false)).await.map(ControlFlow::Continue);
        }
        Err(error)
    }

    /// Begins a copy again, from its source's current layout.
    pub(crate) async fn restart(self: &Arc<Self>, job: &CopyJob) -> Result<(), ClusterError> {
        let (directory, target) = (self.directory(), self.for_peer(job.target)?);
        let id = match job.source {
            CopySource::Own(_) => Some(target.database().id),
            _ => directory.get(target.database().id).and_then(|database| database.parent),
        };
        let Some(source) = id.and_then(|id| self.get(directory.get(id)?.layout)) else { return Ok(()) };
        let origin = match job.source {
            CopySource::Branch { below, is_past, .. } => {
                Partitions::of(&source).branch_source(is_past.then_some(Timestamp(below))).await?
            }
            own => (own, Partitions::of(&source).last_index().await?),
        };
        let restart = |meta: &MetaState, _: &Directory| {
            DatabaseCommand::Restart(job.target, self.place(meta, target.layout().partitions, Some(origin)))
        };
        match self.change(&restart).await? {
            Err(why @ DatabaseRefusal::TooMany) => self.cancel(job.target, &why.to_string()).await,
            _ => Ok(()),
        }
    }

    pub(crate) async fn cancel(&self, target: LayoutId, why: &str) -> Result<(), ClusterError> {
        if self.propose(DatabaseCommand::Cancel(target, why.to_owned())).await? {
            tracing::warn!("the copy into layout {} is cancelled: {why}", target.0);
        }
        Ok(())
    }

    /// Opens a new database that is completely loaded. It takes over neither users, settings nor holds.
    pub(crate) async fn open_copy(
        self: &Arc<Self>,
        target: LayoutId,
        mut state: ControlState,
    ) -> Result<(), ClusterError> {
        let mut retention = Retention::decode(state.registers.get(Register::Retention)).ok_or_else(|| {
            ClusterError::new(ErrorCode::MalformedValue, "the source's retention policy is damaged")
        })?;
        retention.holds().clone().keys().for_each(|name| _ = retention.release(name));
        retention.erasing.clear();
        state.registers.remove_transient();
        for (register, value) in [
            (Register::Users, Vec::new()),
            (Register::Settings, Vec::new()),
            (Register::Retention, retention.encode()),
        ] {
            state.registers.set(register, value);
        }
        state.reserved = if mutant!(BranchOracleStartsTooLow) { 1 } else { state.reserved.max(1) };
        if state.encode().len() > OPERATION_BYTES_MAX - 1024 {
            return Err(ClusterError::new(
                ErrorCode::TooLarge,
                "the schema and its history are too large for a copy",
            ));
        }
        let manager = self.for_peer(target)?;
        let constraints = inherited::constraints_of(&state.registers, manager.layout().partitions)?;
        let loaded = Partitions::of(&manager).load_entries(&constraints.encode()).await;
        // The partitions refuse a load once another coordinator has opened them.
        if loaded.is_err() && self.catch_up().await.map(|()| self.directory().copy_to(target).is_some())? {
            return loaded;
        }
        let inheritance = Some(Box::new(state));
        self.propose(DatabaseCommand::Switch {
            target,
            epoch: SealEpoch::LOADING,
            kept_until: 0,
            inheritance,
        })
        .await
        .map(drop)
    }
}

impl Partitions<'_> {
    /// The source of a branch at a past snapshot, or at the present one.
    pub(crate) async fn branch_source(
        self,
        past: Option<Timestamp>,
    ) -> Result<(CopySource, u64), ClusterError> {
        let now = self.manager.timestamps.allocate_timestamp(self.manager.router.deadline()).await?;
        let source = CopySource::Branch {
            layout: self.manager.layout().id,
            below: past.unwrap_or(now).0,
            is_past: past.is_some(),
        };
        Ok((source, self.last_index().await?))
    }
}

impl Driver<'_> {
    async fn run(&mut self) -> Result<(), ClusterError> {
        let mut step = self.copier.next_step();
        while self.is_wanted() {
            // A pause must be short, but the switch itself is never abandoned half-way.
            let paused =
                self.paused.filter(|_| !matches!(step, Step::Switch(_) | Step::Restart | Step::Cancel(_)));
            let done = match paused.map(|since| SWITCH_MAX.saturating_sub(since.elapsed())) {
                Some(left) => timeout(left, self.execute(&step))
                    .await
                    .map_err(|_| ClusterError::Unavailable("the switch took too long".into()))?,
                None => self.execute(&step).await,
            };
            match done? {
                ControlFlow::Continue(()) => step = self.copier.next_step(),
                ControlFlow::Break(()) => break,
            }
        }
        Ok(())
    }

    fn is_wanted(&self) -> bool {
        self.source.database().touch();
        self.databases.directory().copy_to(self.job.target).is_some()
            && !self.source.layout().is_replaced()
            && (self.paused.is_some() || self.databases.default.router.routing.leads(GroupId::META))
    }

    async fn execute(&mut self, step: &Step) -> Result<ControlFlow<()>, ClusterError> {
        let (databases, source, copy) = (self.databases, &self.source, self.job.target);
        match step {
            Step::Pin => {
                let now = source.timestamps.allocate_timestamp(source.router.deadline()).await?;
                Partitions::of(source).propose_everywhere(CopyEntry::Pin(copy, now).encode()).await?;
            }
            Step::Read(requests) => {
                let reading = requests.iter().map(|(partition, request)| {
                    Partitions::of(if request.pass == Pass::Loaded { &self.target } else { source })
                        .read_page(*partition, request)
                });
                let replies = try_join_all(Vec::from_iter(reading)).await?;
                self.copier.on_pages(replies);
            }
            Step::Write(entries) => Partitions::of(&self.target).load_entries(entries).await?,
            Step::Checkpoint(checkpoint)
                if self.checkpointed.elapsed().as_secs() >= bound!(CHECKPOINT_SECONDS, 0) =>
            {
                databases.propose(DatabaseCommand::Checkpoint(copy, checkpoint.clone())).await?;
                self.checkpointed = Instant::now();
            }
            Step::Checkpoint(_) => {}
            Step::Wait => sleep(RETRY).await,
            Step::Resolve(locks) => {
                let aborting = locks
                    .iter()
                    .map(|&(partition, holder)| recovery::abort(&*source.intents, partition, holder));
                try_join_all(Vec::from_iter(aborting)).await?;
            }
            Step::Seal => return probe::Step::Pause.run(GroupId::META, self.seal()).await,
            Step::Switch(epoch) => {
                return probe::Step::Switch
                    .run(GroupId::META, self.switch(*epoch))
                    .await
                    .map(ControlFlow::Break);
            }
            Step::Restart => return databases.restart(self.job).await.map(ControlFlow::Break),
            Step::Cancel(why) => return databases.cancel(copy, why).await.map(ControlFlow::Break),
            Step::Yield => return databases.catch_up().await.map(ControlFlow::Break),
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn seal(&mut self) -> Result<ControlFlow<()>, ClusterError> {
        let (databases, source) = (self.databases, &self.source);
        let directory = databases.directory();
        let Some(online) =
            directory.get(source.database().id).filter(|database| database.status == DatabaseStatus::Online)
        else {
            return Ok(ControlFlow::Break(()));
        };
        // Even targets without data must have leaders before clients wait for them.
        Partitions::of(&self.target).last_index().await?;
        if !databases.propose(DatabaseCommand::Pause(self.job.target, online.epoch)).await? {
            return Ok(ControlFlow::Break(()));
        }
        // A node that knows of the pause begins no transaction that the seal would refuse.
        let notify = |peer| {
            timeout(
                NOTICE_MAX,
                databases.default.reads.send_remote::<bool>(peer, &RemoteRequest::Directory, NOTICE_MAX),
            )
        };
        self.paused = Some(Instant::now());
        join_all(Vec::from_iter(source.router.peers.connected().into_iter().map(notify))).await;
        let (epoch, now) =
            (online.epoch.next(true), source.timestamps.allocate_timestamp(source.router.deadline()).await?);
        Partitions::of(source).seal(epoch, now.including()).await?;
        self.copier.on_sealed(epoch);
        Ok(ControlFlow::Continue(()))
    }

    async fn switch(&self, epoch: SealEpoch) -> Result<(), ClusterError> {
        let (databases, source, target) = (self.databases, &self.source, self.job.target);
        let CopySource::Branch { below, .. } = self.job.source else {
            let kept_until = clock::time_of_day().as_secs() + bound!(RETIRED_SECONDS, 5);
            return databases
                .propose(DatabaseCommand::Switch { target, epoch, kept_until, inheritance: None })
                .await
                .map(drop);
        };
        let mut state =
            source.read_control().await.then(|| source.database().control()).ok_or(ClusterError::NoLeader)?;
        rewind_schema(&mut state.registers, Timestamp(below))?;
        databases.open_copy(target, state).await?;
        // If this fails, collection releases them.
        Partitions::of(source)
            .propose_everywhere(
                CopyEntry::Release(databases.directory().oldest_copy_from(source.layout().id)).encode(),
            )
            .await
    }
}
