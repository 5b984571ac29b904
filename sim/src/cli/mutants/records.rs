//! The file that records, for each mutant, the run that last found it.

use std::{collections::BTreeMap, path::Path};

use kotoba_db_cluster::mutants::Mutant;

use super::workloads::{self, Workload};
use crate::cli::{CommandError, files};

const HEADER: &str = "\
# The run that last found each mutant: ID SEED WORKLOAD CHECK, or ID not-found REASON.
# To update: mutants --recorded FILE --renew [--only ID], then kill-table
";
const NOT_FOUND: &str = "not-found";

pub(super) type Records = BTreeMap<Mutant, Record>;

pub(super) enum Record {
    Found { seed: u64, workload: Workload, check: Option<String> },
    NotFound { reason: String },
}

pub(super) fn read(path: &Path) -> Result<Records, CommandError> {
    let bytes = files::read(path)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty() && !line.starts_with('#'));
    lines
        .map(|(line, number)| {
            parse(line).map_err(|what| {
                CommandError::new(format!(
                    "{}:{number}: {what}; next: correct or delete that line",
                    path.display()
                ))
            })
        })
        .collect()
}

pub(super) fn write(path: &Path, records: &Records) -> Result<(), CommandError> {
    let lines = records.iter().map(|(mutant, record)| match record {
        Record::Found { seed, workload, check: Some(check) } => {
            format!("{mutant} {seed} {workload} {check}\n")
        }
        Record::Found { seed, workload, check: None } => format!("{mutant} {seed} {workload}\n"),
        Record::NotFound { reason } => format!("{mutant} {NOT_FOUND} {reason}\n"),
    });
    files::write(path, lines.fold(HEADER.to_owned(), |text, line| text + &line))
}

fn parse(line: &str) -> Result<(Mutant, Record), String> {
    let words: Vec<_> = line.split_whitespace().collect();
    let mutant = super::by_id(words[0]).map_err(|error| error.to_string())?;
    let record = match &words[1..] {
        [NOT_FOUND] => return Err(format!("{NOT_FOUND} needs a reason")),
        [NOT_FOUND, reason @ ..] => Record::NotFound { reason: reason.join(" ") },
        [seed, rest @ ..] if rest.len() <= 2 => Record::Found {
            seed: seed.parse().map_err(|_| format!("{seed:?} is not a seed"))?,
            workload: match rest.first() {
                None => workloads::shares(mutant.layer())[0].0,
                Some(name) => Workload::named(name).ok_or_else(|| format!("there is no workload {name}"))?,
            },
            check: rest.get(1).map(|check| (*check).to_owned()),
        },
        _ => return Err("expected ID SEED [WORKLOAD [CHECK]]".to_owned()),
    };
    Ok((mutant, record))
}
