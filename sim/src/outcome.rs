//! How a run of any world ends: its outcome, its panics, and the smallest run that fails alike.

use std::{
    cell::{Cell, RefCell},
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use crate::{
    check::{Check, Violation},
    choice::{Schedule, Source},
    history::TrueTime,
    shrink::{self, Effort},
    situations::Situations,
    trace::Trace,
};

thread_local! {
    /// Where the last panic of this thread happened.
    static PANICKED: RefCell<Option<String>> = const { RefCell::new(None) };
    /// Whether this thread is in a run, whose outcome reports its panics.
    static RUNNING: Cell<bool> = const { Cell::new(false) };
}

/// Installs a panic hook that reports panics inside runs as violations, since the engine's assertions are checks. Other panics are still
/// printed.
pub fn silence_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if !RUNNING.get() {
            return before(info);
        }
        let place = info.location().map(|place| format!("{}:{}", place.file(), place.line()));
        PANICKED.with(|panicked| *panicked.borrow_mut() = place);
    }));
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The failed check, if any.
    pub violation: Option<Violation>,
    /// Hash of every event.
    pub hash: u64,
    /// The number of events.
    pub events: u64,
    /// Simulated time.
    pub simulated: Duration,
    /// The situations that occurred.
    pub situations: Situations,
}

/// A finished run of a simulation that has an event loop of its own.
pub(crate) struct Reading {
    pub(crate) outcome: Outcome,
    pub(crate) trace: Trace,
    /// A line of JSON for each operation, if the trace is read.
    pub(crate) history: Vec<u8>,
}

/// Runs `work`, and turns a panic into a violation.
pub(crate) fn caught<T>(work: impl FnOnce() -> T) -> Result<T, Violation> {
    let was_running = RUNNING.replace(true);
    let caught = catch_unwind(AssertUnwindSafe(work));
    RUNNING.set(was_running);
    caught.map_err(|panic| {
        let message = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
            .unwrap_or_else(|| "a panic without words".to_owned());
        let place = PANICKED.with(|panicked| panicked.borrow_mut().take());
        let message = place.map_or(message.clone(), |place| format!("{message} ({place})"));
        Violation::new(Check::Assertion, message)
    })
}

/// A shrunk failing run.
#[derive(Clone, Debug)]
pub struct Small {
    /// Its violation.
    pub violation: Violation,
    /// The number of choices before shrinking.
    pub before: usize,
    /// The choices that are left.
    pub schedule: Schedule,
    /// The number of runs that shrinking took.
    pub runs: u64,
}

/// Shrinks a run of any kind. Returns `None` if it does not fail.
pub(crate) fn shrink_by(
    source: Box<dyn Source>,
    effort: Effort,
    run: shrink::Run<'_>,
    again: impl FnOnce(&Schedule) -> Outcome,
) -> Option<Small> {
    let first = run(source, TrueTime::MAX);
    let (check, before) = (first.check?, first.choices.len());
    let choices = first.choices.into_iter().map(|(_, choice)| choice).collect();
    let shrunk = shrink::shrink(&Schedule { choices }, check, effort, run);
    let violation = again(&shrunk.schedule).violation?;
    Some(Small { violation, before, schedule: shrunk.schedule, runs: shrunk.runs })
}

/// Converts nanoseconds to seconds for display.
#[must_use]
pub fn seconds(at: TrueTime) -> f64 {
    Duration::from_nanos(at).as_secs_f64()
}
