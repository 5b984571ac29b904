//! `Member` and `Host` as an application runs them: through their public API, with their own scheduler and wire format.
//!
//! The [world](crate::world) is a white-box test that drives the engine below them in any order. This black-box test checks only what the
//! guide promises: outcomes, timeouts, and the commands that a state machine is given.

mod contracts;
mod journal;
mod process;
mod recovery;
mod refusals;
mod requests;
mod world;

use self::world::World;
use crate::{
    choice::{Chooser, Source},
    outcome::{Reading, caught},
    situations::Situation,
    trace::Trace,
};

/// The situations that 200 seeds must reach.
pub(crate) const EXPECTED: [Situation; 14] = [
    Situation::Elected,
    Situation::WriteAnswered,
    Situation::ReadAnswered,
    Situation::GivenUp,
    Situation::RefusedBusy,
    Situation::Purged,
    Situation::SnapshotInstalled,
    Situation::MembersChanged,
    Situation::HandedOver,
    Situation::Crashed,
    Situation::CrashedWriting,
    Situation::FlushFailed,
    Situation::DiskFull,
    Situation::Partitioned,
];

/// Runs the choices of a source.
pub(crate) fn run(source: Box<dyn Source>, trace: Trace) -> Reading {
    let mut world = World::new(Chooser::new(source), trace);
    let violation = caught(|| world.run()).unwrap_or_else(Err).err();
    world.cluster.finish(violation)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choice::{Recorded, Schedule, Seeded};

    #[test]
    fn seeds_pass_and_repeat_themselves() {
        for seed in 0..10 {
            let [one, other] = [(); 2].map(|()| run(Box::new(Seeded::new(seed)), Trace::hashing()).outcome);
            assert_eq!((one.violation, one.hash), (None, other.hash), "seed {seed}");
            assert!(one.situations.of(Situation::WriteAnswered) > 0, "seed {seed}");
        }
    }

    #[test]
    fn the_calmest_run_passes() {
        let calm = run(Box::new(Recorded::new(&Schedule::default())), Trace::hashing());
        assert_eq!(calm.outcome.violation, None);
    }
}
