//! Why two copies of a state machine differ, in words for its author.

use std::time::{Duration, SystemTime};

use crate::check::{Check, Violation};

/// A number within this distance of the current Unix time is taken for a reading of the wall clock.
const CLOCK_DISTANCE: Duration = Duration::from_hours(24 * 30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    NotDeterministic,
    Batching,
    Snapshot,
    Storage,
}

impl Cause {
    /// `difference` shows the two values, and `place` says where they were found.
    pub(crate) fn violation(self, place: impl std::fmt::Display, difference: &str) -> Violation {
        let cause = match self {
            Self::NotDeterministic if has_clock_reading(difference) => {
                "is not deterministic: it reads the wall clock; next: use the context's time and timers"
            }
            Self::NotDeterministic => {
                "is not deterministic; next: look for hash order (iteration over a HashMap or HashSet), random numbers and global state"
            }
            Self::Batching => {
                "depends on batching: commands that are applied together give another result than one by one"
            }
            Self::Snapshot => {
                "is not restored whole: something is missing from the snapshot, or `restore` keeps old data"
            }
            Self::Storage => "is not reopened whole: its stored state is not the one at `durable_index`",
        };
        Violation::new(Check::StateMachineSafety, format!("the state machine {cause}\n  {place}{difference}"))
    }
}

fn has_clock_reading(text: &str) -> bool {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let is_now = |number: u128| {
        let is_near = |seconds: u128| seconds.abs_diff(now.into()) < CLOCK_DISTANCE.as_secs().into();
        [1, 1_000, 1_000_000, 1_000_000_000].into_iter().any(|unit| is_near(number / unit))
    };
    text.contains("tv_nsec")
        || text
            .split(|letter: char| !letter.is_ascii_digit())
            .filter_map(|digits| digits.parse().ok())
            .any(is_now)
}
