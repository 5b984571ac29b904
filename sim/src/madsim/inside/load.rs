//! The operations that clients may begin. They come in bursts, so that each fault meets many and little time is idle.

use std::{sync::Arc, time::Duration};

use madsim::time::{TimeHandle, sleep};
use tokio::sync::Semaphore;

const POLL: Duration = Duration::from_millis(5);

#[derive(Clone, Debug)]
pub(super) struct Load(Arc<Semaphore>);

impl Load {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(0)))
    }

    /// Lets this many more operations begin.
    pub(super) fn add(&self, operations: usize) {
        self.0.add_permits(operations);
    }

    /// Keeps the clients from running out of operations.
    pub(super) fn sustain(&self) {
        self.add(2_usize.saturating_sub(self.0.available_permits()));
    }

    /// Waits until all have begun, or for `limit`.
    pub(super) async fn drain(&self, limit: Duration) {
        let end = TimeHandle::current().elapsed() + limit;
        while self.0.available_permits() > 0 && TimeHandle::current().elapsed() < end {
            sleep(POLL).await;
        }
    }

    /// Waits until a client may begin an operation. False: it is to stop.
    pub(super) async fn admit(&self) -> bool {
        self.0.acquire().await.map(tokio::sync::SemaphorePermit::forget).is_ok()
    }

    pub(super) fn close(&self) {
        self.0.close();
    }
}
