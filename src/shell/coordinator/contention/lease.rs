//! One transaction's advisory lock. A task of its own sends all its requests, which keeps them in order.

use std::{
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};

use kotoba_txn::{Attempt, Footprint, LockStatus};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};

use super::{LockRequest, LockService};
use crate::{locks::resolver::lock_timeout, supervision::activity::Activity};

/// After this long a waiter proceeds without its lock, so that a stuck holder cannot block it for ever.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The lock is released when this is dropped.
#[derive(Debug)]
pub(super) struct Lease(mpsc::UnboundedSender<Acquisition>);

#[derive(Debug)]
struct Acquisition {
    footprint: Footprint,
    is_retry: bool,
    /// Receives whether the snapshot is probably stale.
    granted: oneshot::Sender<bool>,
}

impl LockService {
    /// Waits for the lock on a footprint, which replaces the activity's earlier one. Returns whether its snapshot is probably
    /// stale. Without a lock table the transaction goes on at once.
    pub(super) async fn lock(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        owner: Attempt,
        footprint: Footprint,
        is_retry: bool,
    ) -> bool {
        let (granted, is_stale) = oneshot::channel();
        {
            let mut state = activity.contention.state();
            let Lease(acquisitions) = state.lease.get_or_insert_with(|| {
                let (sender, receiver) = mpsc::unbounded_channel();
                kotoba_runtime::spawn(Arc::clone(self).hold(Arc::downgrade(activity), owner, receiver));
                Lease(sender)
            });
            // The task is gone only when the node stops.
            let _ = acquisitions.send(Acquisition { footprint, is_retry, granted });
        }
        is_stale.await.unwrap_or(false)
    }

    async fn hold(
        self: Arc<Self>,
        activity: Weak<Activity>,
        owner: Attempt,
        mut acquisitions: mpsc::UnboundedReceiver<Acquisition>,
    ) {
        let mut work_ended = 0;
        loop {
            match timeout(lock_timeout() / 6, acquisitions.recv()).await {
                Ok(Some(acquisition)) => self.acquire(owner, acquisition).await,
                Ok(None) => break,
                Err(_) => {
                    let is_working = activity.upgrade().is_some_and(|activity| {
                        let before =
                            std::mem::replace(&mut work_ended, activity.contention.work_ended.load(Relaxed));
                        activity.contention.work_begun.load(Relaxed) != before || activity.is_committing()
                    });
                    if is_working {
                        self.send(LockRequest::Renew(owner)).await;
                    }
                }
            }
        }
        self.send(LockRequest::Release(owner)).await;
    }

    async fn acquire(&self, owner: Attempt, Acquisition { footprint, is_retry, granted }: Acquisition) {
        let until = Instant::now() + WAIT_MAX;
        let is_stale = loop {
            let request = LockRequest::Acquire { owner, footprint: footprint.clone(), is_retry };
            match self.send(request).await {
                Some(LockStatus::Waiting) if Instant::now() < until && !granted.is_closed() => {}
                Some(LockStatus::Granted { is_stale }) => break is_stale,
                Some(LockStatus::Waiting) | None => break false,
            }
        };
        // An aborted transaction no longer waits.
        let _ = granted.send(is_stale);
    }
}
