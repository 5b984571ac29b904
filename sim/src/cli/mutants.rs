//! `mutants`: mutation testing of the simulator, which plants known bugs in the engine one at a time.

use std::{path::PathBuf, process::Command};

#[cfg(kotoba_mutants)]
mod hunt;
#[cfg(kotoba_mutants)]
mod kill_table;
#[cfg(kotoba_mutants)]
mod markdown;
#[cfg(kotoba_mutants)]
mod plan;
#[cfg(kotoba_mutants)]
mod probe;
#[cfg(kotoba_mutants)]
mod records;
#[cfg(kotoba_mutants)]
mod results;
#[cfg(kotoba_mutants)]
mod workloads;

#[cfg(kotoba_mutants)]
use kotoba_db_cluster::mutants::Mutant;

use super::{CommandError, Seeds, engines::Engine, machines::MachineName, output::Format};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// Only these bugs: ids, or ranges such as M180..M199, which include both ends.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Only the workloads of this engine [default: world first, then madsim].
    #[arg(long, value_enum)]
    engine: Option<Engine>,
    /// Only the workloads of this machine; madsim without transactions counts as registers.
    #[arg(long, value_enum)]
    machine: Option<MachineName>,
    /// Seeds for each workload to run, in order, until one fails.
    #[arg(long, default_value = "0..1000000")]
    seeds: Seeds,
    /// Independent ranges of seeds, a million apart. A bug counts as found if each range finds it.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    ranges: u64,
    /// CPU seconds to spend on each range, shared among the workloads that reach the bug's layer.
    #[arg(long, default_value_t = 60.0)]
    cpu_seconds: f64,
    /// Succeed although up to this many bugs are not found.
    #[arg(long, value_name = "BUGS", default_value_t = 0)]
    allow_survivors: usize,
    /// Do not shrink failing runs.
    #[arg(long)]
    no_shrink: bool,
    /// Start from the run that found each bug before. Without --only, hunts the bugs that have a seed in this file.
    #[arg(long, conflicts_with = "ranges")]
    recorded: Option<PathBuf>,
    /// With --recorded: update the file after each bug that is found.
    #[arg(long, requires = "recorded")]
    renew: bool,
    /// A file for the results as a Markdown table, updated after each bug.
    #[arg(long)]
    markdown: Option<PathBuf>,
    /// How results are printed.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

#[derive(Debug, clap::Args)]
pub(super) struct TableArguments {
    /// The file of `mutants --recorded`. It must list every bug.
    #[arg(long, default_value = "sim/corpus/mutants.txt")]
    recorded: PathBuf,
    /// The page whose table is generated.
    #[arg(long, default_value = "docs/internals/kill-table.md")]
    page: PathBuf,
    /// Write nothing, and fail if the page is out of date.
    #[arg(long)]
    check: bool,
}

#[cfg(kotoba_mutants)]
pub(super) use {kill_table::run as kill_table, probe::run as probe, results::run};

#[cfg(not(kotoba_mutants))]
pub(super) fn run(_: &Arguments) -> Result<(), CommandError> {
    rerun_with_mutants()
}

#[cfg(not(kotoba_mutants))]
pub(super) fn kill_table(_: &TableArguments) -> Result<(), CommandError> {
    rerun_with_mutants()
}

/// Builds this program again, with the bugs in it, and gives it this command line.
pub(super) fn rerun_with_mutants() -> Result<(), CommandError> {
    super::output::message("building with the bugs compiled in: target/mutants");
    let status = Command::new("cargo")
        .args(["run", "--release", "--package", "kotoba-sim", "--target-dir", "target/mutants", "--"])
        .args(std::env::args_os().skip(1))
        .env("RUSTFLAGS", "--cfg kotoba_mutants")
        .status()
        .map_err(|error| CommandError::new(format!("cargo cannot be started: {error}")))?;
    // The child process has printed its failures.
    if status.success() { Ok(()) } else { Err(CommandError::Failed(Vec::new())) }
}

/// Does `work` with one bug active in this process, and none afterwards.
pub(super) fn with<T>(id: Option<&str>, work: impl FnOnce() -> T) -> Result<T, CommandError> {
    activate(id)?;
    let result = work();
    #[cfg(kotoba_mutants)]
    kotoba_base::mutants::activate_by_id("");
    Ok(result)
}

#[cfg(kotoba_mutants)]
fn by_id(id: &str) -> Result<Mutant, CommandError> {
    Mutant::by_id(id).ok_or_else(|| CommandError::new(format!("there is no bug {id}")))
}

/// Activates one bug for all later runs.
#[cfg(kotoba_mutants)]
pub(super) fn activate(id: Option<&str>) -> Result<(), CommandError> {
    let Some(id) = id else { return Ok(()) };
    if kotoba_base::mutants::activate_by_id(id) { Ok(()) } else { by_id(id).map(drop) }
}

/// The stub for builds without mutants.
#[cfg(not(kotoba_mutants))]
pub(super) fn activate(id: Option<&str>) -> Result<(), CommandError> {
    match id {
        None => Ok(()),
        Some(_) => Err(CommandError::new(
            "this build holds no bugs; next: RUSTFLAGS=\"--cfg kotoba_mutants\" cargo run --release --target-dir target/mutants -p kotoba-sim -- ...",
        )),
    }
}
