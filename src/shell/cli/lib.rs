//! The program `kotoba-cluster`, with one file for each command. It must hold nothing that an embedded node needs.
//!
//! Without a command it runs a node; with one it is a client of a running cluster. Standard output is data, standard error is messages. It
//! exits with 0 (success), 1 (failure), 2 (usage error) or 3 (the cluster is unavailable).
#![forbid(unsafe_code)]

mod archive;
mod args;
mod backup;
mod bench;
mod block;
mod cert;
mod connect;
mod databases;
mod demo;
mod edge;
mod entity;
mod export;
mod features;
mod files;
mod find;
mod first_admin;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod generate;
mod history;
mod import;
mod load;
mod log_files;
mod logging;
mod manual;
mod member;
mod names;
mod neighbors;
mod node;
mod output;
mod password;
mod progress;
mod properties;
mod query;
mod recover;
mod refused;
mod removed;
mod resources;
mod restore;
mod restored_node;
mod secret;
mod serve;
mod settings;
mod status;
mod stopped;
mod user;
mod verify;

use std::{ffi::OsString, pin::Pin, process::ExitCode, time::Duration};

use clap::{CommandFactory as _, FromArgMatches as _, error::ErrorKind};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use self::args::{Arguments, Command};

/// Runs the program with these arguments, the program's own name first.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    run_as(env!("CARGO_PKG_VERSION"), arguments.into_iter().collect())
}

/// Like [`run`], with the text that `--version` prints.
#[doc(hidden)]
pub fn run_as(version: &'static str, arguments: Vec<OsString>) -> ExitCode {
    let matches = Arguments::command().version(version).try_get_matches_from(arguments);
    let arguments = match matches.and_then(|mut matches| Arguments::from_arg_matches_mut(&mut matches)) {
        Ok(arguments) => arguments,
        Err(error) => return refuse_arguments(&error),
    };
    match execute(arguments) {
        Ok(code) => code,
        Err(error) => {
            output::message(&output::visible(&error.report()));
            ExitCode::from(error.code().exit_status().number())
        }
    }
}

fn execute(Arguments { command, node }: Arguments) -> Result<ExitCode, ClusterError> {
    let failed = |error| ClusterError::new(ErrorCode::Internal, format!("cannot start the runtime: {error}"));
    command
        .as_ref()
        .and_then(stopped::advice)
        .map_or(Ok(()), stopped::install_signal_handler)
        .map_err(failed)?;
    let (role, running): (_, Running) = match command {
        // They run a node to load further databases.
        Some(
            command @ (Command::Restore(_)
            | Command::Archive { command: archive::ArchiveCommand::Restore(_) }),
        ) => (Role::LoneNode, dispatch(command)),
        Some(command @ Command::Export(_)) => (Role::ReadingAhead, dispatch(command)),
        Some(command) => (Role::Client, dispatch(command)),
        None => {
            let settings = settings::Settings::gather(node, |name| std::env::var(name).ok())?;
            let role = if settings.peers.is_empty() { Role::LoneNode } else { Role::Node };
            (role, Box::pin(serve::run(settings)))
        }
    };
    let runtime = runtime(role).map_err(failed)?;
    let outcome = runtime.block_on(running);
    if role != Role::Client {
        // Dropping the runtime would wait for threads that hang on the disk.
        runtime.shutdown_timeout(Duration::from_secs(2));
    }
    outcome
}

/// Whether the process is a node or a client.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Client,
    /// A client whose requests must not time out while a full pipe blocks its main thread.
    ReadingAhead,
    Node,
    LoneNode,
}

/// An idle thread keeps memory that others have freed, until it exits.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(250);

/// Builds the runtime. One CPU is left to the threads of the log and the state machines; otherwise workers wake each other needlessly. A
/// node without peers has less work for those threads, so its statements use all CPUs. A client's single worker is the main thread; a
/// node's must be able to move away from a long statement.
fn runtime(role: Role) -> std::io::Result<tokio::runtime::Runtime> {
    let workers = std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
        - usize::from(role != Role::LoneNode);
    let mut builder = match std::env::var_os("TOKIO_WORKER_THREADS") {
        Some(_) => tokio::runtime::Builder::new_multi_thread(),
        None if workers <= 1 && role == Role::Client => tokio::runtime::Builder::new_current_thread(),
        None => {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder.worker_threads(workers.max(1));
            builder
        }
    };
    builder.thread_keep_alive(THREAD_KEEP_ALIVE).enable_all().build()
}

/// A running command. Each is boxed, since one future of all commands would be compiled three times, once for each way in which the runtime
/// can block.
type Running = Pin<Box<dyn Future<Output = Result<ExitCode, ClusterError>>>>;

fn dispatch(command: Command) -> Running {
    match command {
        Command::Demo(args) => Box::pin(demo::run(args)),
        Command::Status(args) => Box::pin(status::run(args)),
        Command::Member { command } => Box::pin(member::run(command)),
        Command::User { command } => Box::pin(user::run(command)),
        Command::Cert(args) => Box::pin(async move { cert::run(args) }),
        Command::Node { command } => Box::pin(node::run(command)),
        Command::Edge { command } => Box::pin(edge::run(command)),
        Command::Query(args) => Box::pin(query::run(args)),
        Command::Neighbors(args) => Box::pin(neighbors::run(args)),
        Command::Find(args) => Box::pin(find::run(args)),
        Command::Block { command } => Box::pin(block::run(command)),
        Command::Refused { command } => Box::pin(refused::run(command)),
        Command::Import(args) => Box::pin(import::run(*args)),
        Command::Export(args) => Box::pin(export::run(args)),
        Command::Changes(args) => Box::pin(history::changes(args)),
        Command::Retention(args) => Box::pin(history::retention(args)),
        Command::Erase(args) => Box::pin(history::erase(args)),
        Command::Backup(args) => Box::pin(backup::run(args)),
        Command::Archive { command } => Box::pin(archive::run(command)),
        Command::Load(args) => Box::pin(load::run(args)),
        Command::Restore(args) => Box::pin(restore::run(*args)),
        Command::Recover { command } => Box::pin(async move { recover::run(command) }),
        Command::Generate(args) => Box::pin(async move { generate::run(args) }),
        Command::Bench(args) => Box::pin(bench::run(args)),
        Command::Verify(args) => Box::pin(verify::run(args)),
        Command::Completions { shell } => Box::pin(async move { manual::completions(shell) }),
        Command::Manual { directory } => Box::pin(async move { manual::write_pages(&directory) }),
    }
}

/// Prints help or the version, or else a one-sentence error with exit status 2.
fn refuse_arguments(error: &clap::Error) -> ExitCode {
    if matches!(
        error.kind(),
        ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    ) {
        // The error cannot be reported if the terminal is gone.
        let _ = error.print();
        if !error.use_stderr() {
            return ExitCode::SUCCESS;
        }
        output::message(&ClusterError::new(ErrorCode::Usage, "a command is missing").report());
        return ExitCode::from(2);
    }
    output::message(&usage_error(error).report());
    ExitCode::from(2)
}

fn usage_error(error: &clap::Error) -> ClusterError {
    let text = error.render().to_string();
    let paragraph = text.split("\n\n").next().unwrap_or_default();
    let sentence: Vec<&str> = paragraph.split_whitespace().collect();
    let sentence = sentence.join(" ");
    let what = sentence.strip_prefix("error: ").unwrap_or(&sentence).trim_end_matches('.');
    ClusterError::new(ErrorCode::Usage, what)
}

#[cfg(test)]
mod tests;
