//! Transactions over two or three partitions, at random.
//!
//! The code of [`kotoba_db_cluster::txn`] runs as it is. What carries it out is modelled: a partition is a log whose leader may
//! die, and any replica that has applied enough answers readers. Coordinators die at any step, answers are lost, entries
//! arrive again much later, and a time-out may come at any moment.

/// Whether a bug is planted in what is modelled here: the checks must notice those as well.
#[cfg(kotoba_mutants)]
macro_rules! mutant {
    ($id:ident) => {
        kotoba_db_cluster::mutants::active() == Some(kotoba_db_cluster::mutants::Mutant::$id)
    };
}
#[cfg(not(kotoba_mutants))]
macro_rules! mutant {
    ($id:ident) => {
        false
    };
}

mod clients;
pub(crate) mod event;
pub(crate) mod judge;
mod leaders;
mod model;
mod oracle;
mod partition;
pub(crate) mod rows;
mod tasks;
mod totals;

use std::{collections::BTreeMap, rc::Rc, time::Duration};

use kotoba_db_cluster::txn::Reach;

use self::{
    model::{Model, World, nanos},
    tasks::Task,
};
use crate::{
    check::{Check, Verdict, Violation},
    choice::{Chooser, Recorder, Source, Topic},
    runner::{Outcome, caught},
    shrink::{Attempt, Waits},
    situations::Situation,
    trace::{self, Trace},
};

/// More than any run needs that makes progress.
const STEPS_MAX: u64 = 300_000;
/// When the faults are over, whatever clients do.
const TROUBLED_STEPS: u64 = 20_000;

/// What runs meet for certain, and within how many seeds.
pub(crate) const EXPECTED: [(Situation, u64); 8] = [
    (Situation::Elected, 200),
    (Situation::Repeated, 200),
    (Situation::TransactionCommitted, 200),
    (Situation::TransactionAborted, 200),
    (Situation::LockedRowRead, 200),
    (Situation::LocksRemoved, 200),
    (Situation::CoordinatorDied, 200),
    (Situation::EdgeRefused, 5_000),
];

/// A run that was read.
pub(crate) struct Reading {
    pub(crate) outcome: Outcome,
    pub(crate) trace: Trace,
    /// What clients did and saw, a line of JSON for each operation.
    pub(crate) history: Vec<u8>,
}

/// Runs the choices of a source.
pub(crate) fn run(source: impl Source + 'static, trace: Trace) -> Reading {
    let model = Rc::new(Model::new(World::new(Chooser::new(source), trace)));
    let verdict = caught(|| Run::new(&model).go());
    let violation = verdict.unwrap_or_else(Err).err();
    let world = Rc::into_inner(model).expect("nobody is left in the run").into_world();
    let outcome = Outcome {
        violation,
        hash: world.trace.hash(),
        events: world.trace.events(),
        simulated: Duration::from_nanos(nanos(world.time)),
        situations: world.situations,
    };
    let mut history = Vec::new();
    for event in &world.events {
        serde_json::to_writer(&mut history, event).expect("plain data");
        history.push(b'\n');
    }
    Reading { outcome, trace: world.trace, history }
}

/// The same, for whoever makes it small.
pub(crate) fn attempt(source: impl Source + 'static) -> Attempt {
    let (recorder, notes) = Recorder::new(source);
    let Outcome { violation, events, simulated, .. } = run(recorder, Trace::hashing()).outcome;
    Attempt {
        check: violation.map(|violation| violation.check),
        choices: notes.timed(),
        waits: Waits::default(),
        events,
        at: simulated.as_nanos() as u64,
    }
}

struct Run<'a> {
    model: &'a Rc<Model>,
    /// Clients, and what they have begun.
    tasks: Vec<Task>,
    /// What leaders do for ever.
    leaders: Vec<Task>,
    partitions: usize,
    /// Leaders that die, in a thousand steps.
    deaths: u32,
    /// Whose turn it is where nothing else is chosen.
    turn: usize,
}

impl<'a> Run<'a> {
    fn new(model: &'a Rc<Model>) -> Self {
        let clients = [3, 4, 6][model.below(Topic::Profile, 2, 3) as usize];
        let deaths = [0, 2, 5][model.below(Topic::Profile, 3, 3) as usize];
        let partitions = model.with(|world| world.partitions.len());
        let clients = (0..clients).map(|client| Task::new(clients::client(Rc::clone(model), client, 6)));
        let leaders = (0..partitions).flat_map(|place| {
            [
                Task::new(leaders::lead(Rc::clone(model), place)),
                Task::new(leaders::tidy(Rc::clone(model), place)),
            ]
        });
        Self { model, tasks: clients.collect(), leaders: leaders.collect(), partitions, deaths, turn: 0 }
    }

    fn go(mut self) -> Verdict {
        while !self.tasks.is_empty() || !self.is_settled() {
            let time = self.model.with(|world| {
                world.time += 1;
                world.choices.now(nanos(world.time));
                world.time
            });
            if time > STEPS_MAX {
                return Err(Violation::new(Check::Liveness, "somebody waits for ever"));
            }
            self.step(time < TROUBLED_STEPS && !self.tasks.is_empty())?;
        }
        self.model.with(|world| {
            let rows: BTreeMap<_, _> = (0..world.rows)
                .map(|row| (row, world.partitions[world.place(row)].newest().newest(row)))
                .collect();
            totals::check(&world.events, &rows)?;
            judge::judge(&world.events, &rows)?;
            world.partitions.iter().try_for_each(|partition| partition.has_kept_snapshots(world.rows))
        })
    }

    /// Everything is applied, and nothing is locked or remembered of a transaction.
    fn is_settled(&self) -> bool {
        self.model.with(|world| {
            world.partitions.iter().all(|partition| {
                let rows = partition.newest();
                partition.applied() == partition.length() && rows.locked.is_empty() && rows.records.is_empty()
            })
        })
    }

    fn step(&mut self, is_troubled: bool) -> Verdict {
        self.model.with(|world| {
            if world.time == world.cut_off_until {
                world.elect(0, 0);
                world.say(trace::Kind::Role, Some(0), || "has another leader, and no entries".to_owned());
            }
        });
        if is_troubled && self.model.with(|world| world.choices.chance(Topic::Crash, 0, self.deaths)) {
            self.elect();
            return Ok(());
        }
        let all = self.partitions + 1 + self.leaders.len() + self.tasks.len();
        let who = match self.model.below(Topic::Scheduling, 0, 1_000) {
            // Everybody in turn.
            0 => {
                self.turn += 1;
                self.turn % all
            }
            1..350 => self.one_of(0, self.partitions),
            350..450 => self.one_of(self.partitions + 1, self.leaders.len()),
            450..490 => self.partitions,
            490..495 if is_troubled => {
                self.repeat();
                return Ok(());
            }
            _ => self.one_of(all - self.tasks.len(), self.tasks.len()),
        };
        self.let_go_on(who)
    }

    fn one_of(&self, first: usize, count: usize) -> usize {
        first + self.model.below(Topic::Scheduling, 1, count.max(1) as u64) as usize
    }

    fn let_go_on(&mut self, who: usize) -> Verdict {
        let Some(who) = who.checked_sub(self.partitions) else { return self.apply(who) };
        let Some(who) = who.checked_sub(1) else {
            self.model.with(|world| world.numbers.go_on());
            return Ok(());
        };
        match who.checked_sub(self.leaders.len()) {
            None => _ = self.leaders[who].go_on(),
            Some(task) => {
                if self.tasks.get_mut(task).is_some_and(Task::go_on) {
                    // In order, so that a turn stays what it is.
                    drop(self.tasks.remove(task));
                }
            }
        }
        self.tasks.extend(self.model.take_begun());
        Ok(())
    }

    fn apply(&self, place: usize) -> Verdict {
        self.model.with(|world| {
            let (time, drawn) = (world.time, world.numbers.last);
            if place == 0 && time < world.cut_off_until {
                return Ok(());
            }
            let partition = &mut world.partitions[place];
            let Some((entry, outcome)) = partition.apply() else { return Ok(()) };
            world.trace.event(nanos(time), place as u32, &(entry, outcome));
            let text =
                if world.trace.is_read() { format!("applies {entry:?}: {outcome:?}") } else { String::new() };
            let clock = partition.newest().clock;
            world.say(trace::Kind::Commit, Some(place as u32), || text);
            if clock > drawn {
                let what = format!("partition {place} has clock {clock}, and the oracle is at {drawn}");
                return Err(Violation::new(Check::Invariant, what));
            }
            Ok(())
        })
    }

    /// A leader dies, and takes with it what was not applied, or a part of that.
    fn elect(&self) {
        let place = self.one_of(0, self.partitions + 1);
        self.model.with(|world| {
            let place = world.away.unwrap_or(place);
            world.situations.count(Situation::Elected);
            if place == world.partitions.len() {
                let waiting = world.numbers.waiting();
                let lost = world.choices.below(Topic::Crash, 1, waiting as u64 + 1) as usize;
                return world.numbers.elect(waiting - lost);
            }
            let partition = &world.partitions[place];
            let waiting = partition.length() - partition.applied();
            // All is kept where nothing is chosen.
            let lost = world.choices.below(Topic::Crash, 1, waiting as u64 + 1) as usize;
            world.elect(place, waiting - lost);
            world.say(trace::Kind::Role, Some(place as u32), || {
                format!("has another leader, and {lost} entries less")
            });
        });
    }

    /// An entry arrives again, maybe much later.
    fn repeat(&self) {
        self.model.with(|world| {
            let count = world.sent.len() as u64;
            let which = world.choices.below(Topic::Replay, 0, count.max(1)) as usize;
            let Some((to, request, entry)) = world.sent.get(which).cloned() else { return };
            if world.partitions[to].gate.takes_writes() {
                world.propose(to, request, entry, Reach::All);
                world.situations.count(Situation::Repeated);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choice::Seeded;

    #[test]
    fn seeds_pass_and_repeat_themselves() {
        let mut committed = 0;
        for seed in 0..40 {
            let [one, other] = [(); 2].map(|()| run(Seeded::new(seed), Trace::hashing()).outcome);
            assert_eq!(one.violation, None, "seed {seed}");
            assert_eq!(one.hash, other.hash, "seed {seed}");
            committed += one.situations.of(Situation::TransactionCommitted);
        }
        assert!(committed > 100, "{committed}");
    }

    #[test]
    fn the_calmest_run_passes() {
        let calm = run(crate::choice::Recorded::new(&crate::choice::Schedule::default()), Trace::hashing());
        assert_eq!(calm.outcome.violation, None);
    }
}
