//! Which mutants the options select, and where each is looked for.

use std::ops::Range;

use kotoba_db_cluster::mutants::Mutant;

use super::{
    Arguments, by_id,
    hunt::Target,
    records::{Record, Records},
    workloads::{self, Workload},
};
use crate::cli::{CommandError, output};

/// Seeds between the beginnings of two ranges.
const RANGE_SEEDS: u64 = 1_000_000;

pub(super) fn targets(arguments: &Arguments, records: &Records) -> Result<Vec<Target>, CommandError> {
    let mut mutants = Vec::new();
    for text in &arguments.only {
        mutants.extend(named(text)?);
    }
    if mutants.is_empty() {
        let is_recorded = |mutant: &Mutant| matches!(records.get(mutant), Some(Record::Found { .. }));
        mutants
            .extend(Mutant::ALL.iter().filter(|mutant| arguments.recorded.is_none() || is_recorded(mutant)));
    }
    let targets =
        Vec::from_iter(mutants.iter().filter_map(|mutant| target(*mutant, records.get(mutant), arguments)));
    let skipped = mutants.len() - targets.len();
    if skipped > 0 {
        let what = format!("--engine or --machine excludes {skipped} of {} bugs", mutants.len());
        if targets.is_empty() {
            return Err(CommandError::Usage(format!("{what}; next: leave that out")));
        }
        output::message(&what);
    }
    Ok(targets)
}

/// `None` if the options exclude the recorded workload, or all that reach the mutant.
fn target(mutant: Mutant, record: Option<&Record>, arguments: &Arguments) -> Option<Target> {
    let (id, title) = (mutant.id().to_owned(), mutant.title());
    let is_selected = |workload: Workload| {
        arguments.engine.is_none_or(|engine| engine == workload.engine())
            && arguments.machine.is_none_or(|machine| machine == workload.machine())
    };
    let mut shares = workloads::shares(mutant.layer()).to_vec();
    shares.retain(|&(workload, _)| is_selected(workload));
    if let Some(&Record::Found { seed, workload, .. }) = record {
        // The workload that found it before is the most likely to find it again.
        shares.retain(|(other, _)| *other != workload);
        shares.insert(0, (workload, 100));
        let ranges = vec![range_from(seed)];
        return is_selected(workload).then_some(Target {
            id,
            title,
            recorded: Some((workload, seed)),
            shares,
            ranges,
        });
    }
    let seeds = &arguments.seeds.0;
    let ranges = match arguments.ranges {
        1 => vec![seeds.clone()],
        many => (0..many).map(|at| range_from(seeds.start.saturating_add(at * RANGE_SEEDS))).collect(),
    };
    (!shares.is_empty()).then_some(Target { id, title, recorded: None, shares, ranges })
}

fn range_from(seed: u64) -> Range<u64> {
    seed..seed.saturating_add(RANGE_SEEDS)
}

/// One id, or a range that includes both ends.
fn named(text: &str) -> Result<Vec<Mutant>, CommandError> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let order = |mutant: Mutant| (mutant.id().len(), mutant.id());
    let range = order(by_id(first)?)..=order(by_id(last)?);
    if range.is_empty() {
        return Err(CommandError::Usage(format!("{text} is empty; next: write {last}..{first}")));
    }
    Ok(Mutant::ALL.iter().copied().filter(|mutant| range.contains(&order(*mutant))).collect())
}
