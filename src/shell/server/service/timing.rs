//! Measures the latency of client requests.

use kotoba_node::handle::{
    Shared,
    calls::{Call, Calls, Ending},
};
use kotoba_rpc::wire::errors;
use tokio::time::Instant;
use tonic::Status;

use super::Services;

/// Times a request in flight. It is recorded on drop, so cancelled requests count too.
pub(super) struct Stopwatch<'a> {
    calls: &'a Calls,
    call: Call,
    began: Instant,
    ending: Ending,
}

impl<'a> Stopwatch<'a> {
    pub(super) fn start(shared: &'a Shared, call: Call) -> Self {
        Self { calls: &shared.metrics.calls, call, began: Instant::now(), ending: Ending::Failed }
    }

    pub(super) fn stop(mut self, ending: Ending) {
        self.ending = ending;
    }

    /// Stops with the result's outcome, and returns the result.
    pub(super) fn stop_with<T, E>(self, result: Result<T, E>) -> Result<T, E> {
        self.stop(Ending::from_success(result.is_ok()));
        result
    }
}

impl Drop for Stopwatch<'_> {
    fn drop(&mut self) {
        self.calls.count(self.call, self.began.elapsed(), self.ending);
    }
}

impl Services {
    pub(super) fn stopwatch(&self, call: Call) -> Result<Stopwatch<'_>, Status> {
        let serving = self.serving().map_err(|error| errors::status(&error))?;
        Ok(Stopwatch::start(&serving.router.handle.shared, call))
    }
}
