//! `availability`: clients must ride through one lasting fault.

use std::{
    num::NonZeroUsize,
    sync::{Mutex, PoisonError, mpsc},
    thread,
};

use super::{
    CommandError, Seeds,
    failure::{self, Failure},
    output, program,
    subject::Subject,
    whole,
};
use crate::madsim::{
    launch::{Build, LoggedRun},
    scenarios::{FAULT_SECONDS, Scenario},
};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// Scenarios by name or by parts of it, such as link-cut/both/3/leader, disk-slow or control/5. All by default.
    #[arg(value_name = "SCENARIO")]
    filters: Vec<String>,
    /// Seeds for each scenario. A seed decides severity, TLS and scheduling.
    #[arg(long, default_value = "0")]
    seeds: Seeds,
    /// How long the fault lasts, in simulated seconds.
    #[arg(long, default_value_t = FAULT_SECONDS, value_parser = clap::value_parser!(u64).range(15..=900))]
    fault_seconds: u64,
    /// Print each run's events: faults, verdicts, changes of leader and clients' errors.
    #[arg(long)]
    events: bool,
    /// Print the names of the scenarios and run nothing.
    #[arg(long)]
    list: bool,
    /// Parallel runs, one per core by default.
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let scenarios = select(&arguments.filters)?;
    if arguments.list {
        return output::lines(scenarios);
    }
    let engine = whole::engine(&Subject::default(), Build::Release)?;
    let runs =
        arguments.seeds.0.clone().flat_map(|seed| scenarios.iter().map(move |&scenario| (scenario, seed)));
    let runs = Mutex::new(runs);
    let next = || runs.lock().unwrap_or_else(PoisonError::into_inner).next();
    let jobs = arguments.jobs.or_else(|| thread::available_parallelism().ok()).map_or(1, NonZeroUsize::get);
    let mut failures = Vec::new();
    let printed = thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for _ in 0..jobs {
            let (sender, engine, next) = (sender.clone(), &engine, &next);
            scope.spawn(move || {
                while let Some((scenario, seed)) = next() {
                    let logged =
                        engine.clone().in_scenario(scenario, arguments.fault_seconds).tell(seed, None, None);
                    if sender.send((scenario, logged)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        output::data(format!(
            "{:<34} {:>10} result  rate     gap errors recovery  fault",
            "scenario", "seed"
        ))?;
        let mut count = 0;
        for (scenario, logged) in results {
            let logged = logged.map_err(CommandError::new)?;
            failures.extend(arguments.failure(scenario, &logged));
            arguments.print(scenario, &logged)?;
            count += 1;
        }
        output::data(format!("{count} runs, {} failed", failures.len()))
    });
    failure::check(failures).and(printed)
}

fn select(filters: &[String]) -> Result<Vec<Scenario>, CommandError> {
    let mut scenarios = Scenario::all();
    if let Some(filter) =
        filters.iter().find(|filter| !scenarios.iter().any(|scenario| scenario.matches(filter)))
    {
        let next = format!("next: see `{} availability --list`", program::called());
        return Err(CommandError::Usage(format!("no scenario matches {filter:?}; {next}")));
    }
    scenarios.retain(|scenario| filters.is_empty() || filters.iter().any(|filter| scenario.matches(filter)));
    Ok(scenarios)
}

impl Arguments {
    fn print(
        &self,
        scenario: Scenario,
        LoggedRun { outcome, lines }: &LoggedRun,
    ) -> Result<(), CommandError> {
        if self.events {
            lines.iter().for_each(|line| output::message(line));
        }
        let figures = lines.iter().find_map(|line| Some(line.split_once("figure: ")?.1)).unwrap_or_default();
        let result = if outcome.failure.is_some() { "FAILED" } else { "passed" };
        output::data(format!("{scenario:<34} {:>10} {result} {figures}", outcome.seed))
    }

    fn failure(&self, scenario: Scenario, logged: &LoggedRun) -> Option<Failure> {
        let (program, seed, seconds) = (program::called(), logged.outcome.seed, self.fault_seconds);
        Some(Failure {
            reason: format!("{scenario}, seed {seed}, failed: {}", whole::violation(logged)?),
            replay: format!(
                "{program} availability {scenario} --seeds {seed} --fault-seconds {seconds} --events"
            ),
        })
    }
}
