//! Hunts each selected mutant, and reports the results.

use std::{cmp::Reverse, collections::BTreeMap};

use serde::Serialize;

use super::{
    Arguments,
    hunt::{Hunt, Hunter, Target},
    markdown, plan,
    records::{self, Record},
    workloads::Workload,
};
use crate::{
    choice::Seeded,
    cli::{
        CommandError,
        failure::{self, Failure},
        files,
        machines::MachineName,
        output::{self, Format},
        progress::Progress,
        subject::Subject,
    },
    profile::Scale,
    runner,
    shrink::Effort,
};

/// The maximum number of a bug's failing runs that are shrunk in search of a readable one.
const SHRUNK_MAX: usize = 4;
const READABLE: usize = 60;

/// The results for one bug.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub(super) id: String,
    pub(super) title: &'static str,
    pub(super) machine: MachineName,
    /// Whether it was found in every range.
    pub(super) killed: bool,
    /// The range that took longest.
    #[serde(flatten)]
    pub(super) worst: Hunt,
    /// The size of a shrunk failing run.
    pub(super) shrunk_choices: Option<usize>,
    pub(super) hunts: Vec<Hunt>,
}

impl Row {
    /// How often the bug was found.
    pub(super) fn found(&self) -> usize {
        self.hunts.iter().filter(|hunt| hunt.check.is_some()).count()
    }

    /// The median CPU seconds over the ranges.
    pub(super) fn median_cpu_seconds(&self) -> f64 {
        let mut seconds: Vec<f64> = self.hunts.iter().map(|hunt| hunt.cpu_seconds).collect();
        seconds.sort_by(f64::total_cmp);
        seconds[(seconds.len() - 1) / 2]
    }

    /// The checks that found it, those that did so most often first.
    pub(super) fn checks(&self) -> Vec<(&str, usize)> {
        by_frequency(self.hunts.iter().filter_map(|hunt| hunt.check.as_deref()))
    }
}

/// Each name with its count, the most frequent first.
pub(super) fn by_frequency<'a>(names: impl Iterator<Item = &'a str>) -> Vec<(&'a str, usize)> {
    let mut counts = BTreeMap::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|&(_, count)| Reverse(count));
    counts
}

pub(in crate::cli) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    runner::silence_panics();
    let mut records = arguments.recorded.as_deref().map(records::read).transpose()?.unwrap_or_default();
    let targets = plan::targets(arguments, &records)?;
    let progress = Progress::start("bugs", Some(targets.len() as u64));
    let bar = &progress.bar;
    let (mut hunter, mut rows) = (Hunter::default(), Vec::new());
    for target in targets {
        bar.set_message(target.id.clone());
        let row = hunt(&mut hunter, &target, arguments)?;
        bar.suspend(|| match arguments.output {
            Format::Json => output::json(&row),
            Format::Table => output::data(show(&row)),
        })?;
        if let Some(path) = arguments.recorded.as_ref().filter(|_| arguments.renew)
            && let Some((workload, seed)) = row.worst.workload.zip(row.worst.seed)
        {
            records.insert(
                super::by_id(&target.id)?,
                Record::Found { seed, workload, check: row.worst.check.clone() },
            );
            records::write(path, &records)?;
        }
        rows.push(row);
        if let Some(path) = &arguments.markdown {
            files::write(path, markdown::table(&rows))?;
        }
        bar.inc(1);
    }
    drop(progress);
    let mut survived: Vec<_> = rows.iter().filter_map(|row| survival(row, arguments)).collect();
    output::message(&format!("{} of {} bugs were found", rows.len() - survived.len(), rows.len()));
    for row in rows.iter().filter(|row| row.killed && row.worst.cpu_seconds > arguments.cpu_seconds) {
        output::message(&format!("{} was found by a run that ended after --cpu-seconds", row.id));
    }
    if survived.len() <= arguments.allow_survivors {
        survived.drain(..).for_each(|survivor| survivor.print());
    }
    failure::check(survived.into_iter().chain(hunter.control_failures))
}

/// The failure of a bug that some range of seeds did not find.
fn survival(row: &Row, arguments: &Arguments) -> Option<Failure> {
    let hunt = row.hunts.iter().find(|hunt| hunt.check.is_none())?;
    let (id, seeds) = (&row.id, hunt.first_seed..hunt.first_seed.saturating_add(hunt.seeds.max(1)));
    let seconds = arguments.cpu_seconds;
    let command = format!("mutants --only {id} --seeds {seeds:?} --cpu-seconds {seconds}");
    let subject = Subject { engine: arguments.engine, machine: arguments.machine, ..Subject::default() };
    Some(Failure { reason: format!("survived: {id} ({})", row.title), replay: subject.command(&command) })
}

fn hunt(hunter: &mut Hunter, target: &Target, arguments: &Arguments) -> Result<Row, CommandError> {
    let id = &target.id;
    let hunts = target.ranges.iter().map(|seeds| hunter.hunt(target, seeds, arguments.cpu_seconds));
    let hunts: Vec<_> = hunts.collect::<Result<_, _>>()?;
    let worst = hunts.iter().max_by(|a, b| a.cpu_seconds.total_cmp(&b.cpu_seconds));
    let worst = worst.expect("there is at least one range").clone();
    Ok(Row {
        id: id.clone(),
        title: target.title,
        machine: worst.workload.unwrap_or(target.shares[0].0).machine(),
        killed: hunts.iter().all(|hunt| hunt.check.is_some()),
        worst,
        shrunk_choices: if arguments.no_shrink {
            None
        } else {
            super::with(Some(id), || least_choices(&hunts))?
        },
        hunts,
    })
}

/// How few choices show the bug on the fast engine: one failing run may be hard to shrink where another one is not.
fn least_choices(hunts: &[Hunt]) -> Option<usize> {
    let failures = hunts.iter().filter_map(|hunt| {
        let Workload::World(machine) = hunt.workload? else { return None };
        Some((machine, Seeded::new(hunt.seed?)))
    });
    let mut least = None;
    for (machine, source) in failures.take(SHRUNK_MAX) {
        let small = machine.machine().shrink(Box::new(source), Scale::Drawn.into(), Effort::default());
        let choices = small.map(|(small, _)| small.schedule.choices.len());
        least = least.into_iter().chain(choices).min();
        if least.is_some_and(|choices| choices <= READABLE) {
            break;
        }
    }
    least
}

fn show(row: &Row) -> String {
    let check = row.checks().first().map_or("survived".to_owned(), |(check, _)| check.to_string());
    let choices = row.shrunk_choices.map_or_else(String::new, |choices| format!(", {choices} choices"));
    let ranges = match row.hunts.len() {
        1 => String::new(),
        all => format!(" {:>2}/{all}", row.found()),
    };
    let worst = &row.worst;
    let seed = worst
        .seed
        .zip(worst.workload)
        .map_or_else(String::new, |(seed, workload)| format!(" seed {seed} of {workload}"));
    format!(
        "{:<4}{ranges} {check:<22} {:>6.1} s CPU, {:>7.0} s simulated, {:>5} seeds{seed}{choices}  {}",
        row.id, worst.cpu_seconds, worst.simulated_seconds, worst.seeds, row.title
    )
}
