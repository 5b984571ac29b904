//! `regions`: the figures of `docs/regions.md`.

use super::{CommandError, output, subject::Subject, whole};
use crate::madsim::launch::Build;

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
    let engine = whole::engine(&Subject::default(), build)?.in_regions();
    let told = engine.tell(arguments.seed, None, None).map_err(CommandError::new)?;
    let printed = output::lines(told.lines.iter().filter_map(|line| Some(line.split_once("figure: ")?.1)));
    whole::conclude(&told);
    if told.outcome.failure.is_some() { Err(CommandError::Failed) } else { printed }
}
