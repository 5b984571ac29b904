//! Drives the [`Copier`] of a branch or a repartitioning.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use kotoba_base::limits::OPERATION_BYTES_MAX;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{
    copy::{Copier, CopyEntry, Entries, Pass, Record, Step},
    history::Retention,
};
use kotoba_isolation::constraints::{catalogue::Catalogue, schema_history::rewind_schema};
use kotoba_placement::{
    MetaState, PartitionId, Register,
    database::{
        ControlState, CopyJob, CopySource, DatabaseCommand, DatabaseRefusal, DatabaseStatus, Directory,
        LayoutId, NewLayout, SealEpoch,
    },
};
use kotoba_txn::{Outcome, Timestamp};

use crate::{CopyPhase, Jobs, Layout};

/// Each checkpoint flushes every node's store.
const CHECKPOINT_SECONDS: u64 = 5;
/// How long the nodes have to learn of a pause, and how long the switch may take after it.
const NOTICE_MAX: Duration = Duration::from_millis(500);
const SWITCH_MAX: Duration = Duration::from_secs(4);
/// The pause between attempts to switch.
const SWITCH_INTERVAL: Duration = Duration::from_secs(5);
const SWITCH_ATTEMPTS: u32 = 5;
const RETRY: Duration = Duration::from_millis(200);
/// How long the founders of a clone may take, and how often they are asked.
const FOUNDING_MAX: Duration = Duration::from_secs(20);
const FOUNDING_POLL: Duration = Duration::from_millis(50);
/// How long a retired layout serves its transactions.
const RETIRED_SECONDS: u64 = 60;

/// The source of a copy, and the highest log index in it.
pub type Origin = (CopySource, u64);

struct Driver<'a> {
    jobs: Jobs<'a>,
    job: &'a CopyJob,
    source: Arc<dyn Layout>,
    target: Arc<dyn Layout>,
    copier: Copier,
    checkpointed: Duration,
    paused: Option<Duration>,
    is_throttling: bool,
}

impl Jobs<'_> {
    /// Places a new layout, as a clone if it can be one.
    pub(crate) fn place(self, meta: &MetaState, partitions: u32, origin: Option<Origin>) -> NewLayout {
        let layout = self.node.place(meta, partitions, origin);
        if self.node.settings().clones {
            layout.prefer_clone(meta, |peer| self.node.is_fit(peer))
        } else {
            layout
        }
    }

    /// Begins to copy a database's current layout into one with so many partitions.
    pub async fn repartition(
        self,
        current: &dyn Layout,
        partitions: u32,
    ) -> Result<Result<(), DatabaseRefusal>, ClusterError> {
        let origin = (CopySource::Own(current.id()), current.last_index().await?);
        let repartition = |meta: &MetaState, _: &Directory| {
            DatabaseCommand::Repartition(current.database(), self.node.place(meta, partitions, Some(origin)))
        };
        self.node.change(&repartition).await
    }

    /// Returns when the copy has ended, or has to begin again from its checkpoint.
    pub(crate) async fn copy(self, target: LayoutId) -> Result<(), ClusterError> {
        for _ in 0..SWITCH_ATTEMPTS {
            let Some(job) = self.node.directory().copy_to(target).cloned() else { return Ok(()) };
            if Box::pin(self.attempt_copy(job)).await?.is_break() {
                return Ok(());
            }
            self.node.sleep(SWITCH_INTERVAL).await;
        }
        let why =
            "the switch has failed repeatedly: try again when all nodes are up and there are fewer writes";
        self.cancel(target, why).await
    }

    /// Returns `Continue` after a pause that did not lead to the switch.
    async fn attempt_copy(self, job: CopyJob) -> Result<ControlFlow<()>, ClusterError> {
        let Some(source) = job.source.layout() else { return Ok(ControlFlow::Break(())) };
        let (source, target) = (self.layout(source)?, self.layout(job.target)?);
        let copier = Copier::new(job.clone(), source.partition_count(), target.partition_count());
        let (id, checkpointed) = (target.database(), self.node.elapsed());
        let mut driver = Driver {
            jobs: self,
            job: &job,
            source,
            target,
            copier,
            checkpointed,
            paused: None,
            is_throttling: false,
        };
        let Err(error) = driver.run().await else { return Ok(ControlFlow::Break(())) };
        if matches!(error.code(), ErrorCode::DiskFull | ErrorCode::MalformedValue | ErrorCode::TooLarge) {
            return self.cancel(job.target, &error.what()).await.map(ControlFlow::Break);
        }
        if self.end_pause(id).await? {
            tracing::warn!("the switch of database {id} is postponed: {}", error.what());
            return self.finish(id).await.map(ControlFlow::Continue);
        }
        Err(error)
    }

    /// Begins a copy again, from its source's current layout.
    pub(crate) async fn restart(self, job: &CopyJob) -> Result<(), ClusterError> {
        self.restart_as(job, true).await
    }

    async fn restart_as(self, job: &CopyJob, may_clone: bool) -> Result<(), ClusterError> {
        let (directory, target) = (self.node.directory(), self.layout(job.target)?);
        let is_automatic = directory.get(target.database()).is_some_and(|database| database.is_automatic);
        let id = match job.source {
            // Frequent erasures would restart it for ever, and its pins would keep all history meanwhile.
            CopySource::Own(_) if is_automatic => {
                return self.cancel(job.target, "an erasure has interrupted it").await;
            }
            CopySource::Own(_) => Some(target.database()),
            _ => directory.get(target.database()).and_then(|database| database.parent),
        };
        let Some(source) = id.and_then(|id| self.node.layout(directory.get(id)?.layout)) else {
            return Ok(());
        };
        let origin = match job.source {
            CopySource::Branch { below, is_past, .. } => {
                source.branch_origin(is_past.then_some(Timestamp(below))).await?
            }
            CopySource::Clone { .. } => source.branch_origin(None).await?,
            own => (own, source.last_index().await?),
        };
        let restart = |meta: &MetaState, _: &Directory| {
            let layout = match may_clone {
                true => self.place(meta, target.partition_count(), Some(origin)),
                false => self.node.place(meta, target.partition_count(), Some(origin)),
            };
            DatabaseCommand::Restart(job.target, layout)
        };
        match self.node.change(&restart).await? {
            Err(why @ DatabaseRefusal::TooMany) => self.cancel(job.target, &why.to_string()).await,
            _ => Ok(()),
        }
    }

    async fn cancel(self, target: LayoutId, why: &str) -> Result<(), ClusterError> {
        if self.propose(DatabaseCommand::Cancel(target, why.to_owned())).await? {
            tracing::warn!("the copy into layout {} is cancelled: {why}", target.0);
        }
        Ok(())
    }

    /// Opens a new database that is completely loaded. It takes over neither users, settings nor holds.
    pub async fn open_copy(self, target: LayoutId, mut state: ControlState) -> Result<(), ClusterError> {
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
            let what = "the schema and its history are too large for a copy";
            return Err(ClusterError::new(ErrorCode::TooLarge, what));
        }
        // The partitions must check the first write against the inherited constraints.
        let layout = self.layout(target)?;
        let mut entries = Entries::new(1, layout.partition_count());
        if let Some(constraints) = Catalogue::decode(state.registers.get(Register::Catalogue))?.unpublished()
        {
            entries.add(PartitionId(0), Record::constraints(constraints));
        }
        let loaded = layout.load(&entries.encode()).await;
        // The partitions refuse a load once another coordinator has opened them.
        if loaded.is_err()
            && self.node.catch_up().await.map(|()| self.node.directory().copy_to(target).is_some())?
        {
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

impl dyn Layout {
    /// The origin of a branch at a past snapshot, or at the present one.
    pub async fn branch_origin(&self, past: Option<Timestamp>) -> Result<Origin, ClusterError> {
        let now = self.timestamp().await?;
        let source =
            CopySource::Branch { layout: self.id(), below: past.unwrap_or(now).0, is_past: past.is_some() };
        Ok((source, self.last_index().await?))
    }

    /// Fills the target of a copy, which must not take the room that the other databases need.
    pub async fn load(&self, entries: &[(PartitionId, Vec<Bytes>)]) -> Result<(), ClusterError> {
        self.check_room()?;
        let loading = entries.iter().map(|(partition, entries)| async move {
            for entry in entries {
                if self.propose(*partition, entry.clone()).await? != Outcome::Done {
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
}

impl Driver<'_> {
    async fn run(&mut self) -> Result<(), ClusterError> {
        let jobs = self.jobs;
        while self.is_wanted() {
            let step = self.copier.next_step();
            // A pause must be short, but the switch itself is never abandoned half-way.
            let paused =
                self.paused.filter(|_| !matches!(step, Step::Switch(_) | Step::Restart | Step::Cancel(_)));
            let goes_on = match paused.map(|since| SWITCH_MAX.saturating_sub(jobs.since(since))) {
                Some(left) => jobs
                    .timeout(left, self.execute(step))
                    .await
                    .ok_or_else(|| ClusterError::Unavailable("the switch took too long".into()))?,
                None => self.execute(step).await,
            };
            if !goes_on? {
                break;
            }
        }
        Ok(())
    }

    fn is_wanted(&self) -> bool {
        self.source.touch();
        self.jobs.node.directory().copy_to(self.job.target).is_some()
            && !self.source.is_replaced()
            && (self.paused.is_some() || self.jobs.node.leads())
    }

    /// Returns whether another step follows.
    async fn execute(&mut self, step: Step) -> Result<bool, ClusterError> {
        let (jobs, node, source, copy) = (self.jobs, self.jobs.node, &self.source, self.job.target);
        match step {
            Step::Pin => {
                let timestamp = source.timestamp().await?;
                source.propose_everywhere(CopyEntry::Pin(copy, timestamp).encode()).await?;
                self.copier.on_pinned(timestamp);
            }
            Step::Throttle(bytes) => self.throttle(Some(bytes)).await,
            Step::Read(requests) => {
                let reading = requests.iter().map(|(partition, request)| {
                    if request.pass == Pass::Loaded { &self.target } else { source }
                        .read_page(*partition, request)
                });
                let replies = try_join_all(Vec::from_iter(reading)).await?;
                self.copier.on_pages(replies);
            }
            Step::AwaitFounders => return Box::pin(self.await_founders()).await,
            Step::Write(entries) => self.target.load(&entries).await?,
            Step::Checkpoint(checkpoint)
                if jobs.since(self.checkpointed).as_secs() >= bound!(CHECKPOINT_SECONDS, 0) =>
            {
                jobs.propose(DatabaseCommand::Checkpoint(copy, checkpoint)).await?;
                self.checkpointed = node.elapsed();
            }
            Step::Checkpoint(_) => {}
            Step::Wait => node.sleep(RETRY).await,
            Step::Resolve(locks) => {
                let aborting = locks.into_iter().map(|(partition, holder)| source.abort(partition, holder));
                try_join_all(Vec::from_iter(aborting)).await?;
            }
            Step::Seal => return node.probe(CopyPhase::Pause, Box::pin(self.seal())).await,
            Step::Switch(epoch) => {
                let switching = async { self.switch(epoch).await.map(|()| false) };
                return node.probe(CopyPhase::Switch, Box::pin(switching)).await;
            }
            Step::Restart => return jobs.restart(self.job).await.map(|()| false),
            Step::Cancel(why) => return jobs.cancel(copy, why).await.map(|()| false),
            Step::Yield => return node.catch_up().await.map(|()| false),
        }
        Ok(true)
    }

    /// Returns whether every target of a clone has a leader. It first waits for all healthy founders rather than for a majority, because
    /// one that starts after the switch needs a snapshot.
    async fn await_founders(&self) -> Result<bool, ClusterError> {
        let (jobs, target, began) = (self.jobs, &self.target, self.jobs.node.elapsed());
        let ask =
            || join_all(Vec::from_iter(target.partitions().map(|partition| target.is_founded(partition))));
        while jobs.since(began) < FOUNDING_MAX && ask().await.contains(&false) {
            if !self.is_wanted() {
                return Ok(false);
            }
            jobs.node.sleep(FOUNDING_POLL).await;
        }
        if target.last_index().await.is_ok() || mutant!(UnfoundedCloneIsOpened) {
            return Ok(true);
        }
        tracing::warn!(
            "too few nodes have cloned the source of database {}, so it is copied",
            target.database()
        );
        jobs.restart_as(self.job, false).await.map(|()| false)
    }

    /// Gives the writers of each source a budget, or releases them.
    async fn throttle(&mut self, bytes: Option<u64>) {
        if std::mem::replace(&mut self.is_throttling, bytes.is_some()) || bytes.is_some() {
            join_all(Vec::from_iter(
                self.source.partitions().map(|partition| self.source.throttle(partition, bytes)),
            ))
            .await;
        }
    }

    /// Returns whether this coordinator has paused the database.
    async fn seal(&mut self) -> Result<bool, ClusterError> {
        let (node, source) = (self.jobs.node, Arc::clone(&self.source));
        let directory = node.directory();
        let Some(online) = directory.get(source.database()).filter(|it| it.status == DatabaseStatus::Online)
        else {
            return Ok(false);
        };
        // Even targets without data must have leaders before clients wait for them.
        self.target.last_index().await?;
        if !self.jobs.propose(DatabaseCommand::Pause(self.job.target, online.epoch)).await? {
            return Ok(false);
        }
        self.paused = Some(node.elapsed());
        // A node that knows of the pause begins no transaction that the seal would refuse.
        node.announce(NOTICE_MAX).await;
        self.throttle(None).await;
        let epoch = online.epoch.next(true);
        source.seal(epoch, source.timestamp().await?.including()).await?;
        self.copier.on_sealed(epoch);
        Ok(true)
    }

    async fn switch(&self, epoch: SealEpoch) -> Result<(), ClusterError> {
        let (jobs, source, target) = (self.jobs, &self.source, self.job.target);
        let Some(below) = self.job.source.branch_point() else {
            let kept_until = jobs.node.now().unix + bound!(RETIRED_SECONDS, 5);
            return jobs
                .propose(DatabaseCommand::Switch { target, epoch, kept_until, inheritance: None })
                .await
                .map(drop);
        };
        let mut state = source.control().await?;
        rewind_schema(&mut state.registers, Timestamp(below))?;
        jobs.open_copy(target, state).await?;
        // If this fails, collection releases the pins.
        let oldest = jobs.node.directory().oldest_copy_from(source.id());
        source.propose_everywhere(CopyEntry::Release(oldest).encode()).await
    }
}
