//! The work limit of a run: a livelock is a failed check, not a hang.

use super::World;
use crate::{check::Check, machine::StateMachine};

/// The maximum number of steps in a run.
const STEPS_MAX: u64 = 2_000_000;
/// The limit for each operation, in runs with very busy clients. One takes about five.
const STEPS_PER_OPERATION_MAX: u64 = 20;
/// The maximum number of steps and core outputs without simulated time advancing.
const WORK_PER_INSTANT_MAX: u64 = 200_000;

impl<M: StateMachine> World<M> {
    /// Counts an event or a tick.
    pub(super) fn count_step(&mut self) {
        self.steps += 1;
        let most = STEPS_MAX.max(self.clients.history.operations.len() as u64 * STEPS_PER_OPERATION_MAX);
        if self.steps > most {
            self.fail(Check::Bounds, format!("livelock: more than {most} steps"));
        }
        self.count_work();
    }

    /// Counts work that takes no simulated time.
    pub(super) fn count_work(&mut self) {
        let (instant, work) = self.instant_work;
        self.instant_work = (self.now, if instant == self.now { work + 1 } else { 0 });
        if work == WORK_PER_INSTANT_MAX {
            self.fail(Check::Bounds, format!("livelock: {work} steps while time stands still"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        choice::Chooser,
        machine::{ExactlyOnce, Registers},
        profile::Scale,
        trace::Trace,
    };

    #[test]
    fn busy_clients_raise_the_limit_of_steps() {
        let mut world = World::<ExactlyOnce<Registers>>::new(Chooser::calm(), Scale::Drawn, Trace::hashing());
        world.run();
        let operation = world.clients.history.operations[0].clone();
        for (operations, is_livelock) in [(200_000, false), (1_000, true)] {
            world.clients.history.operations = vec![operation.clone(); operations];
            world.steps = STEPS_MAX;
            world.count_step();
            assert_eq!(world.violation().is_some(), is_livelock);
        }
    }

    #[test]
    fn a_timer_that_is_always_due_fails_the_run() {
        let mut world = World::<ExactlyOnce<Registers>>::new(Chooser::calm(), Scale::Drawn, Trace::hashing());
        // No process runs yet, so nothing resets this timer.
        world.wakes[0] = 0;
        world.run();
        let violation = world.violation().expect("the run ends");
        assert_eq!(violation.to_string(), "bounds: livelock: 200000 steps while time stands still");
    }
}
