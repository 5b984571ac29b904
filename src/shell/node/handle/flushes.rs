//! Measures the WAL's flush latency for the health monitor.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use kotoba_placement::health::DiskSample;
use kotoba_runtime::MutexExt as _;
use tokio::time::Instant;

/// Times the log's flushes, the unfinished one included: a hung disk never reports.
#[derive(Debug, Default)]
pub(crate) struct FlushTimer(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// When the flush in progress began.
    began: Option<Instant>,
    /// The longest flush completed since the last sample.
    longest: Option<Duration>,
    has_failed: bool,
}

impl FlushTimer {
    /// Starts timing a flush, unless one is in progress.
    pub(crate) fn begin(&self) {
        self.lock().began.get_or_insert_with(Instant::now);
    }

    pub(crate) fn finish(&self) {
        let mut state = self.lock();
        let took = state.began.take().map(|began| began.elapsed());
        state.longest = state.longest.max(took);
    }

    /// The log accepts no more writes.
    pub(crate) fn fail(&self) {
        self.lock().has_failed = true;
    }

    /// The disk's condition since the last call.
    pub(crate) fn take_sample(&self) -> DiskSample {
        let mut state = self.lock();
        let longest = state.longest.take().max(state.began.map(|began| began.elapsed()));
        if state.has_failed {
            DiskSample::Failed
        } else {
            longest.map_or(DiskSample::Idle, DiskSample::Flush)
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.locked()
    }
}
