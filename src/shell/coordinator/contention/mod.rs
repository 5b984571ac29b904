//! Fairness under contention, by the advisory locks of [`LockTable`](kotoba_txn::LockTable).
//!
//! | module | role |
//! |---|---|
//! | `service` | the table on the meta group's leader, and the requests that reach it |
//! | `lease` | takes, renews and releases one transaction's lock |
//! | `restart` | runs a statement again at a fresh snapshot, once it has the lock |

mod lease;
mod restart;
mod service;

use std::{
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_isolation::{errors::conflict, read_set::Reads};
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::MutexExt as _;
use kotoba_txn::{Attempt, Footprint};

use self::lease::Lease;
pub(super) use self::service::{LockRequest, LockService, LockState, read_hot_keys, write_hot_keys};
use crate::{supervision::activity::Activity, transaction::Transaction};

/// A transaction that loses a conflict after this long would probably lose the next one too.
const LONG_TRANSACTION: Duration = Duration::from_millis(250);

/// The contention state of a client's transaction, across its retries.
#[derive(Debug, Default)]
pub(crate) struct Contention {
    state: Mutex<State>,
    /// Rises whenever the server begins or ends work for the client. A lock is renewed only while it is in use.
    work_begun: AtomicU32,
    work_ended: AtomicU32,
}

#[derive(Debug, Default)]
struct State {
    /// The attempt that lost a conflict. Its retry locks this footprint before it takes a snapshot.
    lost: Option<(Attempt, Footprint)>,
    lease: Option<Lease>,
}

/// Marks a client's transaction as working until it is dropped.
pub(crate) struct Work<'a>(&'a Contention);

impl Drop for Work<'_> {
    fn drop(&mut self) {
        self.0.work_ended.fetch_add(1, Relaxed);
    }
}

impl Contention {
    pub(super) fn work(&self) -> Work<'_> {
        self.work_begun.fetch_add(1, Relaxed);
        Work(self)
    }

    /// Releases the lock, if there is one.
    pub(super) fn release(&self) {
        self.state().lease = None;
    }

    pub(super) fn has_lock(&self) -> bool {
        self.state().lease.is_some()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.locked()
    }
}

impl LockService {
    /// Queues for the footprint of the attempt that lost a conflict, if one did.
    pub(super) async fn lock_for_retry(self: &Arc<Self>, activity: &Arc<Activity>) {
        let lost = activity.contention.state().lost.take();
        if let Some((attempt, footprint)) = lost {
            Box::pin(self.lock(activity, attempt, footprint, true)).await;
        }
    }
}

impl Transaction {
    /// Queues before a commit that writes a hot key.
    ///
    /// # Errors
    /// A conflict, if the server can repeat the transaction and has waited for a writer of what it read.
    pub(super) async fn lock_for_commit(&mut self) -> Result<(), ClusterError> {
        let Some(footprint) = self.hot_footprint() else { return Ok(()) };
        let is_stale =
            Box::pin(self.manager.locks.lock(&self.activity, self.core.attempt(), footprint, false)).await;
        if is_stale && self.core.is_autocommit() { Err(conflict()) } else { Ok(()) }
    }

    /// Reports how a commit has ended. A lost conflict makes the transaction's keys hot.
    pub(super) fn report_commit(&self, reads: &Reads, has_conflict: bool) {
        let rate = &self.manager.locks.residual_conflicts;
        if reads.has_residual_predicates() {
            rate.on_commit(has_conflict);
        }
        if has_conflict {
            let may_starve = rate.is_high()
                || self.began.elapsed() >= LONG_TRANSACTION
                || self.activity.conflicts.load(Relaxed) > 1;
            self.report_conflict_with(|| self.core.footprint(Some(reads), |_| may_starve));
        }
    }

    fn report_conflict_with(&self, footprint: impl FnOnce() -> Footprint) {
        // The node's own transactions carry single writes, which do not queue.
        if self.activity.registration.is_none() {
            return;
        }
        let footprint = footprint();
        self.activity.contention.state().lost = Some((self.core.attempt(), footprint.clone()));
        let has_several_statements = !self.core.is_autocommit() && self.core.statements() > 1;
        let report = LockRequest::Report { footprint, elapsed: self.began.elapsed(), has_several_statements };
        let locks = Arc::clone(&self.manager.locks);
        self.manager.router.handle.spawn_until_stopped(Box::pin(async move { _ = locks.send(report).await }));
    }

    /// The footprint to lock, if the transaction has no lock and has touched a hot key.
    fn hot_footprint(&self) -> Option<Footprint> {
        self.core
            .hot_footprint(&*self.manager.locks.hot_keys().filter(|_| !self.activity.contention.has_lock())?)
    }
}
