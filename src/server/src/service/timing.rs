//! Takes the time of clients' requests and statements.

use std::{sync::Arc, time::Duration};

use kotoba_base::limits::SLOW_STATEMENT_BYTES_MAX;
use kotoba_node::handle::{
    Shared,
    calls::{Call, Calls, Ending},
};
use kotoba_rpc::wire::errors;
use tokio::time::Instant;
use tonic::Status;

use super::{Services, Serving, slow::SlowStatements};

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

/// Times one client's statements, one after the other. While rows wait for the client the clock stands still.
pub(super) struct StatementClock {
    shared: Arc<Shared>,
    call: Call,
    slow: Arc<SlowStatements>,
    /// How the latest statement begins. The next one uses the same memory.
    text: String,
    /// The time of the latest statement until the last pause, unless it has ended.
    worked: Option<Duration>,
    resumed: Option<Instant>,
}

impl StatementClock {
    pub(super) fn new(serving: &Serving, call: Call) -> Self {
        let shared = Arc::clone(&serving.router.handle.shared);
        Self {
            shared,
            call,
            slow: Arc::clone(&serving.slow),
            text: String::new(),
            worked: None,
            resumed: None,
        }
    }

    pub(super) fn begin(&mut self, text: &str) {
        self.leave();
        text[..text.floor_char_boundary(SLOW_STATEMENT_BYTES_MAX)].clone_into(&mut self.text);
        if self.text.len() < text.len() {
            self.text.push('…');
        }
        self.worked = Some(Duration::ZERO);
        self.resume();
    }

    pub(super) fn pause(&mut self) {
        if let (Some(resumed), Some(worked)) = (self.resumed.take(), &mut self.worked) {
            *worked += resumed.elapsed();
        }
    }

    pub(super) fn resume(&mut self) {
        self.resumed = Some(Instant::now());
    }

    pub(super) fn end(&mut self, ending: Ending) {
        self.pause();
        let Some(took) = self.worked.take() else { return };
        self.shared.metrics.calls.count(self.call, took, ending);
        self.slow.note(&self.text, self.call, took, ending);
    }

    /// A statement whose last rows nobody wanted has not failed; one that is left while it works has.
    fn leave(&mut self) {
        self.end(Ending::done_if(self.resumed.is_none()));
    }
}

impl Drop for StatementClock {
    fn drop(&mut self) {
        self.leave();
    }
}
