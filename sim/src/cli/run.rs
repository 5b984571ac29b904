//! `run`: many seeds.

use std::{
    collections::BTreeMap,
    num::NonZeroUsize,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use indicatif::ProgressBar;
use serde::Serialize;

use super::{
    CommandError, Seeds,
    engines::Engine,
    output::{self, Format},
    subject::Subject,
    whole,
};
use crate::{
    choice::Seeded,
    madsim::{
        launch::Build,
        outcome::{EXPECTED, EXPECTED_OF_TRANSACTIONS, Outcome},
    },
    runner::cpu_time,
};

/// Failures after which a run of the world stops.
const FAILURES_MAX: usize = 20;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The seeds to run: `0..1000`, or a single one.
    #[arg(long, default_value = "0..200")]
    seeds: Seeds,
    #[command(flatten)]
    subject: Subject,
    /// Threads, or processes with --engine madsim. They do not change a seed's run.
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// Run each seed this often and count the fastest, to measure speed on a busy machine.
    #[arg(long, value_name = "RUNS", default_value = "1")]
    fastest_of: NonZeroUsize,
    /// How results are printed.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

/// What came of all seeds.
#[derive(Debug, Default, Serialize)]
struct Report {
    seeds: u64,
    failures: Vec<Failure>,
    /// What so many seeds should have met: a failure too.
    never_met: Vec<&'static str>,
    simulated_seconds: f64,
    cpu_seconds: f64,
    events: u64,
    faults: BTreeMap<String, u64>,
    situations: BTreeMap<String, u64>,
}

#[derive(Debug, Serialize)]
struct Failure {
    seed: u64,
    check: String,
    replay: String,
    /// The command that shows it as a picture, where the engine can.
    #[serde(skip_serializing_if = "Option::is_none")]
    report: Option<String>,
    #[serde(skip)]
    message: String,
}

/// Situations, and how many seeds meet each for certain. A run without one proves less than it seems to.
fn expected(subject: &Subject, engine: Engine) -> Vec<(&'static str, u64)> {
    let mut expected = match engine {
        Engine::World => subject.machine().expected(),
        Engine::Madsim if subject.has_transactions() => [&EXPECTED[..], EXPECTED_OF_TRANSACTIONS].concat(),
        Engine::Madsim => EXPECTED.to_vec(),
    };
    expected.extend(subject.upgrade.then_some(("levels-raised-among-faults", 10)));
    expected
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let engine = arguments.subject.engine(&[])?;
    let tally = Tally::new(arguments, engine);
    match engine {
        Engine::World => run_in_world(arguments, tally),
        Engine::Madsim => run_in_madsim(arguments, tally),
    }?
    .conclude()
}

/// Runs the whole program, a process for each seed.
fn run_in_madsim<'a>(arguments: &Arguments, mut tally: Tally<'a>) -> Result<Tally<'a>, CommandError> {
    let engine = whole::engine(&arguments.subject, Build::Release)?;
    let seeds = arguments.seeds.0.clone();
    let launched = engine.run_all(seeds, arguments.jobs(), |outcome| tally.add(outcome));
    launched.map_err(CommandError::new)?;
    Ok(tally)
}

fn run_in_world<'a>(arguments: &Arguments, tally: Tally<'a>) -> Result<Tally<'a>, CommandError> {
    arguments.subject.begin()?;
    let seeds = arguments.seeds.0.clone();
    let next = AtomicU64::new(seeds.start);
    let tally = Mutex::new(tally);
    let work = || {
        while locked(&tally).report.failures.len() < FAILURES_MAX {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                break;
            }
            let runs = (0..arguments.fastest_of.get()).map(|_| outcome_in_world(&arguments.subject, seed));
            let fastest = runs.min_by(|one, other| one.cpu_seconds.total_cmp(&other.cpu_seconds));
            locked(&tally).add(fastest.expect("there is at least one run"));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs() {
            scope.spawn(work);
        }
    });
    Ok(tally.into_inner().unwrap_or_else(PoisonError::into_inner))
}

fn locked<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    // Whoever panics with it ends the program, once all threads did.
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

fn outcome_in_world(subject: &Subject, seed: u64) -> Outcome {
    let began = cpu_time();
    let outcome = subject.machine().run(Box::new(Seeded::new(seed)), subject.setup());
    let owned = |counts: BTreeMap<&str, u64>| {
        counts.into_iter().map(|(name, count)| (name.to_owned(), count)).collect()
    };
    Outcome {
        failure: outcome.violation.map(Into::into),
        simulated_seconds: outcome.simulated.as_secs_f64(),
        cpu_seconds: cpu_time().saturating_sub(began).as_secs_f64(),
        events: outcome.events,
        faults: owned(outcome.situations.faults()),
        situations: owned(outcome.situations.met()),
        ..Outcome::blank(seed)
    }
}

impl Arguments {
    fn jobs(&self) -> usize {
        let jobs = self.jobs.or_else(|| std::thread::available_parallelism().ok());
        jobs.map_or(1, NonZeroUsize::get)
    }
}

/// What came of the seeds so far.
struct Tally<'a> {
    arguments: &'a Arguments,
    engine: Engine,
    expected: Vec<(&'static str, u64)>,
    report: Report,
    bar: ProgressBar,
}

impl<'a> Tally<'a> {
    fn new(arguments: &'a Arguments, engine: Engine) -> Self {
        let seeds = &arguments.seeds.0;
        let bar = output::progress(
            "{wide_bar} {pos} of {len} seeds, {per_sec}, {msg}, {eta} left",
            seeds.end - seeds.start,
        );
        Self {
            arguments,
            engine,
            expected: expected(&arguments.subject, engine),
            report: Report::default(),
            bar,
        }
    }

    fn add(&mut self, outcome: Outcome) {
        let report = &mut self.report;
        report.seeds += 1;
        report.simulated_seconds += outcome.simulated_seconds;
        report.cpu_seconds += outcome.cpu_seconds;
        report.events += outcome.events;
        for (counts, more) in
            [(&mut report.faults, outcome.faults), (&mut report.situations, outcome.situations)]
        {
            for (name, count) in more {
                *counts.entry(name).or_default() += count;
            }
        }
        if let Some(failure) = outcome.failure {
            let command = |name: &str| self.arguments.subject.command(&format!("{name} {}", outcome.seed));
            report.failures.push(Failure {
                seed: outcome.seed,
                check: failure.check,
                replay: command("replay"),
                report: (self.engine == Engine::World).then(|| command("report")),
                message: failure.message,
            });
        }
        let (all, missing) = (self.expected.len(), self.missing(u64::MAX).len());
        let (simulated, faults) = (self.report.simulated_seconds, self.report.faults.values().sum::<u64>());
        self.bar.set_message(format!(
            "{simulated:.0} s simulated, {faults} faults, {} of {all} situations met",
            all - missing
        ));
        self.bar.inc(1);
    }

    /// What so many seeds should have met, and those so far have not.
    fn missing(&self, seeds: u64) -> Vec<&'static str> {
        let Report { faults, situations, .. } = &self.report;
        let met =
            |name: &&str| [faults, situations].iter().any(|counts| counts.get(*name).is_some_and(|&n| n > 0));
        let expected = self.expected.iter().filter(|(_, within)| *within <= seeds);
        expected.map(|(name, _)| *name).filter(|name| !met(name)).collect()
    }

    fn concluded(mut self) -> Report {
        self.bar.finish_and_clear();
        if !self.arguments.subject.benchmark {
            self.report.never_met = self.missing(self.report.seeds);
        }
        self.report.failures.sort_by_key(|failure| failure.seed);
        self.report
    }

    /// Tells what failed, prints the report, and says whether all is well.
    fn conclude(self) -> Result<(), CommandError> {
        let arguments = self.arguments;
        let report = self.concluded();
        for Failure { seed, check, message, replay, report } in &report.failures {
            output::message(&format!("seed {seed} failed: {check}\n  {message}\n  replay: {replay}"));
            if let Some(command) = report {
                output::message(&format!("  as a page: {command}"));
            }
        }
        let skipped = arguments.seeds.0.end - arguments.seeds.0.start - report.seeds;
        if skipped > 0 {
            let failed = report.failures.len();
            output::message(&format!("stopped after {failed} failures: {skipped} seeds were not run"));
        }
        if !report.never_met.is_empty() {
            output::message(&format!("{} seeds never met: {}", report.seeds, report.never_met.join(", ")));
        }
        let printed = print(&report, arguments.output);
        if report.failures.is_empty() && report.never_met.is_empty() {
            printed
        } else {
            Err(CommandError::Failed)
        }
    }
}

fn print(report: &Report, format: Format) -> Result<(), CommandError> {
    if format == Format::Json {
        return output::json(report);
    }
    let per_cpu = |amount: f64| amount / report.cpu_seconds.max(f64::MIN_POSITIVE);
    let mut lines = Vec::new();
    for (title, counts) in [("faults", &report.faults), ("met", &report.situations)] {
        lines.push(format!("{title}:"));
        let met = counts.iter().filter(|(_, count)| **count > 0);
        lines.extend(met.map(|(name, count)| format!("  {count:>12}  {name}")));
        lines.push(String::new());
    }
    lines.extend([
        format!(
            "{:.0} simulated seconds in {:.1} CPU seconds: {:.0} to 1, {:.0} events a CPU second",
            report.simulated_seconds,
            report.cpu_seconds,
            per_cpu(report.simulated_seconds),
            per_cpu(report.events as f64)
        ),
        format!("{} seeds, {} failed", report.seeds, report.failures.len()),
    ]);
    output::lines(lines)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    /// What many seeds come to that each meet all that is expected, but for one thing.
    fn many_without(engine: Engine, absent: &str) -> Report {
        let Line { arguments } = Line::parse_from(["run", "--seeds", "0..2000"]);
        let mut tally = Tally::new(&arguments, engine);
        let met = tally.expected.iter().map(|(name, _)| *name).filter(|name| *name != absent);
        let situations: BTreeMap<_, _> = met.map(|name| (name.to_owned(), 1)).collect();
        for seed in 0..2_000 {
            tally.add(Outcome { situations: situations.clone(), ..Outcome::blank(seed) });
        }
        tally.concluded()
    }

    #[test]
    fn what_many_seeds_never_meet_is_named() {
        for engine in [Engine::World, Engine::Madsim] {
            assert_eq!(many_without(engine, "purges").never_met, ["purges"]);
            assert_eq!(many_without(engine, "").never_met, [""; 0]);
        }
    }
}
