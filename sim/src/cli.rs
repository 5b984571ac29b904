//! The program: one file for each command. Standard output is data, standard error is messages.

mod availability;
mod budget;
mod corpus;
mod coverage;
mod engines;
mod failure;
mod files;
mod hash;
mod machines;
mod mutants;
mod named;
mod output;
mod program;
mod progress;
mod recording;
mod regions;
mod replay;
mod report;
mod run;
mod scaling;
mod seeds;
mod shrink;
mod subject;
mod suite;
mod verify;
mod whole;

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

pub use seeds::Seeds;

use crate::machine::StateMachine;

/// Runs simulated clusters under faults and checks Raft's properties, durability and linearizability.
///
/// The same seed is always the same run. A failing run prints the command that repeats it.
#[derive(Debug, Parser)]
#[command(name = "kotoba-sim", version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run every machine, madsim, the corpus and the determinism check within a time budget.
    Suite(suite::Arguments),
    /// Run a range of seeds. Exits with 0 only if all of them passed.
    Run(run::Arguments),
    /// Run one seed, or a run from a file, and print its events.
    Replay(replay::Arguments),
    /// Write an HTML page that shows one run: hosts over time, messages, faults, and what failed.
    Report(report::Arguments),
    /// Shrink a failing run to the fewest choices that still fail the same check.
    Shrink(shrink::Arguments),
    /// Check determinism: run seeds in several processes and builds, and compare the hashes of their events.
    Verify(verify::Arguments),
    /// Mutation testing: put known bugs into the engine, one at a time, and look for a seed that finds each.
    Mutants(mutants::Arguments),
    /// Generate the table of planted bugs in the documentation from the recorded runs.
    KillTable(mutants::TableArguments),
    /// Run the regression cases: runs that failed once.
    Corpus(corpus::Arguments),
    /// Measure the whole program in three regions, 40 and 120 ms apart, and through the loss of each.
    Regions(regions::Arguments),
    /// Count the messages, flushes and conflicts of a statement in clusters of several sizes.
    Scaling(scaling::Arguments),
    /// Check that clients of the whole program ride through one lasting fault of a node or link.
    Availability(availability::Arguments),
    /// Print the hash of a run.
    #[command(hide = true)]
    Hash(hash::Arguments),
    /// Run the seeds that standard input names, and print what each has reached and returned.
    #[cfg(kotoba_mutants)]
    #[command(hide = true)]
    Probe { mutant: Option<String> },
}

/// The program of somebody's own state machine.
#[derive(Debug, Parser)]
#[command(arg_required_else_help = true)]
struct OwnArguments {
    #[command(subcommand)]
    command: OwnCommand,
}

#[derive(Debug, Subcommand)]
enum OwnCommand {
    /// Run a range of seeds. Exit status 0 only where every one of them passed.
    Run(run::Arguments),
    /// Run one seed, or what a file holds, and print what happens, a line an event.
    Replay(replay::Arguments),
    /// Write a page that shows one run: hosts over time, messages, faults, and what failed.
    Report(report::Arguments),
    /// Make a failing run small: the fewest choices that still fail the same check.
    Shrink(shrink::Arguments),
    /// Run seeds in several processes and compare the hashes of all that happened.
    Verify(verify::Arguments),
    /// Print the hash of a run.
    #[command(hide = true)]
    Hash(hash::Arguments),
}

/// Options that only `kotoba-sim` itself has.
const NOT_OWN: [&str; 3] = ["machine", "engine", "mutant"];

/// Why a command ended without success.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    /// Checks failed.
    #[error("checks failed")]
    Failed(Vec<failure::Failure>),
    /// The arguments are invalid.
    #[error("{0}")]
    Usage(String),
    /// The reader of standard output has closed it.
    #[error("nobody reads what is printed")]
    Unread,
    /// The command could not be carried out.
    #[error("{0}")]
    Other(String),
}

impl CommandError {
    pub(crate) fn new(what: impl std::fmt::Display) -> Self {
        Self::Other(what.to_string())
    }
}

/// Runs the program.
pub fn main() -> ExitCode {
    exit_code(match Arguments::parse().command {
        Command::Suite(arguments) => suite::run(&arguments),
        Command::Run(arguments) => run::run(&arguments),
        Command::Replay(arguments) => replay::run(&arguments),
        Command::Report(arguments) => report::run(&arguments),
        Command::Shrink(arguments) => shrink::run(&arguments),
        Command::Verify(arguments) => verify::run(&arguments),
        Command::Mutants(arguments) => mutants::run(&arguments),
        Command::KillTable(arguments) => mutants::kill_table(&arguments),
        Command::Regions(arguments) => regions::run(&arguments),
        Command::Scaling(arguments) => scaling::run(&arguments),
        Command::Availability(arguments) => availability::run(&arguments),
        Command::Corpus(arguments) => corpus::run(&arguments),
        Command::Hash(arguments) => hash::run(&arguments),
        #[cfg(kotoba_mutants)]
        Command::Probe { mutant } => mutants::probe(mutant.as_deref()),
    })
}

/// Runs the program for a custom state machine. [`main`](crate::main) does the same for one without sessions.
pub fn main_of<M: StateMachine + 'static>() -> ExitCode {
    program::be_about::<M>();
    own_main()
}

pub(crate) fn service_main<W: crate::services::ServiceWorkload + 'static>() -> ExitCode {
    program::be_about_service::<W>();
    own_main()
}

fn own_main() -> ExitCode {
    let about =
        format!("Runs {} on simulated clusters in which everything breaks that can.", program::name());
    let command = OwnArguments::command().about(about).mut_subcommands(|mut command| {
        for name in NOT_OWN {
            if command.get_arguments().any(|argument| argument.get_id() == name) {
                command = command.mut_arg(name, |argument| argument.hide(true));
            }
        }
        command
    });
    let arguments =
        OwnArguments::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit());
    exit_code(match arguments.command {
        OwnCommand::Run(arguments) => run::run(&arguments),
        OwnCommand::Replay(arguments) => replay::run(&arguments),
        OwnCommand::Report(arguments) => report::run(&arguments),
        OwnCommand::Shrink(arguments) => shrink::run(&arguments),
        OwnCommand::Verify(arguments) => verify::run(&arguments),
        OwnCommand::Hash(arguments) => hash::run(&arguments),
    })
}

fn exit_code(result: Result<(), CommandError>) -> ExitCode {
    match result {
        Ok(()) | Err(CommandError::Unread) => ExitCode::SUCCESS,
        Err(CommandError::Failed(failures)) => {
            failures.iter().for_each(failure::Failure::print);
            ExitCode::FAILURE
        }
        Err(error @ CommandError::Other(_)) => {
            output::message(&format!("error: {error}"));
            ExitCode::FAILURE
        }
        Err(error @ CommandError::Usage(_)) => {
            output::message(&format!("error: {error}"));
            ExitCode::from(2)
        }
    }
}
