//! Takes the time of clients' requests.

use kotoba_node::handle::{
    Shared,
    calls::{Call, Calls, Ending},
};
use kotoba_rpc::wire::errors;
use tokio::time::Instant;
use tonic::Status;

use super::Services;

/// A request under way. It is counted when this is dropped, so those count too that their clients did not wait for.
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

    /// Ends as a result says, and hands that on.
    pub(super) fn stop_with<T, E>(self, result: Result<T, E>) -> Result<T, E> {
        self.stop(Ending::done_if(result.is_ok()));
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
