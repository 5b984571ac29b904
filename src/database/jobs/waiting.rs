//! Timeouts, and retries across a switch of layouts.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::database::Directory;

use crate::{Jobs, Layout};

/// How long after the beginning of a pause clients wait for its end. A partition without a majority must not hold up all others.
pub const PAUSE_MAX: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(50);

/// Runs `work`, and drops it if `interruption` ends first.
async fn unless<T>(interruption: impl Future<Output = ()>, work: impl Future<Output = T>) -> Option<T> {
    match select(Box::pin(work), pin!(interruption)).await {
        Either::Left((done, _)) => Some(done),
        Either::Right(_) => None,
    }
}

impl Jobs<'_> {
    pub async fn timeout<T>(self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        unless(self.node.sleep(limit), work).await
    }

    /// The time that has passed since a reading of the node's monotonic clock.
    pub(crate) fn since(self, start: Duration) -> Duration {
        self.node.elapsed().saturating_sub(start)
    }

    /// Waits for a state of the directory. Returns whether it was reached in time.
    pub async fn wait_until(self, limit: Duration, is_reached: &(dyn Fn(&Directory) -> bool + Sync)) -> bool {
        let waiting = async {
            loop {
                let directory = self.node.directory();
                if is_reached(&directory) {
                    return;
                }
                self.node.directory_changed(directory.version()).await;
            }
        };
        self.timeout(limit, waiting).await.is_some()
    }

    /// Runs idempotent work in a database's current layout, and again if a switch interrupts it.
    pub async fn across_layouts<T, F: Future<Output = Result<T, ClusterError>>>(
        self,
        any: &dyn Layout,
        work: impl Fn(Arc<dyn Layout>) -> F,
    ) -> Result<T, ClusterError> {
        let mut first_refusal = None;
        loop {
            let layout = any.serving().await;
            let retired =
                if layout.is_replaced() { Box::pin(std::future::pending()) } else { layout.retired() };
            match unless(retired, work(Arc::clone(&layout))).await {
                None => {}
                Some(Err(error))
                    if error.code() == ErrorCode::Conflict
                        && self.since(*first_refusal.get_or_insert(self.node.elapsed())) < PAUSE_MAX =>
                {
                    self.node.sleep(RETRY).await;
                }
                Some(done) => return done,
            }
        }
    }
}
