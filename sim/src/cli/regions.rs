//! `regions`: the figures of `docs/reference/performance.md`.

use super::{
    CommandError,
    failure::{self, Failure},
    output, program,
    progress::Progress,
    subject::Subject,
    whole,
};
use crate::madsim::launch::{Build, LoggedRun};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The seed.
    #[arg(default_value_t = 0)]
    seed: u64,
    /// Build the program without optimisations. The figures are the same.
    #[arg(long)]
    debug: bool,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let build = if arguments.debug { Build::Debug } else { Build::Release };
    let (logged, failure) = measure(arguments.seed, build)?;
    let printed = output::lines(logged.lines.iter().filter_map(|line| Some(line.split_once("figure: ")?.1)));
    whole::conclude(&logged);
    failure::check(failure).and(printed)
}

/// Runs the three-region scenario.
pub(super) fn measure(seed: u64, build: Build) -> Result<(LoggedRun, Option<Failure>), CommandError> {
    let engine = whole::engine(&Subject::default(), build)?.in_regions();
    let _progress = Progress::start("runs", Some(1));
    let logged = engine.tell(seed, None, None).map_err(CommandError::new)?;
    let debug = if build == Build::Debug { " --debug" } else { "" };
    let failure = whole::violation(&logged).map(|violation| Failure {
        reason: format!("regions failed: {violation}"),
        replay: format!("{} regions {seed}{debug}", program::called()),
    });
    Ok((logged, failure))
}
