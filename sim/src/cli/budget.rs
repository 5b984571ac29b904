//! Wall-clock time limits. They decide how many seeds run, never what happens in one.

use std::{
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

/// A time limit that runs from its creation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    start: Instant,
    limit: Duration,
}

impl Budget {
    #[allow(clippy::disallowed_methods, reason = "a budget is real time")]
    pub(super) fn start(limit: Duration) -> Self {
        Self { start: Instant::now(), limit }
    }

    pub(super) fn elapsed(self) -> Duration {
        self.start.elapsed()
    }

    pub(super) fn is_spent(self) -> bool {
        self.elapsed() >= self.limit
    }

    /// The result of `work`, or `None` if the budget ends first. Abandoned work runs on until the process exits.
    pub(super) fn wait_for<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let (sender, result) = mpsc::channel();
        thread::Builder::new().spawn(move || drop(sender.send(work()))).expect("a thread starts");
        match result.recv_timeout(self.limit.saturating_sub(self.elapsed())) {
            Ok(result) => Some(result),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => panic!("the worker thread panicked"),
        }
    }
}

/// Parses `90s`, `5m`, `1.5h`, or a number of seconds.
pub(super) fn parse(text: &str) -> Result<Duration, String> {
    let units = [('s', 1.0), ('m', 60.0), ('h', 3_600.0)];
    let suffixed =
        units.into_iter().find_map(|(suffix, seconds)| Some((text.strip_suffix(suffix)?, seconds)));
    let (number, unit) = suffixed.unwrap_or((text, 1.0));
    let duration =
        number.parse::<f64>().ok().and_then(|number| Duration::try_from_secs_f64(number * unit).ok());
    duration
        .filter(|duration| !duration.is_zero())
        .ok_or_else(|| "expected a positive duration such as 90s, 5m or 1.5h".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_outlasts_the_budget_is_abandoned() {
        let (_sender, never) = mpsc::channel::<()>();
        assert_eq!(Budget::start(Duration::from_millis(1)).wait_for(move || never.recv()), None);
        assert_eq!(Budget::start(Duration::MAX).wait_for(|| 7), Some(7));
    }

    #[test]
    fn only_positive_durations_are_parsed() {
        for (text, seconds) in [("90s", 90), ("5m", 300), ("1.5h", 5_400), ("7", 7)] {
            assert_eq!(parse(text), Ok(Duration::from_secs(seconds)));
        }
        for text in ["", "m", "0s", "-1m", "5ms", "NaN", "inf", "1e30h"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
