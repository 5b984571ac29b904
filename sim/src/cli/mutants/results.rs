//! The kill table.

use std::{fs, iter, ops::Range, path::Path, time::Duration};

use kotoba_db_cluster::mutants::{Layer, Mutant, activate};
use serde::Serialize;

use super::{Arguments, markdown};
use crate::{
    check::Check,
    choice::Seeded,
    cli::{
        CommandError,
        failure::{self, Failure},
        files,
        machines::MachineName,
        output::{self, Format},
        program,
        progress::Progress,
    },
    profile::Scale,
    runner::{self, cpu_time},
    shrink::Effort,
};

/// What stands above recorded seeds.
const RECORDED_HEADER: &str = "\
# Bugs that are put back, and the seed that found each last: a quick check that the simulator still sees.
# After a change of the core, other seeds may show them: mutants --recorded FILE --renew
";

/// Seeds between the beginnings of two ranges.
const RANGE_SEEDS: u64 = 1_000_000;

/// Failing runs of a bug that are made small at most, until one has no more choices than somebody reads.
const SHRUNK_MAX: usize = 4;
const READABLE: usize = 60;

/// Which bugs are looked for, each in these ranges of seeds.
type Plan = Vec<(Mutant, Vec<Range<u64>>)>;

/// One bug, and what became of it.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub(super) id: &'static str,
    pub(super) title: &'static str,
    pub(super) machine: MachineName,
    /// In every range.
    pub(super) killed: bool,
    /// The range that took longest.
    #[serde(flatten)]
    pub(super) worst: Hunt,
    /// Of a failing run that was made small.
    pub(super) shrunk_choices: Option<usize>,
    pub(super) hunts: Vec<Hunt>,
}

/// One range of seeds, up to the first that shows the bug.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Hunt {
    first_seed: u64,
    /// The check that failed, if one did.
    pub(super) check: Option<Check>,
    /// The seed that failed.
    seed: Option<u64>,
    pub(super) seeds: u64,
    pub(super) simulated_seconds: f64,
    pub(super) cpu_seconds: f64,
}

impl Row {
    /// How often the bug was found.
    pub(super) fn found(&self) -> usize {
        self.hunts.iter().filter(|hunt| hunt.check.is_some()).count()
    }

    /// CPU seconds that half of the ranges took at most.
    pub(super) fn median_cpu_seconds(&self) -> f64 {
        let mut seconds: Vec<f64> = self.hunts.iter().map(|hunt| hunt.cpu_seconds).collect();
        seconds.sort_by(f64::total_cmp);
        seconds[(seconds.len() - 1) / 2]
    }

    /// The checks that found it, those that did so most often first.
    pub(super) fn checks(&self) -> Vec<(Check, usize)> {
        let mut counts: Vec<(Check, usize)> = Vec::new();
        for check in self.hunts.iter().filter_map(|hunt| hunt.check) {
            match counts.iter_mut().find(|(known, _)| *known == check) {
                Some((_, count)) => *count += 1,
                None => counts.push((check, 1)),
            }
        }
        counts.sort_by_key(|&(check, count)| (std::cmp::Reverse(count), check));
        counts
    }
}

/// The bug of this name.
pub(super) fn by_id(id: &str) -> Result<Mutant, CommandError> {
    Mutant::by_id(id).ok_or_else(|| CommandError::new(format!("there is no bug {id}")))
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    runner::silence_panics();
    let plan = plan(arguments)?;
    let progress = Progress::start("bugs", Some(plan.len() as u64));
    let bar = &progress.bar;
    let mut rows = Vec::new();
    for (mutant, ranges) in plan {
        bar.set_message(mutant.id());
        let row = hunt(mutant, &ranges, arguments);
        bar.suspend(|| match arguments.output {
            Format::Json => output::json(&row),
            Format::Table => output::data(show(&row)),
        })?;
        rows.push(row);
        if let Some(path) = &arguments.markdown {
            files::write(path, markdown::table(&rows))?;
        }
        bar.inc(1);
    }
    drop(progress);
    if let Some(path) = arguments.recorded.as_ref().filter(|_| arguments.renew) {
        files::write(path, renewed(&rows))?;
    }
    let survived: Vec<_> = rows.iter().filter_map(|row| survival(row, arguments)).collect();
    output::message(&format!("{} of {} bugs were found", rows.len() - survived.len(), rows.len()));
    failure::check(survived)
}

/// The failure of a bug that some range of seeds did not find.
fn survival(row: &Row, arguments: &Arguments) -> Option<Failure> {
    let hunt = row.hunts.iter().find(|hunt| hunt.check.is_none())?;
    let (id, seeds) = (row.id, hunt.first_seed..hunt.first_seed + hunt.seeds);
    let options = format!("--only {id} --seeds {seeds:?} --cpu-seconds {}", arguments.cpu_seconds);
    Some(Failure {
        reason: format!("survived: {id} ({})", row.title),
        replay: format!("{} mutants {options}", program::called()),
    })
}

/// Which bugs are looked for, and where.
fn plan(arguments: &Arguments) -> Result<Plan, CommandError> {
    if let Some(path) = &arguments.recorded {
        return recorded(path);
    }
    let chosen: Result<Vec<_>, _> = arguments.only.iter().map(|id| by_id(id)).collect();
    let chosen = chosen?;
    let chosen = if chosen.is_empty() { Mutant::ALL.to_vec() } else { chosen };
    let Range { start, end } = arguments.seeds.0;
    let ranges: Vec<_> = match arguments.ranges {
        1 => iter::once(start..end).collect(),
        many => {
            (0..many).map(|at| start + at * RANGE_SEEDS).map(|start| start..start + RANGE_SEEDS).collect()
        }
    };
    Ok(chosen.into_iter().map(|mutant| (mutant, ranges.clone())).collect())
}

/// What shows a bug of this layer.
fn machine_for(mutant: Mutant) -> MachineName {
    match mutant.layer() {
        Layer::Graph => MachineName::Graph,
        Layer::Host => MachineName::Embedded,
        Layer::Placement => MachineName::Upgrades,
        Layer::Transactions => MachineName::Transactions,
        Layer::Raft | Layer::MultiRaft | Layer::Log => MachineName::Registers,
    }
}

fn hunt(mutant: Mutant, ranges: &[Range<u64>], arguments: &Arguments) -> Row {
    let machine = machine_for(mutant);
    activate(Some(mutant));
    let hunts: Vec<_> =
        ranges.iter().map(|range| hunt_in(machine, range.clone(), arguments.cpu_seconds)).collect();
    let worst = hunts.iter().max_by(|a, b| a.cpu_seconds.total_cmp(&b.cpu_seconds));
    let worst = worst.expect("there is at least one range").clone();
    let failures = hunts.iter().filter_map(|hunt| hunt.seed).filter(|_| !arguments.no_shrink);
    let shrunk_choices = least_choices(machine, failures);
    activate(None);
    Row {
        id: mutant.id(),
        title: mutant.title(),
        machine,
        killed: hunts.iter().all(|hunt| hunt.check.is_some()),
        worst,
        shrunk_choices,
        hunts,
    }
}

/// How few choices show the bug: one failing run may be hard to make small where another one is not.
fn least_choices(machine: MachineName, seeds: impl Iterator<Item = u64>) -> Option<usize> {
    let mut least = None;
    for seed in seeds.take(SHRUNK_MAX) {
        let source = Box::new(Seeded::new(seed));
        let small = machine.machine().shrink(source, Scale::Drawn.into(), Effort::default());
        let choices = small.map(|(small, _)| small.schedule.choices.len());
        least = least.into_iter().chain(choices).min();
        if least.is_some_and(|choices| choices <= READABLE) {
            break;
        }
    }
    least
}

fn hunt_in(machine: MachineName, seeds: Range<u64>, cpu_seconds: f64) -> Hunt {
    let patience = Duration::from_secs_f64(cpu_seconds);
    let began = cpu_time();
    let mut hunt = Hunt {
        first_seed: seeds.start,
        check: None,
        seed: None,
        seeds: 0,
        simulated_seconds: 0.0,
        cpu_seconds: 0.0,
    };
    for seed in seeds {
        let outcome = machine.machine().run(Box::new(Seeded::new(seed)), Scale::Drawn.into());
        hunt.seeds += 1;
        hunt.simulated_seconds += outcome.simulated.as_secs_f64();
        if let Some(violation) = outcome.violation {
            (hunt.check, hunt.seed) = (Some(violation.check), Some(seed));
            break;
        }
        if cpu_time().saturating_sub(began) > patience {
            break;
        }
    }
    hunt.cpu_seconds = cpu_time().saturating_sub(began).as_secs_f64();
    hunt
}

fn show(row: &Row) -> String {
    let check = row.checks().first().map_or("survived".to_owned(), |(check, _)| check.to_string());
    let choices = row.shrunk_choices.map_or_else(String::new, |choices| format!(", {choices} choices"));
    let ranges = match row.hunts.len() {
        1 => String::new(),
        all => format!(" {:>2}/{all}", row.found()),
    };
    let worst = &row.worst;
    let seed = worst.seed.map_or_else(String::new, |seed| format!(" seed {seed}"));
    format!(
        "{:<4}{ranges} {check:<22} {:>6.1} s CPU, {:>7.0} s simulated, {:>5} seeds{seed}{choices}  {}",
        row.id, worst.cpu_seconds, worst.simulated_seconds, worst.seeds, row.title
    )
}

/// The file that [`recorded`] reads, with the seeds that find the bugs now.
fn renewed(rows: &[Row]) -> String {
    let lines = rows.iter().map(|row| {
        let seed = row.worst.seed.unwrap_or(row.worst.first_seed);
        format!("{} {seed}\n", row.id)
    });
    iter::once(RECORDED_HEADER.to_owned()).chain(lines).collect()
}

/// Reads a file of lines such as `B03 17`: a bug, and the seed that found it last.
fn recorded(path: &Path) -> Result<Plan, CommandError> {
    let wrong = |what: &dyn std::fmt::Display| CommandError::new(format!("{}: {what}", path.display()));
    let text = fs::read_to_string(path).map_err(|error| wrong(&error))?;
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let (id, seed) =
                line.split_once(' ').ok_or_else(|| wrong(&format!("{line:?} is no bug and seed")))?;
            let seed: u64 = seed.trim().parse().map_err(|_| wrong(&format!("{line:?} names no seed")))?;
            Ok((by_id(id)?, iter::once(seed..seed.saturating_add(RANGE_SEEDS)).collect()))
        })
        .collect()
}
