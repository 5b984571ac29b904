//! Replays and shrinks single runs of the whole program.

use std::path::Path;

use super::{CommandError, failure, named::Run, output, subject::Subject};
use crate::{
    choice::Schedule,
    madsim::{
        launch::{Build, Engine, LoggedRun, Settings},
        shrink::{self, Attempt},
    },
};

/// The run budget for shrinking: about a minute.
const RUNS: u64 = 80;

/// Builds the engine for the given options.
pub(super) fn engine(subject: &Subject, build: Build) -> Result<Engine, CommandError> {
    let settings = Settings { mutant: subject.mutant.clone(), setup: subject.setup(), build };
    let engine = Engine::build(&settings, output::message).map_err(CommandError::new)?;
    let engine = if subject.one_node { engine.on_one_node() } else { engine };
    let engine = if subject.databases { engine.with_databases() } else { engine };
    let engine = if subject.upgrade { engine.with_upgrade() } else { engine };
    Ok(if subject.has_transactions() { engine.with_transactions() } else { engine })
}

/// Prints a run's events, one line for each fault.
pub(super) fn replay(run: &Run, history: Option<&Path>) -> Result<(), CommandError> {
    let (seed, schedule) = run.seed_and_schedule()?;
    let engine = engine(&run.subject, Build::Release)?;
    let logged = engine.tell(seed, schedule, history).map_err(CommandError::new)?;
    let printed = output::lines(&logged.lines);
    conclude(&logged);
    failure::check(violation(&logged).map(|violation| run.failure(violation))).and(printed)
}

/// The check that failed, with its message.
pub(super) fn violation(logged: &LoggedRun) -> Option<String> {
    logged.outcome.failure.as_ref().map(|failure| format!("{}: {}", failure.check, failure.message))
}

pub(super) fn conclude(LoggedRun { outcome, .. }: &LoggedRun) {
    let (events, seconds, trace) = (outcome.events, outcome.simulated_seconds, &outcome.trace);
    output::message(&format!("{events} events, {seconds:.1} s, hash {trace}"));
}

/// Shrinks a failing run. Returns its seed and the remaining choices.
pub(super) fn shrink(run: &Run, runs: Option<u64>) -> Result<(u64, Schedule), CommandError> {
    let (seed, schedule) = run.seed_and_schedule()?;
    let engine = engine(&run.subject, Build::Release)?;
    let tell = |schedule: Option<&Schedule>| engine.tell(seed, schedule, None).map_err(CommandError::new);
    let first = tell(schedule)?.outcome;
    let failure = first.failure.ok_or_else(|| CommandError::new("this run does not fail"))?;
    let before = shrink::parts(&first.choices);
    let (small, runs) = shrink::shrink(first.choices, &failure.check, runs.unwrap_or(RUNS), |schedule| {
        let outcome = tell(Some(schedule))?.outcome;
        Ok::<_, CommandError>(Attempt {
            check: outcome.failure.map(|failure| failure.check),
            choices: outcome.choices,
        })
    })?;
    // Replay the shrunk run to show its events.
    let logged = tell(Some(&small))?;
    logged.lines.iter().for_each(|line| output::message(line));
    conclude(&logged);
    let Some(violation) = violation(&logged) else {
        return Err(CommandError::new("the smallest run does not fail when it is run again"));
    };
    output::message(&format!("failed: {violation}"));
    let left = shrink::parts(&small);
    output::message(&format!("{before} faults, clients and kinds of choices became {left} in {runs} runs"));
    Ok((seed, small))
}
