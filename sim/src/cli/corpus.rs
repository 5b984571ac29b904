//! `corpus`: the regression cases.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{
    CommandError,
    budget::Budget,
    engines::Engine,
    failure::{self, Failure},
    named::Run,
    output,
    progress::Progress,
    subject::Subject,
    whole,
};
use crate::{madsim::launch::Build, runner};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The folder with the cases.
    #[arg(default_value = "sim/corpus")]
    directory: PathBuf,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    runner::silence_panics();
    let Report { cases, failures, .. } = replay(&arguments.directory, Budget::unlimited())?;
    let printed = output::data(format!("{cases} regression cases"));
    failure::check(failures).and(printed)
}

pub(super) struct Report {
    pub(super) cases: u64,
    /// Cases that ran within the budget.
    pub(super) runs: u64,
    pub(super) failures: Vec<Failure>,
}

/// Runs the cases of `directory` until the budget is spent.
pub(super) fn replay(directory: &Path, budget: Budget) -> Result<Report, CommandError> {
    let paths = cases(directory)?;
    let runs: Vec<_> =
        paths.iter().map(|path| Run::read(path, Subject::default())).collect::<Result<_, _>>()?;
    // Cargo's output would garble the progress bar, so the build comes first.
    for run in runs.iter().filter(|run| run.subject.engine == Some(Engine::Madsim)) {
        whole::engine(&run.subject, Build::Release)?;
    }
    let mut report = Report { cases: runs.len() as u64, runs: 0, failures: Vec::new() };
    let progress = Progress::start("cases", Some(report.cases));
    for (run, path) in runs.into_iter().zip(paths).take_while(|_| !budget.is_spent()) {
        let violation = match run.subject.engine(&[])? {
            Engine::World => {
                // One case takes as long as hundreds of seeds, so the budget may end in the middle of it.
                let work = move || Run::read(&path, Subject::default()).map(|run| run.outcome().violation);
                let Some(violation) = budget.wait_for(work) else { break };
                violation?.map(|violation| violation.to_string())
            }
            Engine::Madsim => whole::failure(&run)?,
        };
        if let Some(violation) = violation {
            let cause = run.cause.as_deref().unwrap_or("no cause given");
            let reason = format!("{} fails again ({cause}): {violation}", run.name);
            report.failures.push(Failure { reason, replay: run.command("replay") });
        }
        report.runs += 1;
        progress.bar.inc(1);
    }
    Ok(report)
}

/// The files of the corpus, in order.
fn cases(directory: &Path) -> Result<Vec<PathBuf>, CommandError> {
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
