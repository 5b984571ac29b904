//! Graceful shutdown.
//!
//! 1. Drain the clients while leaderships move. Peers' calls and routing tables are still served.
//! 2. Archive the last changes, while this node still counts for the quorum.
//! 3. Flush the replies and close the clients' connections.
//! 4. Stop the driver and close the files. Only this step can wait for the disk without end.

use std::{
    convert::Infallible,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use kotoba_node::handle::Command;
use kotoba_placement::health::TICK;
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep_until, timeout},
};

use super::Assembled;

/// How long a stopping node waits for its leadership transfers.
const HAND_OVER_MAX: Duration = Duration::from_secs(2);
/// The minimum time for archiving. It also gets the time that the drain did not use.
const ARCHIVE_MIN: Duration = Duration::from_secs(5);
/// The time for all steps of a stop that `shutdown_timeout` does not limit.
const OTHER_STEPS_MAX: Duration = Duration::from_secs(10);

/// The hard deadline of a stop. `shutdown_timeout` limits both the drain and the last gRPC calls.
pub(super) fn deadline(shutdown_timeout: Duration) -> Duration {
    shutdown_timeout.saturating_mul(2).saturating_add(OTHER_STEPS_MAX)
}

impl Assembled {
    /// `closing` tells the listeners to close.
    pub(super) async fn stop(self, drain_limit: Duration, closing: &watch::Sender<bool>) {
        self.handle.shared.draining.store(true, Relaxed);
        let began = Instant::now();
        self.transactions.drain_clients(drain_limit).await;
        if let Ok(databases) = self.transactions.databases() {
            let limit = drain_limit.saturating_sub(began.elapsed()).saturating_add(ARCHIVE_MIN);
            Box::pin(databases.flush_archive(limit)).await;
        }
        if timeout(HAND_OVER_MAX, self.handle.hand_over()).await.is_err() {
            tracing::warn!("no other node has taken over this node's leaderships yet");
        }
        closing.send_replace(true);
        self.queue.stop().await;
        let (done, stopped) = oneshot::channel();
        if self.handle.send(Command::Stop(done)).await.is_ok() {
            // The driver drops the sender only after it stopped.
            let _ = stopped.await;
        }
        self.transactions.scheduler.close();
        self.peers.close();
        // The driver was told to stop. Any panic was reported when it happened.
        let _ = self.driving.await;
    }

    /// Drains a leaving member once its replicas have moved: after its removal no peer would finish its commits.
    pub(super) async fn drain_before_removal(&self, drain_limit: Duration) -> Infallible {
        loop {
            self.until_removable(true).await;
            self.transactions.drain_clients(drain_limit).await;
            // Queued writes would leave with the node.
            let delivered = async {
                while self.queue.counts().0 > 0 {
                    sleep_until(self.peers.next_tick(TICK)).await;
                }
            };
            let _ = timeout(drain_limit, delivered).await;
            let (queued, refused) = self.queue.counts();
            if queued + refused > 0 {
                tracing::error!(
                    "this node leaves with {queued} undelivered and {refused} refused queued writes; next: keep its data directory"
                );
            }
            // The meta group's leader waits for this.
            self.handle.shared.draining.store(true, Relaxed);
            self.until_removable(false).await;
            self.handle.shared.draining.store(false, Relaxed);
            self.transactions.drain.cancel();
        }
    }

    async fn until_removable(&self, wanted: bool) {
        let own = self.handle.shared.peer;
        loop {
            let meta = self.handle.meta();
            let is_removed = meta.members.contains_key(&own) && meta.active().all(|(peer, _)| peer != own);
            if (is_removed || meta.check_removal(own).is_ok()) == wanted {
                return;
            }
            while Arc::ptr_eq(&meta, &self.handle.meta()) {
                sleep_until(self.peers.next_tick(TICK)).await;
            }
        }
    }
}
