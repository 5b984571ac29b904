//! Wall-clock time limits. They decide how many seeds run, never what happens in one.

use std::time::{Duration, Instant};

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
    fn only_positive_durations_are_parsed() {
        for (text, seconds) in [("90s", 90), ("5m", 300), ("1.5h", 5_400), ("7", 7)] {
            assert_eq!(parse(text), Ok(Duration::from_secs(seconds)));
        }
        for text in ["", "m", "0s", "-1m", "5ms", "NaN", "inf", "1e30h"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
