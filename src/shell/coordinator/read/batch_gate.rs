//! Batches the requests that go to many nodes. Those that arrive while others are in flight leave together, so they share one frame
//! for each node, in both directions.

use std::time::Duration;

use tokio::{sync::watch, time::timeout};

/// The longest wait for earlier requests, which may be held up by one slow node.
const WAIT_MAX: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(crate) struct BatchGate {
    /// The requests in flight. Receivers are told only when there are none left.
    in_flight: watch::Sender<usize>,
}

/// A request in flight.
#[derive(Debug)]
pub(super) struct Permit<'c>(&'c BatchGate);

impl BatchGate {
    pub(super) async fn enter(&self) -> Permit<'_> {
        let mut in_flight = self.in_flight.subscribe();
        if *in_flight.borrow_and_update() > 0 {
            // A late request leaves alone.
            let _ = timeout(WAIT_MAX, in_flight.changed()).await;
        }
        self.in_flight.send_if_modified(|count| {
            *count += 1;
            false
        });
        Permit(self)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.in_flight.send_if_modified(|count| {
            *count -= 1;
            *count == 0
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn waiting_requests_leave_together_and_none_waits_for_a_stuck_one() {
        let gate = BatchGate::default();
        let first = gate.enter().now_or_never().expect("a lone request does not wait");
        let (mut second, mut third) = (pin!(gate.enter()), pin!(gate.enter()));
        assert!(second.as_mut().now_or_never().is_none() && third.as_mut().now_or_never().is_none());
        drop(first);
        let stuck = [second.now_or_never(), third.now_or_never()];
        assert!(stuck.iter().all(Option::is_some));
        assert!(timeout(Duration::from_secs(60), gate.enter()).await.is_ok());
    }
}
