//! `probe`: serves `sim/instrument/measure.py`. Each line of standard input names a workload and a seed, and is answered by a line of JSON.

use serde::Serialize;

use super::workloads::Workload;
use crate::{
    cli::{CommandError, named::Run, output},
    madsim::outcome::Outcome,
    probe::{self, Recorded},
    runner,
};

#[derive(Serialize)]
struct Answer {
    #[serde(flatten)]
    outcome: Outcome,
    #[serde(flatten)]
    recorded: Recorded,
}

pub(in crate::cli) fn run(mutant: Option<&str>) -> Result<(), CommandError> {
    runner::silence_panics();
    probe::start();
    for line in std::io::stdin().lines() {
        let line = line.map_err(CommandError::new)?;
        let run = line.split_once(' ').and_then(|(name, seed)| Workload::named(name).zip(seed.parse().ok()));
        let (workload, seed) =
            run.ok_or_else(|| CommandError::Usage(format!("{line:?} is no WORKLOAD SEED")))?;
        let outcome = Run::of_seed(seed, workload.subject()).execute(mutant)?;
        output::json(&Answer { outcome, recorded: Recorded::take() })?;
    }
    Ok(())
}
