//! `scaling`: what a statement costs in healthy clusters, and whether that has changed.

use std::path::PathBuf;

use super::{
    CommandError,
    failure::{self, Failure},
    output, program,
    progress::Progress,
    subject::Subject,
    whole,
};
use crate::madsim::launch::Build;

const HEADING: &str = "nodes\tstatement\tmessages\tat the busiest node\tflushes\tconflicts\tmilliseconds";
/// The columns that name a row.
const KEYS: usize = 2;
/// How far a figure may be from the table's, as a share of that.
const TOLERANCE: f64 = 0.1;
/// The same for figures near zero, where a few events of the background decide.
const TOLERANCE_MIN: f64 = 0.05;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The sizes of the clusters.
    #[arg(default_values_t = [3, 5, 9, 25], value_parser = clap::value_parser!(u8).range(2..=56))]
    nodes: Vec<u8>,
    /// Fail if a figure differs by more than 10 % from this earlier output, in either direction.
    #[arg(long, value_name = "FILE")]
    compare: Option<PathBuf>,
    /// The seed of the runs.
    #[arg(long, default_value_t = 0)]
    seed: u64,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let read = |path: &PathBuf| {
        std::fs::read_to_string(path)
            .map_err(|error| CommandError::new(format!("cannot read {}: {error}", path.display())))
    };
    let table = arguments.compare.as_ref().map(read).transpose()?;
    let engine = whole::engine(&Subject::default(), Build::Release)?;
    output::data(HEADING)?;
    for &nodes in &arguments.nodes {
        let progress = Progress::start("runs", Some(1));
        let logged =
            engine.clone().scaled_to(nodes).tell(arguments.seed, None, None).map_err(CommandError::new)?;
        drop(progress);
        let rows =
            Vec::from_iter(logged.lines.iter().filter_map(|line| Some(line.split_once("figure: ")?.1)));
        output::lines(&rows)?;
        let changes = table.iter().flat_map(|table| rows.iter().flat_map(|row| changes(row, table)));
        let reasons = whole::violation(&logged).map(|violation| format!("scaling failed: {violation}"));
        let replay = format!("{} scaling {nodes} --seed {}", program::called(), arguments.seed);
        failure::check(
            reasons.into_iter().chain(changes).map(|reason| Failure { reason, replay: replay.clone() }),
        )?;
    }
    Ok(())
}

/// Describes the figures of a row that differ from the table's.
fn changes(row: &str, table: &str) -> Vec<String> {
    let name = |row: &str| Vec::from_iter(row.split('\t').take(KEYS)).join(" nodes, ");
    let Some(recorded) = table.lines().find(|line| name(line) == name(row)) else {
        return vec![format!("the table has no row for {}", name(row))];
    };
    let is_near = |now: &str, then: &str| match (now.parse::<f64>(), then.parse::<f64>()) {
        (Ok(now), Ok(then)) => (now - then).abs() <= (then * TOLERANCE).max(TOLERANCE_MIN),
        _ => now == then,
    };
    let then = recorded.split('\t').chain(std::iter::repeat(""));
    let cells = HEADING.split('\t').zip(row.split('\t').zip(then)).skip(KEYS);
    let changed = cells.filter(|(_, (now, then))| !is_near(now, then));
    changed
        .map(|(column, (now, then))| format!("{}: {column} went from {then} to {now}", name(row)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_may_move_by_a_tenth() {
        let table = "3\tread\t2.00\t1.00\t0.00\t0.00\t4.0\n5\tread\t9.00\t1.00\t0.00\t0.00\t4.0\n";
        assert_eq!(changes("3\tread\t2.19\t0.91\t0.04\t0.00\t4.0", table), [""; 0]);
        assert_eq!(
            changes("3\tread\t1.70\t1.00\t0.00\t0.06\t4.0", table),
            [
                "3 nodes, read: messages went from 2.00 to 1.70",
                "3 nodes, read: conflicts went from 0.00 to 0.06"
            ]
        );
        assert_eq!(changes("9\tread\t2.00", table), ["the table has no row for 9 nodes, read"]);
    }
}
