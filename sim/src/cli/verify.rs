//! `verify`: whether a seed is the same run everywhere.

use std::{
    collections::BTreeMap,
    ops::Range,
    path::PathBuf,
    process::{Command, Stdio},
};

use super::{
    CommandError, Seeds, engines::Engine, failure::Failure, hash, machines::MachineName, output, program,
    subject::Subject, whole,
};
use crate::madsim::launch::Build;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The seeds to run.
    seeds: Seeds,
    /// The replicated state machine, with --engine world [default: registers].
    #[arg(long, value_enum)]
    machine: Option<MachineName>,
    /// What is simulated. With madsim each seed runs twice, and once more as a debug build.
    #[arg(long, value_enum, default_value_t)]
    engine: Engine,
    /// Another build of this program to compare with [default: a debug build of `kotoba-sim` that cargo makes].
    #[arg(long)]
    other: Option<PathBuf>,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let of_world = [("--machine", arguments.machine.is_some()), ("--other", arguments.other.is_some())];
    match arguments.engine.with(&of_world)? {
        Engine::World => verify_world(arguments),
        Engine::Madsim => verify_madsim(&arguments.seeds),
    }
}

/// Runs a seed in two processes of the same build, and compares the hashes.
pub(super) fn run_twice(subject: &Subject, seed: u64) -> Result<Option<Failure>, CommandError> {
    let (first, second) = match subject.engine.unwrap_or_default() {
        Engine::World => {
            let own = std::env::current_exe().map_err(CommandError::new)?;
            let other = hashes(&mut Command::new(own), &seed.to_string(), subject.machine)?;
            (hash::line(subject, seed), other.trim_end().to_owned())
        }
        Engine::Madsim => {
            let trace =
                || traces(&(seed..seed + 1), Build::Release).map(|traces| traces.into_values().collect());
            (trace()?, trace()?)
        }
    };
    Ok((first != second).then(|| Failure {
        reason: format!("seed {seed} differs in another process: {first} became {second}"),
        replay: subject.command(&format!("verify {seed}")),
    }))
}

fn mismatch(reason: String) -> CommandError {
    CommandError::Failed(vec![Failure { reason, replay: program::command_line() }])
}

/// Each seed is a process of its own already.
fn verify_madsim(Seeds(seeds): &Seeds) -> Result<(), CommandError> {
    let first = traces(seeds, Build::Release)?;
    for (build, what) in [(Build::Release, "in another process"), (Build::Debug, "in a debug build")] {
        let found = traces(seeds, build)?;
        if let Some((seed, (one, other))) =
            first.iter().find_map(|(seed, one)| Some((seed, (one, found.get(seed).filter(|&o| o != one)?))))
        {
            return Err(mismatch(format!("seed {seed} differs {what}: {one} became {other}")));
        }
        if first.len() != found.len() {
            return Err(CommandError::new(format!("not every seed was run {what}")));
        }
    }
    output::data(format!(
        "{} seeds: the same hash in another process and in a debug build",
        seeds.end - seeds.start
    ))
}

/// The hash and the count of events of each seed.
fn traces(seeds: &Range<u64>, build: Build) -> Result<BTreeMap<u64, String>, CommandError> {
    let mut traces = BTreeMap::new();
    let engine = whole::engine(&Subject::default(), build)?;
    let launched = engine.run_all(seeds.clone(), 1, |outcome| {
        traces.insert(outcome.seed, format!("{} {}", outcome.trace, outcome.events));
    });
    launched.map_err(CommandError::new)?;
    Ok(traces)
}

fn verify_world(arguments: &Arguments) -> Result<(), CommandError> {
    let own = std::env::current_exe().map_err(CommandError::new)?;
    let machine = arguments.machine;
    program::allows(&[("--machine", machine.is_some())])?;
    let seeds = &arguments.seeds.0;
    let range = format!("{}..{}", seeds.start, seeds.end);
    let together = hashes(&mut Command::new(&own), &range, machine)?;
    let mut alone = String::new();
    for seed in seeds.clone() {
        alone += &hashes(&mut Command::new(&own), &seed.to_string(), machine)?;
    }
    let mut others = vec![("alone in a process of their own", alone)];
    let mut other = match &arguments.other {
        Some(path) => Some(Command::new(path)),
        // How somebody's own program is built is not known here.
        None if program::own().is_some() => None,
        None => {
            let mut cargo = Command::new("cargo");
            cargo.args(["run", "--package", "kotoba-sim", "--"]).stderr(Stdio::inherit());
            Some(cargo)
        }
    };
    if let Some(other) = &mut other {
        others.push(("in the other build", hashes(other, &range, machine)?));
    }
    for (what, found) in &others {
        for (expected, found) in together.lines().zip(found.lines()) {
            if expected != found {
                return Err(mismatch(format!("a seed differs {what}: {expected} became {found}")));
            }
        }
        if together.lines().count() != found.lines().count() {
            return Err(CommandError::new(format!("not every seed was run {what}")));
        }
    }
    let places: Vec<_> = others.iter().map(|(what, _)| *what).collect();
    let count = seeds.end - seeds.start;
    output::data(format!("{count} seeds: the same hash together, {}", places.join(", and ")))
}

fn hashes(program: &mut Command, seeds: &str, machine: Option<MachineName>) -> Result<String, CommandError> {
    let output = program
        .args(["hash", seeds])
        .args(machine.into_iter().flat_map(|machine| ["--machine", machine.name()]))
        .output()
        .map_err(|error| CommandError::new(format!("another process cannot be started: {error}")))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(CommandError::new(
            format!("{program:?} ended with {}\n{stderr}", output.status).trim_end(),
        ));
    }
    String::from_utf8(output.stdout).map_err(CommandError::new)
}
