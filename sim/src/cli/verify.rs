//! `verify`: checks that a seed gives the same run everywhere.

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
    /// The replicated state machine; --engine madsim takes only transactions [default: registers].
    #[arg(long, value_enum)]
    machine: Option<MachineName>,
    /// What is simulated. With madsim each seed runs twice, and once more as a debug build.
    #[arg(long, value_enum, default_value_t)]
    engine: Engine,
    /// Another build of this program to compare with [default: a debug build of `kotoba-sim` that cargo makes].
    #[arg(long)]
    other: Option<PathBuf>,
    /// Compare processes of one build only, which saves the debug build.
    #[arg(long, conflicts_with = "other")]
    same_build: bool,
    /// A cluster of one node, with --engine madsim.
    #[arg(long)]
    one_node: bool,
    /// A rolling upgrade among the faults, with --engine madsim.
    #[arg(long)]
    upgrade: bool,
    /// Tenants with databases, with --engine madsim.
    #[arg(long, conflicts_with_all = ["machine", "upgrade"])]
    databases: bool,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let &Arguments { machine, engine, one_node, upgrade, databases, .. } = arguments;
    let engine = (engine == Engine::Madsim).then_some(engine);
    let subject = Subject { engine, machine, one_node, upgrade, databases, ..Subject::default() };
    match subject.engine(&[("--other", arguments.other.is_some())])? {
        Engine::World => verify_world(arguments),
        Engine::Madsim => verify_madsim(arguments, &subject),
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
            let trace = || {
                traces(subject, &(seed..seed + 1), Build::Release)
                    .map(|traces| traces.into_values().collect())
            };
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
fn verify_madsim(arguments: &Arguments, subject: &Subject) -> Result<(), CommandError> {
    let seeds = &arguments.seeds.0;
    let first = traces(subject, seeds, Build::Release)?;
    let mut others = vec![(Build::Release, "in another process")];
    others.extend((!arguments.same_build).then_some((Build::Debug, "in a debug build")));
    for &(build, what) in &others {
        let found = traces(subject, seeds, build)?;
        if let Some((seed, (one, other))) =
            first.iter().find_map(|(seed, one)| Some((seed, (one, found.get(seed).filter(|&o| o != one)?))))
        {
            return Err(mismatch(format!("seed {seed} differs {what}: {one} became {other}")));
        }
    }
    let places: Vec<_> = others.iter().map(|(_, what)| *what).collect();
    output::data(format!("{} seeds: the same hash {}", first.len(), places.join(" and ")))
}

/// The hash and the count of events of each seed.
fn traces(
    subject: &Subject,
    seeds: &Range<u64>,
    build: Build,
) -> Result<BTreeMap<u64, String>, CommandError> {
    let mut traces = BTreeMap::new();
    let engine = whole::engine(subject, build)?;
    for seed in seeds.clone() {
        let outcome = engine.run(seed).map_err(CommandError::new)?;
        // Two crashed runs would otherwise compare equal.
        if let Some(failure) = outcome.failure.filter(|_| outcome.trace.is_empty()) {
            let replay = subject.command(&format!("replay {seed}"));
            return Err(CommandError::new(format!(
                "seed {seed} has no hash: {}; next: {replay}",
                failure.message
            )));
        }
        traces.insert(seed, format!("{} {}", outcome.trace, outcome.events));
    }
    Ok(traces)
}

fn verify_world(arguments: &Arguments) -> Result<(), CommandError> {
    let own = std::env::current_exe().map_err(CommandError::new)?;
    let machine = arguments.machine;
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
        // The build command of an embedder's program is unknown.
        None if program::own().is_some() || arguments.same_build => None,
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
