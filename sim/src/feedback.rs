//! Feedback for guided search: the pairs of states that a run passes through, like AFL's edge coverage.
//!
//! A state is a situation, a fault or a step of the commit protocol. It counts when its number of visits is a power of two, so that
//! frequent states do not come between the rare ones. Recording changes no run.

use std::{cell::RefCell, collections::BTreeMap};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::history::TrueTime;

/// The hashes of a run's pairs, each with the simulated millisecond in which it first occurred.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Feedback {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) pairs: Vec<(u32, u32)>,
}

#[derive(Default)]
struct Recording {
    now: TrueTime,
    visits: BTreeMap<u64, u64>,
    previous: u64,
    feedback: Feedback,
}

thread_local! {
    static RECORDING: RefCell<Option<Box<Recording>>> = const { RefCell::new(None) };
}

fn with(change: impl FnOnce(&mut Recording)) {
    RECORDING.with_borrow_mut(|recording| recording.as_deref_mut().map(change));
}

/// Records a run on this thread.
pub(crate) fn record<T>(run: impl FnOnce() -> T) -> (T, Feedback) {
    RECORDING.set(Some(Box::default()));
    (run(), RECORDING.take().unwrap_or_default().feedback)
}

pub(crate) fn is_recording() -> bool {
    RECORDING.with_borrow(Option::is_some)
}

/// Adds what another process has recorded.
pub(crate) fn merge(other: Feedback) {
    with(|recording| recording.feedback.pairs.extend(other.pairs));
}

pub(crate) fn set_time(now: TrueTime) {
    with(|recording| recording.now = now);
}

/// Records a visit to a state.
pub(crate) fn visit(state: u64) {
    with(|Recording { now, visits, previous, feedback }| {
        let visits = visits.entry(state).or_default();
        *visits += 1;
        if visits.is_power_of_two() {
            let millis = u32::try_from(*now / 1_000_000).unwrap_or(u32::MAX);
            // The second pair makes a higher number of visits new.
            for other in [std::mem::replace(previous, state), !*visits] {
                let pair = xxh3_64([other, state].map(u64::to_le_bytes).as_flattened()) as u32;
                feedback.pairs.push((pair, millis));
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn pairs(states: &[u64]) -> BTreeSet<u32> {
        let ((), feedback) = record(|| states.iter().copied().for_each(visit));
        feedback.pairs.into_iter().map(|(pair, _)| pair).collect()
    }

    #[test]
    fn order_and_magnitude_are_new_and_a_frequent_state_between_two_is_not() {
        assert_ne!(pairs(&[1, 2]), pairs(&[2, 1]));
        assert_ne!(pairs(&[1; 3]), pairs(&[1; 4]));
        assert_eq!(pairs(&[1, 1, 2, 1, 3]), pairs(&[1, 1, 2, 3]));
        assert!(!is_recording());
    }
}
