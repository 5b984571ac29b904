//! Drives `CREATE OR REPLACE DATABASE`. The directory has the rules and the order of the steps.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_base::level::FeatureLevel;
use kotoba_graph::history::FeedPosition;
use kotoba_isolation::{constraints::schema_history::SchemaHistory, errors::failure};
use kotoba_node::users::{Accounts, Change};
use kotoba_placement::{
    MetaState, Register,
    database::{CopySource, DatabaseCommand, DatabaseId, DatabaseRefusal, Directory, Replacement},
};
use kotoba_query::{
    Failure,
    databases::{Options, Wait},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;
use tokio::time::{sleep, timeout};

use super::{
    Databases,
    commands::{ARGUMENT, DEFAULT_WAIT, configured, unsupported},
};
use crate::{databases::Partitions, history::History, manager::TransactionManager};

/// How long a target may refuse writes while its guard is checked.
const FREEZE_MAX: Duration = Duration::from_secs(4);
/// How often that is tried, and for how long the target serves between two attempts.
const FREEZE_ATTEMPTS: u32 = 5;
const FREEZE_INTERVAL: Duration = Duration::from_secs(5);
/// A seal with this timestamp stops the writes, and serves every snapshot.
const ALL_SNAPSHOTS: Timestamp = Timestamp(u64::MAX - 1);

impl Databases {
    /// Creates the successor of an open database. It has the target's options, unless the command sets others.
    pub(crate) async fn stage(
        self: &Arc<Self>,
        target: DatabaseId,
        partitions: u32,
        origin: Option<(CopySource, u64)>,
        options: Options,
    ) -> Result<Result<DatabaseId, DatabaseRefusal>, Failure> {
        if self.default.router.handle.shared.level() < FeatureLevel::LINEAGE {
            return Err(unsupported(
                "Replacing a database needs feature level 11: upgrade all members, or drop it and create it again.",
            ));
        }
        let directory = self.directory();
        let guard = match origin {
            Some((CopySource::Branch { layout, below, .. }, _)) if !options.discards_later_writes => {
                directory.divergence(directory.owner(layout), target).map(|fork| fork.min(below))
            }
            _ => None,
        };
        // This early check only saves the copy. The authoritative one runs once writes have stopped.
        let source = origin.and_then(|(source, _)| self.get(source.layout()?));
        if let (Some(since), Some(manager), Some(source)) = (guard, self.get(target.home()), source)
            && let Some(why) = Partitions::of(&manager.serving().await)
                .later_writes(Timestamp(since), &source)
                .await
                .map_err(failure)?
        {
            return Err(not_replaced(directory.name(target), &why));
        }
        let id = AtomicU32::default();
        let staging = |meta: &MetaState, now: &Directory| {
            id.store(now.next_id().0, Relaxed);
            let options = configured(now.get(target).map(|it| it.options).unwrap_or_default(), options);
            DatabaseCommand::Stage { target, layout: self.place(meta, partitions, origin), options, guard }
        };
        Ok(self.change(&staging).await.map_err(failure)?.map(|()| DatabaseId(id.load(Relaxed))))
    }

    /// Waits until a successor has its name. Without a copy that always happens, so that no write goes to the target afterwards.
    pub(crate) async fn wait_for_replacement(
        self: &Arc<Self>,
        (successor, target): (DatabaseId, DatabaseId),
        name: &str,
        is_copy: bool,
        wait: Wait,
    ) -> Result<(), Failure> {
        let wait = match wait {
            Wait::No | Wait::Default if !is_copy => Wait::Seconds(DEFAULT_WAIT.as_secs()),
            Wait::No => return Ok(()),
            wait => wait,
        };
        let has_ended = |directory: &Directory| {
            directory.get(successor).is_none_or(|it| it.lineage.replacement.is_none())
        };
        self.wait_until("the replacement", wait, has_ended).await?;
        let directory = self.directory();
        if directory.get(successor).is_none() {
            let why = directory.get(target).and_then(|target| target.failure.as_deref());
            return Err(not_replaced(name, why.unwrap_or("another command has dropped or replaced it")));
        }
        self.wait_for_copy(successor, Wait::Default).await
    }

    /// Drops the target of a complete successor, or abandons the successor.
    pub(crate) async fn replace(
        self: &Arc<Self>,
        successor: DatabaseId,
        replacement: Replacement,
    ) -> Result<(), ClusterError> {
        let mut why =
            "checking it for later writes has failed repeatedly: try again when all nodes are up".to_owned();
        for _ in 0..FREEZE_ATTEMPTS {
            let outcome = self.attempt_replacement(successor, replacement).await;
            if self.directory().get(successor).is_none_or(|it| it.lineage.replacement != Some(replacement)) {
                return outcome.map(drop);
            }
            // This resumes a frozen target.
            Box::pin(self.finish_or_resume(replacement.target)).await?;
            match outcome {
                Ok(Some(refusal)) => {
                    why = refusal;
                    break;
                }
                Ok(None) => return Ok(()),
                Err(error) => {
                    tracing::warn!("the replacement by database {successor} is postponed: {}", error.what());
                }
            }
            sleep(FREEZE_INTERVAL).await;
        }
        self.propose(DatabaseCommand::Abandon(successor, why)).await.map(drop)
    }

    async fn finish_or_resume(self: &Arc<Self>, id: DatabaseId) -> Result<(), ClusterError> {
        if let Some(epoch) = self.directory().get(id).map(|database| database.epoch) {
            self.propose(DatabaseCommand::Resume(id, epoch)).await?;
        }
        self.finish(id, false).await
    }

    /// Returns why the guard refuses it, if it does. The target may be left frozen.
    async fn attempt_replacement(
        self: &Arc<Self>,
        successor: DatabaseId,
        Replacement { target, guard, .. }: Replacement,
    ) -> Result<Option<String>, ClusterError> {
        let Some((layout, mut epoch)) = self.directory().get(target).map(|it| (it.layout, it.epoch)) else {
            return Ok(None);
        };
        if let Some(since) = guard {
            if !self.propose(DatabaseCommand::Freeze(successor, epoch)).await? {
                return Err(ClusterError::Unavailable("the database is starting or switching".into()));
            }
            epoch = epoch.next(true);
            let checking = async {
                let (manager, copy) = (self.for_peer(layout)?, self.for_peer(successor.home())?);
                Partitions::of(&manager).seal(epoch, ALL_SNAPSHOTS).await?;
                if mutant!(ReplacementSkipsWriteCheck) {
                    Ok(None)
                } else {
                    Partitions::of(&manager).later_writes(Timestamp(since), &copy).await
                }
            };
            let late =
                |_| ClusterError::Unavailable("checking the database for later writes took too long".into());
            if let Some(refusal) = timeout(FREEZE_MAX, checking).await.map_err(late)?? {
                return Ok(Some(refusal));
            }
        }
        let kept_until = self.kept_until();
        self.propose(DatabaseCommand::Supersede { successor, epoch, kept_until }).await.map(|_| None)
    }

    /// Gives the roles in a dropped database to its successor, if it has one. The dropped one keeps them for an `UNDROP`.
    pub(crate) async fn inherit_roles(&self, target: DatabaseId) -> Result<(), ClusterError> {
        let registers = &self.default.registers;
        while self.directory().successor(target).is_some() {
            // Read in this order, so that a role revoked after the successor took the name is not granted again.
            let read = registers.latest_registers().await?;
            self.catch_up().await?;
            let Some((successor, _)) = self.directory().successor(target).filter(|(_, it)| it.is_committed)
            else {
                break;
            };
            let before = Accounts::decode(read.get(Register::Users))?;
            let after = before.iter().try_fold(before.clone(), |accounts, (name, account)| {
                let roles = account.grants.iter().filter(|(id, _)| *id == target);
                let grants = roles.map(|(_, role)| (successor, *role)).collect();
                accounts.with(&Change::Scoped { is_granted: true, grants, names: vec![name.to_owned()] })
            })?;
            let set = |stored: &[u8]| Ok((stored == read.get(Register::Users)).then(|| after.encode()));
            if after == before || registers.change_register(Register::Users, set).await? {
                break;
            }
        }
        Ok(())
    }

    /// Waits while a name passes from a dropped database to its successor, so that clients never find it missing.
    pub(crate) async fn await_successor(&self, name: &str) -> Result<(), ClusterError> {
        let is_passing = |directory: &Directory| {
            directory
                .named(name)
                .and_then(|id| directory.successor(id))
                .is_some_and(|(_, it)| it.is_committed)
        };
        let mut changes = self.default.router.handle.shared.directory.subscribe();
        let passed =
            timeout(self.default.router.deadline, changes.wait_for(|directory| !is_passing(directory)));
        let what = || format!("database {name:.100} is being replaced");
        passed.await.map(drop).map_err(|_| ClusterError::new(ErrorCode::Unavailable, what()))
    }
}

impl Partitions<'_> {
    /// Why a branch that was taken at a timestamp may lack something of this database. An erasure that has reached it does not count.
    async fn later_writes(
        self,
        since: Timestamp,
        branch: &Arc<TransactionManager>,
    ) -> Result<Option<String>, ClusterError> {
        let refusal = |why: &str| {
            Ok(Some(format!("{why}; next: add OPTIONS {{discardLaterWrites: true}} to replace it anyway")))
        };
        let now = self.manager.timestamps.allocate_timestamp(self.manager.router.deadline()).await?;
        if since == Timestamp::ZERO || since < self.manager.retention()?.horizon() {
            return refusal("its history does not show whether it was written after the branch was taken");
        }
        if SchemaHistory::decode(self.manager.database().registers().get(Register::SchemaHistory))?
            .has_change_from(since)
        {
            return refusal("its indexes or constraints have changed after the branch was taken");
        }
        let mut feed = History::of(self.manager)
            .open_feed(&self.manager.internal_activity(), FeedPosition::at(since), now)
            .await;
        loop {
            let events = feed.next_versions().await?;
            let erased = events.iter().filter(|event| event.change.is_truncated && event.entity.deleted);
            let erased = Vec::from_iter(erased.map(|event| event.entity.identity));
            if erased.len() < events.len()
                || !erased.is_empty() && History::of(branch).holds_any(&erased).await?
            {
                return refusal(&format!(
                    "it has writes that the branch lacks, which CALL db.changes({since}) lists"
                ));
            }
            if events.is_empty() {
                return Ok(None);
            }
        }
    }
}

fn not_replaced(name: &str, why: &str) -> Failure {
    Failure { code: ARGUMENT, message: format!("The database '{name:.100}' is not replaced, because {why}.") }
}
