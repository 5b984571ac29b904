//! Keeps a statement that computes for long from delaying everybody on its thread.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

use tokio::{task::yield_now, time::Instant};

/// Work after which sockets and timers are looked at.
const TURN: Duration = Duration::from_millis(1);

/// A statement knows no runtime, and gives way by waking itself. The runtime then polls it dozens of times before it looks at
/// sockets and timers, heartbeats among them. Its own way to yield lets those go first.
pub(super) async fn taking_turns<T>(work: impl Future<Output = T>) -> T {
    let (mut work, mut worked) = (pin!(work), Duration::ZERO);
    loop {
        let turn = poll_fn(|context| {
            if worked >= TURN {
                return Poll::Ready(None);
            }
            let began = Instant::now();
            let polled = work.as_mut().poll(context);
            worked += began.elapsed();
            polled.map(Some)
        });
        if let Some(done) = turn.await {
            return done;
        }
        worked = Duration::ZERO;
        yield_now().await;
    }
}
