//! `run`: many seeds.

use std::{
    collections::BTreeMap,
    num::NonZeroUsize,
    sync::{Mutex, MutexGuard, PoisonError},
};

use serde::Serialize;

use kotoba_base::InsertAll as _;

use super::{
    CommandError, Seeds,
    budget::Budget,
    coverage,
    engines::Engine,
    failure::{self, Failure},
    output::{self, Format},
    program,
    progress::Progress,
    subject::Subject,
    whole,
};
use crate::{
    choice::{Seeded, Source},
    madsim::{launch::Build, outcome::Outcome},
    runner::cpu_time,
};

/// Failures after which a run of the world, or a part of the suite, stops.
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
    /// Fail unless these situations or faults are met, however few seeds run.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    require: Vec<String>,
    /// How results are printed.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

/// The summary of all seeds.
#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) seeds: u64,
    failures: Vec<FailedSeed>,
    /// Situations that this many seeds should have reached but did not, which is a failure too.
    never_met: Vec<String>,
    pub(super) simulated_seconds: f64,
    cpu_seconds: f64,
    events: u64,
    faults: BTreeMap<String, u64>,
    situations: BTreeMap<String, u64>,
}

#[derive(Debug, Serialize)]
struct FailedSeed {
    seed: u64,
    check: String,
    replay: String,
    /// The command for its HTML report, if the engine has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    report: Option<String>,
    #[serde(skip)]
    message: String,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let report = simulate(arguments, None)?;
    let printed = print(&report, arguments.output);
    let skipped = arguments.seeds.0.end - arguments.seeds.0.start - report.seeds;
    if skipped > 0 {
        let failed = report.failures.len();
        output::message(&format!("stopped after {failed} failures: {skipped} seeds were not run"));
    }
    failure::check(report.failures(arguments)).and(printed)
}

/// Runs the seeds in order until the budget is spent. The first seed always runs.
pub(super) fn simulate(arguments: &Arguments, budget: Option<Budget>) -> Result<Report, CommandError> {
    let Arguments { subject, seeds: Seeds(seeds), .. } = arguments;
    let engine = subject.engine(&[])?;
    match engine {
        Engine::World => subject.begin()?,
        Engine::Madsim => drop(whole::engine(subject, Build::Release)?),
    }
    let run_seed = |seed| match engine {
        Engine::Madsim => whole::engine(subject, Build::Release)?.run(seed).map_err(CommandError::new),
        Engine::World => {
            let runs = (0..arguments.fastest_of.get())
                .map(|_| Outcome { seed, ..outcome_in_world(subject, Box::new(Seeded::new(seed))) });
            let fastest = runs.min_by(|one, other| one.cpu_seconds.total_cmp(&other.cpu_seconds));
            Ok(fastest.expect("there is at least one run"))
        }
    };
    let progress = Progress::start("seeds", budget.is_none().then_some(seeds.end - seeds.start));
    let tally = Mutex::new(Tally::new(arguments, engine, progress));
    let stops_early = engine == Engine::World || budget.is_some();
    let is_over = || {
        budget.is_some_and(Budget::is_spent)
            || (stops_early && locked(&tally).report.failures.len() >= FAILURES_MAX)
    };
    let pending = Mutex::new(seeds.clone().take_while(|seed| *seed == seeds.start || !is_over()));
    let work = || loop {
        let Some(seed) = locked(&pending).next() else { return Ok(()) };
        let outcome = run_seed(seed)?;
        locked(&tally).add(subject, outcome);
    };
    std::thread::scope(|scope| -> Result<(), CommandError> {
        let workers: Vec<_> = (0..arguments.jobs()).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("panics of a run are caught"))
    })?;
    Ok(tally.into_inner().unwrap_or_else(PoisonError::into_inner).concluded())
}

fn locked<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic under this lock ends the program anyway, once all threads have ended.
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a source on the fast engine. The caller fills in the seed, if there is one.
pub(super) fn outcome_in_world(subject: &Subject, source: Box<dyn Source>) -> Outcome {
    let began = cpu_time();
    let outcome = subject.machine().run(source, subject.setup());
    let owned = |counts: BTreeMap<&str, u64>| {
        counts.into_iter().map(|(name, count)| (name.to_owned(), count)).insert_all()
    };
    Outcome {
        failure: outcome.violation.map(Into::into),
        simulated_seconds: outcome.simulated.as_secs_f64(),
        cpu_seconds: cpu_time().saturating_sub(began).as_secs_f64(),
        events: outcome.events,
        trace: format!("{:016x}", outcome.hash),
        faults: owned(outcome.situations.faults()),
        situations: owned(outcome.situations.met()),
        ..Outcome::blank(0)
    }
}

impl Report {
    pub(super) fn fault_count(&self) -> u64 {
        self.faults.values().sum()
    }

    /// Missing coverage, then each failed seed.
    pub(super) fn failures(&self, arguments: &Arguments) -> Vec<Failure> {
        let uncovered = (!self.never_met.is_empty()).then(|| {
            let seeds = arguments.seeds.0.start..arguments.seeds.0.start + self.seeds;
            let names = program::quoted(&self.never_met.join(","));
            Failure {
                reason: format!(
                    "coverage failed: {} seeds never met: {}",
                    self.seeds,
                    self.never_met.join(", ")
                ),
                replay: arguments.subject.command(&format!("run --seeds {seeds:?} --require {names}")),
            }
        });
        let failed = self.failures.iter().map(|FailedSeed { seed, check, message, replay, report }| {
            let page = report.as_ref().map(|command| format!("\n  as a page: {command}")).unwrap_or_default();
            Failure {
                reason: format!("seed {seed} failed: {check}\n  {message}{page}"),
                replay: replay.clone(),
            }
        });
        uncovered.into_iter().chain(failed).collect()
    }
}

impl Arguments {
    pub(super) fn new(seeds: Seeds, subject: Subject, jobs: Option<NonZeroUsize>) -> Self {
        Self {
            seeds,
            subject,
            jobs,
            fastest_of: NonZeroUsize::MIN,
            require: Vec::new(),
            output: Format::Table,
        }
    }

    fn jobs(&self) -> usize {
        let jobs = self.jobs.or_else(|| std::thread::available_parallelism().ok());
        jobs.map_or(1, NonZeroUsize::get)
    }
}

/// The running totals.
struct Tally<'a> {
    engine: Engine,
    expected: BTreeMap<&'a str, u64>,
    report: Report,
    progress: Progress,
}

impl<'a> Tally<'a> {
    fn new(arguments: &'a Arguments, engine: Engine, progress: Progress) -> Self {
        let mut expected: BTreeMap<&str, u64> =
            coverage::thresholds(&arguments.subject, engine).into_iter().insert_all();
        expected.extend(arguments.require.iter().map(|name| (name.as_str(), 0)));
        Self { engine, expected, report: Report::default(), progress }
    }

    fn add(&mut self, subject: &Subject, outcome: Outcome) {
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
            let command = |name: &str| subject.command(&format!("{name} {}", outcome.seed));
            report.failures.push(FailedSeed {
                seed: outcome.seed,
                check: failure.check,
                replay: command("replay"),
                report: (self.engine == Engine::World).then(|| command("report")),
                message: failure.message,
            });
        }
        let (all, missing) = (self.expected.len(), self.missing(u64::MAX).len());
        let (simulated, faults) = (self.report.simulated_seconds, self.report.fault_count());
        let (failed, met) = (self.report.failures.len(), all - missing);
        self.progress.bar.set_message(format!(
            "({failed} failed, {simulated:.0} s simulated, {faults} faults, {met} of {all} situations met)"
        ));
        self.progress.bar.inc(1);
    }

    /// The situations that this many seeds should have reached, and that have not occurred yet.
    fn missing(&self, seeds: u64) -> Vec<&'a str> {
        let Report { faults, situations, .. } = &self.report;
        let met =
            |name: &&str| [faults, situations].iter().any(|counts| counts.get(*name).is_some_and(|&n| n > 0));
        let expected = self.expected.iter().filter(|(_, within)| **within <= seeds);
        expected.map(|(name, _)| *name).filter(|name| !met(name)).collect()
    }

    fn concluded(mut self) -> Report {
        self.report.never_met = self.missing(self.report.seeds).into_iter().map(str::to_owned).collect();
        self.report.failures.sort_by_key(|failure| failure.seed);
        self.report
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
    let uncovered = if report.never_met.is_empty() { "" } else { ", but expected situations were never met" };
    lines.extend([
        format!(
            "{:.0} simulated seconds in {:.1} CPU seconds: {:.0} to 1, {:.0} events a CPU second",
            report.simulated_seconds,
            report.cpu_seconds,
            per_cpu(report.simulated_seconds),
            per_cpu(report.events as f64)
        ),
        format!("{} seeds, {} failed{uncovered}", report.seeds, report.failures.len()),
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

    /// The situations reported as never met when `seeds` seeds meet all but `absent`.
    fn never_met(engine: Engine, seeds: u64, absent: &str) -> Vec<String> {
        let Line { arguments } = Line::parse_from(["run"]);
        let mut tally = Tally::new(&arguments, engine, Progress::start("seeds", None));
        let met = tally.expected.keys().filter(|name| **name != absent);
        let situations = met.map(|name| ((*name).to_owned(), 1)).collect();
        tally.add(&arguments.subject, Outcome { situations, ..Outcome::blank(0) });
        tally.report.seeds = seeds;
        tally.concluded().never_met
    }

    #[test]
    fn a_missing_situation_fails_only_a_run_large_enough_to_expect_it() {
        for (engine, absent, small, large) in [
            (Engine::World, "purges", 20, 200),
            (Engine::World, "writes-misdirected", 1_000, 2_500),
            (Engine::World, "reads-by-inherited-lease", 2_500, 20_000),
            (Engine::Madsim, "purges", 20, 200),
        ] {
            assert_eq!(never_met(engine, small, absent), [""; 0]);
            assert_eq!(never_met(engine, large, absent), [absent]);
            assert_eq!(never_met(engine, large, ""), [""; 0]);
        }
    }
}
