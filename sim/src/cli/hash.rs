//! `hash`: the command that `verify` runs in other processes.

use super::{CommandError, Seeds, machines::MachineName, output, subject::Subject};
use crate::{choice::Seeded, runner};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The seeds.
    seeds: Seeds,
    /// What is replicated.
    #[arg(long, value_enum)]
    machine: Option<MachineName>,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    runner::silence_panics();
    let subject = Subject { machine: arguments.machine, ..Subject::default() };
    for seed in arguments.seeds.0.clone() {
        output::data(line(&subject, seed))?;
    }
    Ok(())
}

/// Runs a seed in the world, and returns it with its hash and its number of events.
pub(super) fn line(subject: &Subject, seed: u64) -> String {
    let outcome = subject.machine().run(Box::new(Seeded::new(seed)), subject.setup());
    format!("{seed} {:016x} {}", outcome.hash, outcome.events)
}
