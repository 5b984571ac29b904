//! The write-ahead log alone: its writer, cache, reader and recovery, against a model that knows every byte.
//!
//! A cluster repairs or hides much of what its log gets wrong. Here every read and every recovery must give exactly what the model
//! has, and damage must cost no more than `docs/internals/wal-format.md` says.

mod borrowed;
mod damage;
mod model;
mod reads;
mod restart;
mod world;
mod writes;

use std::time::Duration;

use self::world::World;
use crate::{
    choice::{Chooser, Source},
    runner::{Outcome, Reading, caught},
    situations::{Situation, Situations},
    trace::Trace,
};

/// The situations that 200 seeds must reach.
pub(crate) const EXPECTED: [Situation; 14] = [
    Situation::WriteAnswered,
    Situation::ReadAnswered,
    Situation::ReadFromDisk,
    Situation::GatherFailed,
    Situation::Crashed,
    Situation::CrashedWriting,
    Situation::DiedAlone,
    Situation::FlushFailed,
    Situation::DiskFull,
    Situation::TornTail,
    Situation::Spoilt,
    Situation::Mended,
    Situation::Damaged,
    Situation::DamageFound,
];

/// Runs the choices of a source.
pub(crate) fn run(source: Box<dyn Source>, mut trace: Trace) -> Reading {
    let (mut situations, mut now) = (Situations::default(), 0);
    let running = || World::open(Chooser::new(source), &mut trace, &mut situations, &mut now)?.run();
    let violation = caught(running).unwrap_or_else(Err).err();
    let simulated = Duration::from_nanos(now);
    let outcome = Outcome { violation, hash: trace.hash(), events: trace.events(), simulated, situations };
    Reading { outcome, trace, history: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choice::{Recorded, Schedule, Seeded};

    #[test]
    fn seeds_pass_and_repeat_themselves() {
        for seed in 0..20 {
            let [one, other] = [(); 2].map(|()| run(Box::new(Seeded::new(seed)), Trace::hashing()).outcome);
            assert_eq!((one.violation, one.hash), (None, other.hash), "seed {seed}");
            assert!(one.situations.of(Situation::WriteAnswered) > 0, "seed {seed}");
        }
    }

    #[test]
    fn the_run_without_choices_passes() {
        let run = run(Box::new(Recorded::new(&Schedule::default())), Trace::hashing());
        assert_eq!(run.outcome.violation, None);
    }
}
