//! Draining: a node that stops or leaves the cluster ends its clients' work so that each of them learns the outcome.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::BoxFuture;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::MutexExt as _;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::activity::Abort;
use crate::{backoff::PAUSE, manager::TransactionManager};

/// How long open transactions may go on before they are aborted.
const GRACE: Duration = Duration::from_secs(1);
/// A refused driver retries within 1.2 s. If it has forgotten all other nodes, it then needs a routing table from this one.
const DRIVER_RETRY: Duration = Duration::from_millis(1500);
/// How long the drain lasts for the sake of such drivers, at most.
const LINGER_MAX: Duration = Duration::from_secs(3);

/// Whether a node admits clients' work, and how much of it must finish before the node stops.
#[derive(Debug, Default)]
pub struct Drain {
    is_refusing: watch::Sender<bool>,
    work: WorkGuard,
    last_routed_request: Mutex<Option<Instant>>,
}

/// The drain waits until this is dropped.
#[derive(Clone, Debug, Default)]
pub struct WorkGuard(Arc<()>);

impl Drain {
    /// Admits new work of a client.
    pub fn admit(&self) -> Result<WorkGuard, ClusterError> {
        // Counted before the check, so that the drain misses nothing that is admitted.
        let guard = self.guard();
        if self.is_refusing() { Err(stopping()) } else { Ok(guard) }
    }

    /// Counts work that continues something admitted earlier.
    pub(crate) fn guard(&self) -> WorkGuard {
        self.work.clone()
    }

    pub fn is_refusing(&self) -> bool {
        *self.is_refusing.borrow()
    }

    /// Resolves when the drain begins.
    pub fn begun(&self) -> impl Future<Output = ()> + use<> {
        let mut is_refusing = self.is_refusing.subscribe();
        async move { drop(is_refusing.wait_for(|is_refusing| *is_refusing).await) }
    }

    /// Admits work again.
    pub fn cancel(&self) {
        self.is_refusing.send_replace(false);
    }

    /// Records that a routing driver still sends work here.
    #[cfg(not(madsim))]
    pub fn note_routed_request(&self) {
        *self.last_routed_request.locked() = Some(Instant::now());
    }

    fn have_drivers_left(&self) -> bool {
        let last = *self.last_routed_request.locked();
        last.is_none_or(|last| last.elapsed() >= DRIVER_RETRY)
    }
}

/// The error of a request that a draining node has not begun.
pub fn stopping() -> ClusterError {
    ClusterError::new(ErrorCode::Unavailable, "this node is stopping")
}

impl TransactionManager {
    /// Whether the node's driver has ended.
    pub fn has_stopped(&self) -> bool {
        self.router.handle.commands.is_closed()
    }

    /// Refuses new transactions, aborts those that stay open, and waits for commits and writes. Returns within `limit`.
    pub fn drain_clients(&self, limit: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let began = Instant::now();
            self.drain.is_refusing.send_replace(true);
            wait(began, GRACE.min(limit / 2), || self.registry.all().next().is_none()).await;
            for (_, activity) in self.registry.all() {
                activity.terminate(Abort::Stopping);
            }
            if !wait(began, limit, || Arc::strong_count(&self.drain.work.0) == 1).await {
                tracing::warn!(
                    "writes are still under way after {limit:?}: their clients may not learn the outcome"
                );
            }
            wait(began, LINGER_MAX.min(limit), || self.router.is_alone() || self.drain.have_drivers_left())
                .await;
        })
    }
}

/// Returns whether the condition came to hold in time. Polling keeps notifications off the path of every commit.
async fn wait(began: Instant, limit: Duration, condition: impl Fn() -> bool) -> bool {
    while !condition() {
        if began.elapsed() >= limit {
            return false;
        }
        sleep(PAUSE).await;
    }
    true
}
