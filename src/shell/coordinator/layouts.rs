//! Moves a database's clients to its current layout. A transaction stays in the one in which it has begun.

use std::sync::Arc;

use kotoba_jobs::{Jobs, Layout, PAUSE_MAX};
use kotoba_node::handle::layout::Stage;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;
use tokio::time::timeout;

use crate::{manager::TransactionManager, supervision::activity::Activity, transaction::Transaction};

impl TransactionManager {
    /// The manager that lives as long as the database.
    pub(crate) fn home(self: &Arc<Self>) -> Arc<Self> {
        self.databases
            .upgrade()
            .and_then(|all| all.get(self.database().id.home()))
            .unwrap_or_else(|| Arc::clone(self))
    }

    /// The manager of the layout that the directory names.
    pub fn current(self: &Arc<Self>) -> Arc<Self> {
        self.router
            .handle
            .successor()
            .and_then(|id| self.databases.upgrade()?.get(id))
            .unwrap_or_else(|| Arc::clone(self))
    }

    /// Like `current`, but waits for a pause to end.
    pub async fn serving(self: &Arc<Self>) -> Arc<Self> {
        let mut manager = self.current();
        while !manager.layout().is_serving() {
            if let paused @ Stage::Paused(since) = manager.layout().stage()
                && let Some(left) = PAUSE_MAX.checked_sub(since.elapsed())
            {
                if Box::pin(timeout(left, manager.layout().until(|stage| stage != paused))).await.is_err() {
                    break;
                }
            } else if Arc::ptr_eq(&manager.current(), &manager) {
                break;
            }
            manager = manager.current();
        }
        manager
    }

    /// Begins a transaction, and once more if a pause has overtaken it: its timestamp may be above the seal.
    pub(crate) async fn begin_serving<E, F: Future<Output = Result<Transaction, E>>>(
        self: &Arc<Self>,
        begin: impl Fn(Arc<Self>) -> F,
    ) -> Result<Transaction, E> {
        loop {
            let manager = self.serving().await;
            let was_serving = manager.layout().is_serving();
            let begun = begin(Arc::clone(&manager)).await;
            if manager.layout().is_serving() || !was_serving {
                return begun;
            }
        }
    }

    /// [`Self::begin_again`] in the current layout.
    pub(crate) async fn begin_current(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        age: Option<Timestamp>,
    ) -> Result<Transaction, ClusterError> {
        Box::pin(self.begin_serving(|manager| async move { manager.begin_again(activity, age).await })).await
    }

    /// Runs idempotent work, and again if a switch interrupts it.
    pub(crate) async fn across_layouts<T, F: Future<Output = Result<T, ClusterError>>>(
        self: &Arc<Self>,
        work: impl Fn(Arc<Self>) -> F,
    ) -> Result<T, ClusterError> {
        let (databases, work) = (&self.databases()?, &work);
        let in_layout = |layout: Arc<dyn Layout>| async move { work(databases.for_peer(layout.id())?).await };
        Jobs::on(&**databases).across_layouts(&*self.handle(), in_layout).await
    }
}
