//! `corpus`: the regression cases.

mod case;
mod renewal;

use std::{
    fs,
    path::{Path, PathBuf},
};

use self::case::Case;
use super::{
    CommandError, Seeds,
    engines::Engine,
    failure::{self, Failure},
    mutants, output, program,
    progress::Progress,
    whole,
};
use crate::{
    madsim::{launch::Build, outcome::Outcome},
    runner,
};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The folder with the cases, or one case.
    #[arg(default_value = "sim/corpus")]
    directory: PathBuf,
    /// Refuse a case that names neither a mutant nor situations.
    #[arg(long)]
    strict: bool,
    /// Search for a new run of each stale case, and rewrite its file.
    #[arg(long)]
    renew: bool,
    /// With --renew: the seeds to search.
    #[arg(long, default_value = "0..1000000", requires = "renew")]
    seeds: Seeds,
    /// With --renew: CPU seconds to search for each case.
    #[arg(long, default_value_t = 120.0, requires = "renew")]
    cpu_seconds: f64,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    runner::silence_panics();
    let cases = read(&arguments.directory)?;
    if !cfg!(kotoba_mutants) && cases.iter().any(|case| case.recording.mutant.is_some()) {
        if arguments.strict || arguments.renew {
            return mutants::rerun_with_mutants();
        }
        output::message(
            "this build has no mutants: add --strict to check that cases still reproduce their bugs",
        );
    }
    let progress = prepare(&cases)?;
    let mut failures = Vec::new();
    for case in &cases {
        failures.extend(check(case, arguments)?);
        progress.bar.inc(1);
    }
    drop(progress);
    let printed = output::data(format!("{} regression cases", cases.len()));
    failure::check(failures).and(printed)
}

/// A case must pass, and must still be able to fail.
fn check(case: &Case, arguments: &Arguments) -> Result<Option<Failure>, CommandError> {
    let control = case.run.execute(None)?;
    if let Some(failure) = regression(case, &control) {
        return Ok(Some(failure));
    }
    let name = &case.run.name;
    let command = format!("{} corpus {}", program::called(), program::quoted(name));
    let reason = match case.staleness(&control)? {
        None if arguments.strict && !case.is_guarded() => format!(
            "{name} could go stale unnoticed; next: add the \"mutant\" that puts its bug back, or the \"situations\" that it must meet"
        ),
        None => return Ok(None),
        Some(why) if !arguments.renew => format!("{name} is stale: {why}; next: {command} --renew"),
        Some(why) => {
            if renewal::renew(case, arguments)? {
                return Ok(None);
            }
            format!(
                "{name} is stale: {why}, and no new run was found; next: try other --seeds or more --cpu-seconds"
            )
        }
    };
    Ok(Some(Failure { reason, replay: format!("{command} --strict") }))
}

fn regression(Case { run, .. }: &Case, outcome: &Outcome) -> Option<Failure> {
    let failure = outcome.failure.as_ref()?;
    let cause = run.cause.as_deref().unwrap_or("no cause given");
    let reason = format!("{} fails again ({cause}): {}: {}", run.name, failure.check, failure.message);
    Some(Failure { reason, replay: run.command("replay") })
}

/// Runs the cases of `directory`, without their mutants. Returns how many there are, and those that fail.
pub(super) fn replay(directory: &Path) -> Result<(u64, Vec<Failure>), CommandError> {
    let cases = read(directory)?;
    let progress = prepare(&cases)?;
    let mut failures = Vec::new();
    for case in &cases {
        failures.extend(regression(case, &case.run.execute(None)?));
        progress.bar.inc(1);
    }
    Ok((cases.len() as u64, failures))
}

/// Builds what the cases need before the progress bar starts, which cargo's output would garble.
fn prepare(cases: &[Case]) -> Result<Progress, CommandError> {
    for case in cases.iter().filter(|case| case.run.subject.engine == Some(Engine::Madsim)) {
        whole::engine(&case.run.subject, Build::Release)?;
    }
    Ok(Progress::start("cases", Some(cases.len() as u64)))
}

fn read(directory: &Path) -> Result<Vec<Case>, CommandError> {
    paths(directory)?.iter().map(|path| Case::read(path)).collect()
}

/// The files of the corpus, in order.
fn paths(directory: &Path) -> Result<Vec<PathBuf>, CommandError> {
    if directory.is_file() {
        return Ok(vec![directory.to_owned()]);
    }
    let wrong = |what: &dyn std::fmt::Display| {
        let directory = directory.display();
        let next = "next: run this in the root of the repository, or name the folder with the cases";
        CommandError::new(format!("{directory} {what}; {next}"))
    };
    let mut paths: Vec<PathBuf> = fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| entry.map(|entry| entry.path())).collect())
        .map_err(|error| wrong(&format!("cannot be read: {error}")))?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    paths.sort();
    if paths.is_empty() { Err(wrong(&"holds no case")) } else { Ok(paths) }
}
