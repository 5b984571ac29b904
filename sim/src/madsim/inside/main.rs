//! The command line of the process that runs one seed.

use std::{
    io::{self, Write as _},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use clap::Parser;

use super::{
    availability::Trial,
    run::{Nodes, Settings, run_on},
};
use crate::{
    choice::Schedule,
    madsim::{
        outcome::Outcome,
        scenarios::{FAULT_SECONDS, Scenario},
    },
    probe::{self, Recorded},
    profile::{FailureRate, Scale, Setup},
};

/// Runs one seed and prints what it came to as one line of JSON.
#[derive(Debug, Parser)]
struct Arguments {
    /// The seed.
    seed: u64,
    /// A mutant to run as.
    #[arg(long)]
    mutant: Option<String>,
    /// Five nodes, one partition, a hundred rounds: what speed is measured with.
    #[arg(long)]
    benchmark: bool,
    /// With clients that run transactions.
    #[arg(long)]
    transactions: bool,
    /// Three regions far apart, and the loss of each, in place of drawn faults.
    #[arg(long, conflicts_with_all = ["transactions", "benchmark"])]
    regions: bool,
    /// A cluster of one node.
    #[arg(long, conflicts_with_all = ["regions", "benchmark"])]
    one_node: bool,
    /// Nodes begin at a lower feature level, and are upgraded among the faults.
    #[arg(long, conflicts_with = "regions")]
    upgrade: bool,
    /// Databases are created, copied and dropped.
    #[arg(long, conflicts_with = "upgrade")]
    databases: bool,
    /// An availability scenario, in place of drawn faults.
    #[arg(long, conflicts_with_all = ["transactions", "benchmark", "regions", "one_node", "upgrade"])]
    availability: Option<Scenario>,
    /// Count the messages of statements on so many nodes, in place of drawn faults.
    #[arg(long, conflicts_with_all = ["transactions", "benchmark", "regions", "one_node", "upgrade", "availability"])]
    scaling: Option<u8>,
    /// How long the scenario's fault lasts.
    #[arg(long, default_value_t = FAULT_SECONDS)]
    fault_seconds: u64,
    /// The share of messages that replicate something and are lost.
    #[arg(long, default_value = "0")]
    failure_rate: FailureRate,
    /// A file for what clients asked and were told, as `docs/engine/histories.md` describes.
    #[arg(long)]
    history: Option<PathBuf>,
    /// Make the choices that standard input holds as JSON, not those of the seed.
    #[arg(long)]
    scheduled: bool,
    /// Tell the choices that were made.
    #[arg(long)]
    tell_choices: bool,
}

#[derive(serde::Serialize)]
struct Printed<'a> {
    #[serde(flatten)]
    outcome: &'a Outcome,
    #[serde(flatten)]
    recorded: Recorded,
}

/// Runs the program.
pub fn main() -> ExitCode {
    let Arguments {
        seed,
        mutant,
        benchmark,
        transactions,
        regions,
        one_node,
        upgrade,
        databases,
        availability,
        scaling,
        fault_seconds,
        failure_rate,
        history,
        scheduled,
        tell_choices,
    } = Arguments::parse();
    log_to_stderr();
    probe::start();
    if let Some(mutant) = mutant
        && !activate(&mutant)
    {
        let what = format!("this build has no mutant {mutant:?}");
        // Standard error may be closed.
        let _ = writeln!(io::stderr(), "{what}");
        return ExitCode::from(2);
    }
    let scale = if benchmark { Scale::Benchmark } else { Scale::Drawn };
    let schedule = match scheduled.then(|| serde_json::from_reader(io::stdin())).transpose() {
        Ok(schedule) => schedule,
        Err(error) => {
            // Standard error may be closed.
            let _ = writeln!(io::stderr(), "no schedule: {error}");
            return ExitCode::from(2);
        }
    };
    let setup = Setup { scale, failure_rate, ..Setup::default() };
    let settings = Settings { seed, setup, transactions, regions, schedule, history };
    let trial =
        availability.map(|scenario| Trial { scenario, seed, duration: Duration::from_secs(fault_seconds) });
    let nodes =
        Nodes { only_one: one_node, to_be_upgraded: upgrade, has_databases: databases, trial, scaling };
    let mut outcome = run_on(nodes, &settings);
    if !tell_choices {
        outcome.choices = Schedule::default();
    }
    let line = serde_json::to_string(&Printed { outcome: &outcome, recorded: Recorded::take() })
        .expect("texts and numbers always become JSON");
    if writeln!(io::stdout(), "{line}").is_err() {
        return ExitCode::from(2);
    }
    ExitCode::from(u8::from(outcome.failure.is_some()))
}

/// Puts a known bug into the product. Returns whether this build has it.
#[cfg(kotoba_mutants)]
fn activate(id: &str) -> bool {
    kotoba_base::mutants::activate_by_id(id)
}

/// Only builds with `--cfg kotoba_mutants` have any.
#[cfg(not(kotoba_mutants))]
fn activate(_id: &str) -> bool {
    false
}

fn log_to_stderr() {
    let filter = tracing_subscriber::EnvFilter::try_from_env("KOTOBA_LOG")
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("off"));
    let log = tracing_subscriber::fmt().with_env_filter(filter).without_time().with_ansi(false);
    let log = log.with_writer(io::stderr);
    log.init();
}
