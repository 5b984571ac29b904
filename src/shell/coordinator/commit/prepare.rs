//! Chooses how to commit a transaction.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kotoba_graph::{guard::CommitHeader, transaction::Write};
use kotoba_isolation::commit::{CommitError, PreparedWrites};
use kotoba_placement::PartitionId;
use kotoba_query::Monitor as _;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use super::{proposal::Committer, two_phase::TwoPhaseCommit};
use crate::{effects::DeferredChange, transaction::Transaction};

/// A one-phase commit takes its partition's clock as its timestamp. That clock may lag this much, so the commit time is right to 100 ms.
const TIMESTAMP_AGE_MAX: Duration = Duration::from_millis(80);

impl Transaction {
    /// Commits all writes, or none.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] after a conflict with another transaction: nothing has changed, and a retry is safe. See
    /// [`ClusterError`] for others.
    pub(crate) async fn commit(mut self) -> Result<(), CommitError> {
        if self.commands().is_some() {
            return Box::pin(self.commit_commands()).await;
        }
        let activity = Arc::clone(&self.activity);
        let prepared = activity.within(pin!(self.prepare())).await?;
        let deferred = self.take_deferred();
        if prepared.is_none() && deferred.is_empty() {
            activity.contention.release();
            return Ok(());
        }
        // Register before the commit becomes unabortable, so that a drain either aborts it or waits for it.
        let _work = self.manager.drain.guard();
        activity.begin_commit()?;
        let writes = prepared.iter().flat_map(|prepared| prepared.writes.values()).map(Vec::len).sum();
        let manager = Arc::clone(&self.manager);
        let committed = self.commit_prepared(prepared, &deferred).await;
        if committed.as_ref().is_err_and(|error| error.code() == ErrorCode::Conflict) {
            activity.reopen();
        }
        committed?;
        manager.projection.await_catch_up(writes).await;
        Ok(())
    }

    /// Commits one batch of a statement, which can still be aborted.
    pub(crate) async fn commit_as_batch(mut self) -> Result<(), CommitError> {
        if self.commands().is_some() {
            return Box::pin(self.commit_commands()).await;
        }
        let (prepared, deferred) = (self.prepare().await?, self.take_deferred());
        Ok(self.commit_prepared(prepared, &deferred).await?)
    }

    async fn commit_prepared(
        self,
        prepared: Option<PreparedWrites>,
        deferred: &[DeferredChange],
    ) -> Result<(), ClusterError> {
        let (manager, has_writes) = (Arc::clone(&self.manager), prepared.is_some());
        if let Some(prepared) = prepared {
            let user = self.activity.client.login.name();
            self.commit_writes(prepared.writes, prepared.header, user).await?;
        }
        if deferred.is_empty() {
            Ok(())
        } else {
            Box::pin(manager.apply_deferred(deferred, has_writes)).await
        }
    }

    /// The part of a commit that has no effect yet. `None`: there is nothing to write.
    async fn prepare(&mut self) -> Result<Option<PreparedWrites>, CommitError> {
        if self.core.write_set().is_empty()
            || !self.core.finish(self.manager.settings().skips_unchanged_writes()).await?
        {
            return Ok(None);
        }
        self.lock_for_commit().await?;
        let prepared = self.core.prepare().await?;
        self.activity.reauthorize(&self.manager.users);
        self.activity.check()?;
        Ok(Some(prepared))
    }

    /// Commits writes that were checked against the constraints.
    pub(crate) async fn commit_writes(
        mut self,
        writes: BTreeMap<PartitionId, Vec<Write>>,
        header: CommitHeader,
        user: String,
    ) -> Result<(), ClusterError> {
        if writes.is_empty() {
            return Ok(());
        }
        writes.keys().try_for_each(|partition| self.manager.router.handle.check_room(*partition))?;
        self.manager.database().check_quota(|| writes.values().flatten().all(Write::is_deletion))?;
        let is_batch = !header.operations.is_empty();
        let plan = self.core.plan(writes, header).await?;
        let is_late =
            self.began.elapsed() > TIMESTAMP_AGE_MAX && plan.may_use_clock(self.manager.router.is_alone());
        let known = if is_late {
            Box::pin(self.manager.timestamps.recent_timestamp(TIMESTAMP_AGE_MAX)).await
        } else {
            Timestamp::ZERO
        };
        let committer = Committer { user, known, is_batch };
        if let Some(timestamp) = self.commit_on_single_node(&plan, &committer).await? {
            self.on_committed(timestamp);
            return Ok(());
        }
        let (plan, rules) = plan.coordinate(|| self.manager.one_phase_backoff.allows_attempt());
        let reads = Arc::clone(rules.reads());
        let commit = TwoPhaseCommit {
            manager: Arc::clone(&self.manager),
            activity: Arc::downgrade(&self.activity),
            rules,
            committer,
        };
        let committed = commit.run(plan).await;
        self.report_commit(
            &reads,
            committed.as_ref().is_err_and(|error| error.code() == ErrorCode::Conflict),
        );
        self.on_committed(committed?);
        Ok(())
    }

    fn on_committed(&self, timestamp: Timestamp) {
        self.manager.router.handle.database.learn_timestamp(timestamp);
        self.activity.committed.store(timestamp.0, Ordering::Relaxed);
        self.activity.contention.release();
    }
}
