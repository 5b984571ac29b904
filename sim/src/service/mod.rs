//! Simulates your own service from a plain `#[test]`: the real `Service` and `Client`, under faults of processes, disks and the network.
//!
//! `docs/engine/your-own-state-machine.md` has an example.

mod actor;
mod audit;
mod disk;
#[cfg(feature = "database")]
pub(crate) mod leases;
mod member;
mod report;
mod world;

use std::{any::Any, fmt, marker::PhantomData, ops::Range, sync::Arc};

use kotoba_db_cluster::service::{ServiceError, Settings, application::Application};

pub use self::{actor::Actor, disk::Disk};
use self::{
    actor::{Script, script},
    member::{Program, program},
};

/// The seeds of a test that names none.
const SEEDS: u64 = 40;

/// An [`Application`] that the simulator can compare. Its `Debug` text must show the replicated state, and nothing that differs between
/// replicas. The order within maps and sets does not matter.
pub trait Simulated:
    Application<Query: serde::de::DeserializeOwned, Reply: fmt::Debug> + fmt::Debug + 'static
{
}

impl<M: Application<Query: serde::de::DeserializeOwned, Reply: fmt::Debug> + fmt::Debug + 'static> Simulated
    for M
{
}

/// A test of a machine in memory.
pub fn service<M: Simulated + Default>() -> Test<M> {
    service_with(|_| M::default())
}

/// A test of the machine that `open` returns at each start. It may keep its state on the member's [`Disk`].
pub fn service_with<M: Simulated>(open: impl Fn(Disk) -> M + Send + Sync + 'static) -> Test<M> {
    let plan = Plan {
        programs: vec![program(open)],
        scripts: Vec::new(),
        checks: Vec::new(),
        seeds: 0..SEEDS,
        configure: |_| {},
        has_downgrades: false,
    };
    Test { plan, machine: PhantomData }
}

/// A simulation test that is being set up. [`run`](Self::run) runs it.
#[must_use = "a test does nothing until `run` is called"]
pub struct Test<M> {
    plan: Plan,
    machine: PhantomData<fn() -> M>,
}

/// Returns how many records it has checked.
type HistoryCheck = Box<dyn Fn(&[Box<dyn Any>]) -> Result<usize, String> + Sync>;

struct Plan {
    /// The versions that each member runs in turn.
    programs: Vec<Program>,
    /// One for each client.
    scripts: Vec<Script>,
    checks: Vec<HistoryCheck>,
    seeds: Range<u64>,
    configure: fn(&mut Settings),
    /// A member may restart with an earlier program.
    has_downgrades: bool,
}

impl<M: Simulated> Test<M> {
    /// Runs the seeds from 0 to `count`, instead of 40. The environment variable `KOTOBA_SEED` selects a single one.
    pub fn seeds(mut self, count: u64) -> Self {
        self.plan.seeds = 0..count;
        self
    }

    /// Changes the members' settings, after the simulator has drawn them.
    pub fn settings(mut self, configure: fn(&mut Settings)) -> Self {
        self.plan.configure = configure;
        self
    }

    /// Adds clients, each of which calls `work` again and again. It may fail under faults, but some client's must succeed once they have
    /// ended. It may wait only for its [`Actor`].
    pub fn clients(
        mut self,
        count: usize,
        work: impl AsyncFn(&Actor<M>) -> Result<(), ServiceError> + Send + Sync + 'static,
    ) -> Self {
        let work = Arc::new(work);
        self.plan.scripts.extend((0..count).map(|_| script(Arc::clone(&work))));
        self
    }

    /// Upgrades the members to another machine, one by one among the faults. Clients that are added from here on use its types.
    pub fn upgrade_to<N: Simulated + Default>(self) -> Test<N> {
        self.upgrade_with(|_| N::default())
    }

    /// Like [`upgrade_to`](Self::upgrade_to), for the machine that `open` returns.
    pub fn upgrade_with<N: Simulated>(mut self, open: impl Fn(Disk) -> N + Send + Sync + 'static) -> Test<N> {
        self.plan.programs.push(program(open));
        Test { plan: self.plan, machine: PhantomData }
    }

    /// Checks, at the end of each run, all values of type `R` that clients have [recorded](Actor::record), in the order of time. The check
    /// fails by a panic, as with `assert!`. The test also fails if no run records such a value.
    pub fn check<R: Clone + 'static>(mut self, check: impl Fn(&[R]) + Sync + 'static) -> Self {
        self.plan.checks.push(Box::new(move |history| {
            let records =
                Vec::from_iter(history.iter().filter_map(|record| record.downcast_ref::<R>()).cloned());
            crate::outcome::caught(|| check(&records))
                .map(|()| records.len())
                .map_err(|violation| violation.message)
        }));
        self
    }

    /// Runs the seeds.
    ///
    /// # Panics
    /// At the first seed that fails: with the cause, the events of the smallest run that fails alike, and the command that repeats it.
    #[track_caller]
    pub fn run(self) {
        if let Err(failure) = self.try_run() {
            panic!("{failure}");
        }
    }

    /// Like [`run`](Self::run), but returns the failure.
    ///
    /// # Errors
    /// The text with which `run` would panic.
    pub fn try_run(self) -> Result<(), String> {
        report::run_seeds(&self.plan)
    }
}

impl<M> fmt::Debug for Test<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Test").field("seeds", &self.plan.seeds).finish_non_exhaustive()
    }
}
