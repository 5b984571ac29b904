//! `mutants`: known bugs, put into the engine one at a time, to test the simulator itself.

use std::path::PathBuf;
#[cfg(not(kotoba_mutants))]
use std::process::Command;

#[cfg(kotoba_mutants)]
mod markdown;
#[cfg(kotoba_mutants)]
mod table;

use super::{CommandError, Seeds, output::Format};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// Only these bugs.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Seeds to run, in order, until one fails.
    #[arg(long, default_value = "0..1000000")]
    seeds: Seeds,
    /// Independent ranges of seeds, a million apart. A bug counts as found if each range finds it.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    ranges: u64,
    /// CPU seconds to spend on each range.
    #[arg(long, default_value_t = 60.0)]
    cpu_seconds: f64,
    /// Do not shrink failing runs.
    #[arg(long)]
    no_shrink: bool,
    /// Only the bugs in this file, each from the seed that found it before.
    #[arg(long, conflicts_with_all = ["only", "seeds", "ranges"])]
    recorded: Option<PathBuf>,
    /// With --recorded: update the seeds in the file.
    #[arg(long, requires = "recorded")]
    renew: bool,
    /// A file for the results as a Markdown table, updated after each bug.
    #[arg(long)]
    markdown: Option<PathBuf>,
    /// How results are printed.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

#[cfg(kotoba_mutants)]
pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    table::run(arguments)
}

/// Builds this program again, with the bugs in it, and runs that.
#[cfg(not(kotoba_mutants))]
pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let _ = arguments;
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

/// Puts one bug into everything that runs from now on.
#[cfg(kotoba_mutants)]
pub(super) fn activate(id: Option<&str>) -> Result<(), CommandError> {
    let Some(id) = id else { return Ok(()) };
    kotoba_db_cluster::mutants::activate(Some(table::by_id(id)?));
    Ok(())
}

/// Puts one bug into everything that runs from now on: not in this build.
#[cfg(not(kotoba_mutants))]
pub(super) fn activate(id: Option<&str>) -> Result<(), CommandError> {
    match id {
        None => Ok(()),
        Some(_) => Err(CommandError::new(
            "this build holds no bugs; next: RUSTFLAGS=\"--cfg kotoba_mutants\" cargo run --release --target-dir target/mutants -p kotoba-sim -- ...",
        )),
    }
}
