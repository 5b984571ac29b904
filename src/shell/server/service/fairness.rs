//! Cooperative time slicing, so that a long computation does not starve the other tasks on its thread.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

use tokio::{task::yield_now, time::Instant};

/// The compute time after which sockets and timers are polled.
const TIME_SLICE: Duration = Duration::from_millis(1);

/// A statement is runtime-agnostic, and yields by waking itself. Tokio then polls it dozens of times before it checks sockets and timers,
/// including heartbeats. `yield_now` lets those run first.
pub(super) async fn with_yielding<T>(work: impl Future<Output = T>) -> T {
    let (mut work, mut worked) = (pin!(work), Duration::ZERO);
    loop {
        let slice = poll_fn(|context| {
            if worked >= TIME_SLICE {
                return Poll::Ready(None);
            }
            let began = Instant::now();
            let polled = work.as_mut().poll(context);
            worked += began.elapsed();
            polled.map(Some)
        });
        if let Some(done) = slice.await {
            return done;
        }
        worked = Duration::ZERO;
        yield_now().await;
    }
}
