//! Lets concurrent callers share one request, provided that it began after they arrived.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    time::Duration,
};

use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until},
};

/// A shorter pause is skipped, since it is below the timers' resolution.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(4);
/// Requests that are followed by a pause, after callers have overlapped. A lone caller never waits.
const PACED_REQUESTS: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct SingleFlight<T> {
    /// Counts the requests that have begun.
    begun: AtomicU64,
    has_overlap: AtomicBool,
    /// Locked while a request is in flight.
    latest: Mutex<Latest<T>>,
}

/// The last complete request.
#[derive(Debug, Default)]
struct Latest<T> {
    count: u64,
    result: T,
    paced_requests: u32,
    pause_until: Option<Instant>,
}

impl<T: Copy> SingleFlight<T> {
    /// The result of `request`, or of another caller's.
    ///
    /// A request also returns its count of messages. Under concurrency it is followed by a round trip's pause for each beyond the
    /// first, so that a loaded node sends no more messages a second in a larger cluster.
    pub(super) async fn share(&self, request: impl Future<Output = (T, u32)>) -> T {
        let arrived = self.begun.load(SeqCst);
        let mut latest = match self.latest.try_lock() {
            Ok(latest) => latest,
            Err(_) => {
                self.has_overlap.store(true, SeqCst);
                self.latest.lock().await
            }
        };
        if latest.count > arrived {
            return latest.result;
        }
        if let Some(until) = latest.pause_until.filter(|until| *until > Instant::now()) {
            sleep_until(until).await;
        }
        let (count, began) = (self.begun.fetch_add(1, SeqCst) + 1, Instant::now());
        let (result, messages) = request.await;
        let paced_requests = match self.has_overlap.swap(false, SeqCst) {
            true => PACED_REQUESTS,
            false => latest.paced_requests.saturating_sub(1),
        };
        let pause = (began.elapsed() * messages.saturating_sub(1)).min(PAUSE_MAX);
        let pause_until = (paced_requests > 0 && pause >= PAUSE_MIN).then(|| Instant::now() + pause);
        *latest = Latest { count, result, paced_requests, pause_until };
        result
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn callers_that_arrive_during_a_request_share_the_next_and_only_they_are_paced() {
        let flight = SingleFlight::default();
        let request = async |caller: u8| {
            tokio::time::sleep(PAUSE_MIN).await;
            (caller, 3)
        };
        let is_paced = async || flight.latest.lock().await.pause_until.is_some();
        assert_eq!((flight.share(request(0)).await, is_paced().await), (0, false));
        assert_eq!(join_all([1, 2, 3].map(|caller| flight.share(request(caller)))).await, [1, 2, 2]);
        assert!(is_paced().await);
        for caller in 4..12 {
            assert_eq!(flight.share(request(caller)).await, caller);
        }
        assert!(!is_paced().await);
    }
}
