//! `scaling`: the message counts of `docs/reference/performance.md`.

use super::{
    CommandError,
    failure::{self, Failure},
    output, program,
    progress::Progress,
    subject::Subject,
    whole,
};
use crate::madsim::launch::Build;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The sizes of the clusters.
    #[arg(default_values_t = [3, 5, 9, 25], value_parser = clap::value_parser!(u8).range(2..=56))]
    nodes: Vec<u8>,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let engine = whole::engine(&Subject::default(), Build::Release)?;
    for &nodes in &arguments.nodes {
        let progress = Progress::start("runs", Some(1));
        let logged = engine.clone().scaled_to(nodes).tell(0, None, None).map_err(CommandError::new)?;
        drop(progress);
        output::lines(logged.lines.iter().filter_map(|line| Some(line.split_once("figure: ")?.1)))?;
        failure::check(whole::violation(&logged).map(|violation| Failure {
            reason: format!("scaling failed: {violation}"),
            replay: format!("{} scaling {nodes}", program::called()),
        }))?;
    }
    Ok(())
}
