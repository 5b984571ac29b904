//! Shrinks a failing run of the whole program.
//!
//! A run takes up to a second, so cuts are coarse: a whole fault, all requests of a client, or all choices of a topic. It removes halves,
//! then quarters, down to single parts, until nothing can be removed or the run budget is spent. The result is a seed and a schedule. The
//! seed's remaining randomness shifts with every cut, so a timing-dependent failure stays large.

use std::collections::BTreeSet;

use kotoba_base::InsertAll as _;

use crate::choice::{Choice, Pace, Schedule, Topic};

/// The result of one candidate run.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The check that failed, if one did.
    pub check: Option<String>,
    /// The choices that were made and are not calm.
    pub choices: Schedule,
}

/// Choices that go or stay together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// Those of a fault.
    Fault(u32),
    /// Those of a client.
    Client(u32),
    /// Those of a kind.
    Topic(Topic),
}

fn part_of(Choice { point, .. }: &Choice) -> Option<Part> {
    match point.topic {
        // Removing these would change the meaning of other choices.
        Topic::Profile | Topic::FaultTime | Topic::ClientTime => None,
        topic => Some(match topic.pace() {
            Pace::Faults => Part::Fault(point.turn),
            Pace::Clients => Part::Client(point.of),
            Pace::Once | Pace::Moments => Part::Topic(topic),
        }),
    }
}

/// How many parts there are to cut.
#[must_use]
pub fn parts(schedule: &Schedule) -> usize {
    parts_of(schedule).len()
}

fn parts_of(schedule: &Schedule) -> BTreeSet<Part> {
    schedule.choices.iter().filter_map(part_of).insert_all()
}

/// Shrinks a schedule that fails `check`, in at most `runs` runs. Returns the result and the number of runs.
///
/// # Errors
/// Those of `run`.
pub fn shrink<E>(
    schedule: Schedule,
    check: &str,
    runs: u64,
    mut run: impl FnMut(&Schedule) -> Result<Attempt, E>,
) -> Result<(Schedule, u64), E> {
    let (mut best, mut spent) = (schedule, 0);
    let mut pieces = 2;
    loop {
        let parts: Vec<Part> = parts_of(&best).into_iter().collect();
        let size = parts.len().div_ceil(pieces).max(1);
        let mut smaller = false;
        // Late choices are the least likely to matter.
        for piece in parts.rchunks(size) {
            if spent >= runs {
                return Ok((best, spent));
            }
            let stays = |choice: &&Choice| part_of(choice).is_none_or(|part| !piece.contains(&part));
            let left = Schedule { choices: best.choices.iter().filter(stays).copied().collect() };
            if left.choices.len() == best.choices.len() {
                continue;
            }
            spent += 1;
            let Attempt { check: failed, choices } = run(&left)?;
            if failed.as_deref() == Some(check) && parts_of(&choices).len() < parts_of(&best).len() {
                best = choices;
                smaller = true;
            }
        }
        if size == 1 && !smaller {
            return Ok((best, spent));
        }
        if !smaller || size > 1 {
            pieces = (2 * pieces).min(parts.len().max(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choice::Point;

    fn choice(topic: Topic, of: u32, turn: u32) -> Choice {
        Choice { point: Point { topic, of, turn }, nth: 0, number: 1 }
    }

    /// Fails if the third and the ninth fault happen while the second client is active.
    fn fails(schedule: &Schedule) -> Attempt {
        let has = |topic, of, turn| schedule.choices.contains(&choice(topic, of, turn));
        let fails = has(Topic::Fault, 0, 3) && has(Topic::Fault, 0, 9) && has(Topic::Asks, 2, 5);
        Attempt { check: fails.then(|| "liveness".to_owned()), choices: schedule.clone() }
    }

    #[test]
    fn what_a_failure_needs_is_left() {
        let faults = (1..=40).flat_map(|turn| {
            [Topic::Fault, Topic::FaultTime, Topic::Victim].map(|topic| choice(topic, 0, turn))
        });
        let clients = (1..=6).flat_map(|client| (1..=30).map(move |turn| choice(Topic::Asks, client, turn)));
        let all = Schedule { choices: faults.chain(clients).chain([choice(Topic::Down, 1, 77)]).collect() };
        let run = |schedule: &Schedule| Ok::<_, ()>(fails(schedule));
        let (small, runs) = shrink(all.clone(), "liveness", 100, run).expect("no errors");
        assert_eq!(
            parts_of(&small).into_iter().collect::<Vec<_>>(),
            [Part::Fault(3), Part::Fault(9), Part::Client(2)]
        );
        assert!(runs < 60, "{runs} runs");
        let (same, runs) = shrink(all.clone(), "another check", 10, run).expect("no errors");
        assert_eq!((same, runs), (all, 10));
    }
}
