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
    /// Whether the budget ended before the last regression case.
    pub(super) is_incomplete: bool,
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
    let one_node = Subject { one_node: true, ..transactions.clone() };
    let seeds = Work::Seeds { weight: 15 };
    parts.extend([
        part("madsim build", &madsim, Work::Build),
        part("madsim corpus", &madsim, Work::Corpus("sim/corpus/program")),
        part("madsim regions", &madsim, Work::Regions),
        part("madsim determinism", &madsim, Work::Determinism),
        part("madsim transactions determinism", &transactions, Work::Determinism),
        part("madsim upgrade determinism", &upgrade, Work::Determinism),
        part("madsim one node determinism", &one_node, Work::Determinism),
        part("madsim transactions", &transactions, seeds),
        part("madsim upgrade", &upgrade, seeds),
        part("madsim one node", &one_node, seeds),
        part("madsim operations", &madsim, seeds),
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

    /// The part's relative share of the budget, or `None` for a fixed amount of work.
    pub(super) fn weight(&self) -> Option<u32> {
        match self.work {
            Work::Build | Work::Corpus(_) | Work::Regions => None,
            // One seed of the whole program takes seconds.
            Work::Determinism if self.engine() == Engine::Madsim => Some(6),
            Work::Determinism => Some(1),
            Work::Seeds { weight } => Some(weight),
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
            is_incomplete: false,
            failures,
        };
        Ok(match self.work {
            Work::Build => {
                whole::engine(&self.subject, Build::Release)?;
                PartResult { detail: "not counted in the budget".to_owned(), ..PartResult::default() }
            }
            Work::Corpus(directory) => {
                let corpus::Report { runs, cases, failures } =
                    corpus::replay(&launch::workspace().join(directory), budget)?;
                PartResult {
                    runs,
                    detail: format!("{runs} of {cases} cases"),
                    is_incomplete: runs < cases,
                    failures,
                }
            }
            Work::Regions => {
                // A measurement with limits, not a search: it keeps the seed of the documented figures.
                let failures = regions::measure(0, Build::Release)?.1.into_iter().collect();
                PartResult { runs: 1, detail: "seed 0".to_owned(), is_incomplete: false, failures }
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
                seeded(report.seeds, report.failures(&batch))
            }
        })
    }
}
