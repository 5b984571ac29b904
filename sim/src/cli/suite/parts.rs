//! The parts of the suite, and how each one runs.

use clap::ValueEnum as _;

use super::Arguments;
use crate::{
    cli::{
        CommandError, Seeds, budget::Budget, corpus, engines::Engine, failure::Failure,
        machines::MachineName, program, progress::Progress, regions, run, subject::Subject, verify, whole,
    },
    madsim::launch::{self, Build},
};

pub(super) struct Part {
    pub(super) name: String,
    subject: Subject,
    work: Work,
}

#[derive(Clone, Copy)]
enum Work {
    Build,
    Corpus(&'static str),
    Regions,
    Determinism,
    Seeds { weight: u32 },
}

#[derive(Default)]
pub(super) struct PartResult {
    /// Seeds or regression cases that ran.
    pub(super) runs: u64,
    pub(super) detail: String,
    /// What a search has covered.
    pub(super) simulated_seconds: f64,
    pub(super) faults: u64,
    pub(super) failures: Vec<Failure>,
}

/// All parts, in order. The world's come first, and run while madsim builds.
pub(super) fn all() -> Vec<Part> {
    let part =
        |name: &str, subject: &Subject, work| Part { name: name.to_owned(), subject: subject.clone(), work };
    let mut parts = vec![part("corpus", &Subject::default(), Work::Corpus("sim/corpus"))];
    for &machine in MachineName::value_variants() {
        let subject = Subject { machine: Some(machine), ..Subject::default() };
        let weight = if machine == MachineName::Registers { 18 } else { 6 };
        parts.push(part(machine.name(), &subject, Work::Seeds { weight }));
        parts.push(part(&format!("{} determinism", machine.name()), &subject, Work::Determinism));
    }
    let madsim = Subject { engine: Some(Engine::Madsim), ..Subject::default() };
    let transactions = Subject { machine: Some(MachineName::Transactions), ..madsim.clone() };
    let upgrade = Subject { upgrade: true, ..transactions.clone() };
    let databases = Subject { databases: true, ..madsim.clone() };
    let one_node = Subject { one_node: true, ..transactions.clone() };
    let seeds = |weight| Work::Seeds { weight };
    parts.extend([
        part("madsim build", &madsim, Work::Build),
        part("madsim corpus", &madsim, Work::Corpus("sim/corpus/program")),
        part("madsim regions", &madsim, Work::Regions),
        part("madsim determinism", &madsim, Work::Determinism),
        part("madsim transactions determinism", &transactions, Work::Determinism),
        part("madsim upgrade determinism", &upgrade, Work::Determinism),
        part("madsim one node determinism", &one_node, Work::Determinism),
        part("madsim transactions", &transactions, seeds(28)),
        part("madsim upgrade", &upgrade, seeds(8)),
        part("madsim one node", &one_node, seeds(6)),
        part("madsim databases", &databases, seeds(4)),
        part("madsim operations", &madsim, seeds(10)),
    ]);
    parts
}

impl Part {
    pub(super) fn engine(&self) -> Engine {
        self.subject.engine.unwrap_or_default()
    }

    pub(super) fn is_build(&self) -> bool {
        matches!(self.work, Work::Build)
    }

    /// The part's relative share of the budget. A corpus and the regions run whole, however small theirs is.
    pub(super) fn weight(&self) -> u32 {
        match self.work {
            Work::Build => 0,
            Work::Corpus(_) | Work::Determinism => 1,
            Work::Regions => 6,
            Work::Seeds { weight } => weight,
        }
    }

    /// Runs the part. An error counts as its failure, so that the other parts still run.
    pub(super) fn run(&self, arguments: &Arguments, budget: Budget) -> PartResult {
        self.try_run(arguments, budget).unwrap_or_else(|error| {
            let failure =
                Failure { reason: format!("{} failed: {error}", self.name), replay: program::command_line() };
            PartResult { detail: "see below".to_owned(), failures: vec![failure], ..PartResult::default() }
        })
    }

    fn try_run(&self, arguments: &Arguments, budget: Budget) -> Result<PartResult, CommandError> {
        let first = arguments.first_seed;
        let seeded = |runs, failures| PartResult {
            runs,
            detail: format!("seeds {first}..{}", first + runs),
            failures,
            ..PartResult::default()
        };
        Ok(match self.work {
            Work::Build => {
                whole::engine(&self.subject, Build::Release)?;
                PartResult { detail: "not counted in the budget".to_owned(), ..PartResult::default() }
            }
            Work::Corpus(directory) => {
                let (runs, failures) = corpus::replay(&launch::workspace().join(directory))?;
                PartResult { runs, detail: format!("{runs} cases"), failures, ..PartResult::default() }
            }
            Work::Regions => {
                // A measurement with limits, not a search: it keeps the seed of the documented figures.
                let failures = regions::measure(0, Build::Release)?.1.into_iter().collect();
                PartResult { runs: 1, detail: "seed 0".to_owned(), failures, ..PartResult::default() }
            }
            Work::Determinism => {
                let (progress, mut runs) = (Progress::start("seeds", None), 0);
                loop {
                    let failure = verify::run_twice(&self.subject, first + runs)?;
                    runs += 1;
                    progress.bar.inc(1);
                    if failure.is_some() || budget.is_spent() {
                        break seeded(runs, failure.into_iter().collect());
                    }
                }
            }
            Work::Seeds { .. } => {
                let batch = run::Arguments::new(Seeds(first..u64::MAX), self.subject.clone(), arguments.jobs);
                let report = run::simulate(&batch, Some(budget))?;
                let (simulated_seconds, faults) = (report.simulated_seconds, report.fault_count());
                let result = seeded(report.seeds, report.failures(&batch));
                let detail =
                    format!("{}: {simulated_seconds:.0} s simulated, {faults} faults", result.detail);
                PartResult { detail, simulated_seconds, faults, ..result }
            }
        })
    }
}
