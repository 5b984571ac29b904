//! What procedures get from the node beyond their transaction: named graphs, threads, and transactions of their own.

mod executor;
mod graph_cache;
mod named_graphs;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use kotoba_isolation::{
    commit::CommitError,
    errors::{cluster_error, failure},
};
use kotoba_placement::{Register, Registers};
use kotoba_query::{
    Context, Error, Failure, ProcedureHost, SideKind, SideTransaction,
    gds::{CachedGraph, Catalog, CatalogChange, CatalogView, ErasureState, Executor, JobInfo},
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::Role,
};
use kotoba_runtime::clock;
use kotoba_txn::Timestamp;

pub(crate) use self::{executor::JobProgress, graph_cache::GraphCache};
use crate::{manager::TransactionManager, past::point_in_time, transaction::Transaction};

/// The named graphs and the erasures in one version of the registers.
fn decode(registers: &Registers) -> Result<(Catalog, ErasureState), ClusterError> {
    let retention = kotoba_jobs::retention::decode(registers.get(Register::Retention))?;
    let catalog = Catalog::decode(registers.get(Register::NamedGraphs), retention.horizon().0);
    let catalog =
        catalog.ok_or_else(|| ClusterError::new(ErrorCode::Internal, "the named graphs cannot be read"))?;
    Ok((catalog, ErasureState { ended: retention.erased.0, is_under_way: !retention.erasing.is_empty() }))
}

impl TransactionManager {
    /// As of the last timestamp that this node has allocated, or a later one.
    pub(crate) fn named_graphs(&self) -> Result<Catalog, ClusterError> {
        Ok(decode(&self.database().registers())?.0)
    }
}

impl ProcedureHost for Transaction {
    fn catalog(&mut self) -> BoxFuture<'_, Result<CatalogView, Failure>> {
        Box::pin(async move {
            let (manager, login) = (self.manager.home(), &self.activity.client.login);
            manager.registers.latest_registers().await.map_err(failure)?;
            Box::pin(manager.drop_orphaned_graphs()).await.map_err(failure)?;
            let (catalog, erasure) = decode(&manager.database().registers()).map_err(failure)?;
            let is_admin = manager.users.allows_in(manager.database().id, login, Some(Role::Admin));
            Ok(CatalogView { catalog, erasure, user: login.name(), user_id: login.account_id(), is_admin })
        })
    }

    fn change_catalog<'a>(&'a mut self, change: &'a CatalogChange) -> BoxFuture<'a, Result<bool, Failure>> {
        Box::pin(async move {
            let (manager, mut refusal) = (self.manager.home(), None);
            self.activity.begin_effect()?;
            // This reads the version that is compared, or a later one, with which the change fails.
            let changing = manager.registers.change_register(Register::NamedGraphs, |_| {
                let mut catalog = manager.named_graphs()?;
                let is_made = catalog.apply(change, manager.retention()?.horizon().0);
                Ok(is_made
                    .map_err(|why| cluster_error(refusal.insert(why).clone()))?
                    .then(|| catalog.encode()))
            });
            changing.await.map_err(|error| refusal.unwrap_or_else(|| failure(error)))
        })
    }

    fn cached_graph(&self, id: u64) -> Option<CachedGraph> {
        self.manager.graph_cache.get(self.manager.database().id, id)
    }

    fn cache_graph(&mut self, id: u64, graph: CachedGraph) {
        self.manager.graph_cache.insert(&self.manager.router.handle, id, graph);
    }

    fn snapshot_timestamp(&mut self) -> Result<u64, Failure> {
        if !self.core.write_set().is_empty() {
            let message =
                "The transaction has written, and this call works on committed data: commit first".into();
            return Err(Failure { code: Error::SEMANTIC, message });
        }
        self.core.observe_timestamp();
        Ok(self.core.timestamp().0)
    }

    fn is_autocommit(&self) -> bool {
        self.core.is_autocommit()
    }

    fn begin_side(
        &mut self,
        kind: SideKind,
        context: Context,
    ) -> BoxFuture<'_, Result<SideTransaction, Error>> {
        Box::pin(async move {
            let mut side = match kind {
                SideKind::Past(_) if mutant!(NamedGraphRebuiltFromPresent) => {
                    self.manager.reader_at(&self.activity, self.core.timestamp())
                }
                SideKind::Past(timestamp) => {
                    self.manager.serving().await.reader_at(&self.activity, Timestamp(timestamp))
                }
                SideKind::Writer { is_retry } => {
                    self.activity.begin_effect()?;
                    self.activity.has_side_batches.store(true, std::sync::atomic::Ordering::Relaxed);
                    let mut writer = self
                        .manager
                        .begin_current(&self.activity, is_retry.then(|| self.age()))
                        .await
                        .map_err(failure)?;
                    writer.core.expect_writes();
                    writer
                }
            };
            side.core.set_autocommit(true);
            SideTransaction::new(side, context).await
        })
    }

    fn commit_side(&mut self) -> BoxFuture<'_, Result<bool, Failure>> {
        Box::pin(async move {
            match Box::pin(self.take().commit_as_batch()).await {
                Err(CommitError::Cluster(error)) if error.code() == ErrorCode::Conflict => Ok(false),
                committed => Ok(committed.map(|()| true)?),
            }
        })
    }

    fn renew(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let mut next = self.manager.begin_current(&self.activity, None).await.map_err(failure)?;
            next.core.set_autocommit(self.core.is_autocommit());
            next.core.expect_writes();
            next.effects = self.effects.take();
            *self = next;
            Ok(())
        })
    }

    fn executor(&self, job: Option<JobInfo>) -> (Arc<dyn Executor>, usize) {
        (executor::for_activity(&self.activity, job), self.manager.scheduler.parallelism())
    }

    fn database_origin(&mut self) -> BoxFuture<'_, (String, Option<String>)> {
        Box::pin(async move {
            (self.manager.cluster_id(), self.manager.anchors().await.origin().map(point_in_time::text_of))
        })
    }

    fn now(&self) -> Duration {
        clock::time_of_day()
    }
}
