//! Prints advice on how to continue when a long command is interrupted.

use std::{io, sync::OnceLock, thread};

use tokio::signal::unix::{SignalKind, signal};

use super::{
    archive::ArchiveCommand,
    args::{Command, MemberCommand},
    import, output,
};

/// Replaces the advice that follows from the command line.
static ADVICE: OnceLock<&str> = OnceLock::new();

/// Overrides the advice, for a command whose input changes it.
pub(super) fn advise(advice: &'static str) {
    ADVICE.get_or_init(|| advice);
}

/// The advice for an interrupted command. `None` if the command is short, or handles signals itself.
pub(super) fn advice(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::Import(args) if !args.is_offline() => import::GO_ON,
        Command::Export(_) | Command::Find(_) => "the output is incomplete, and the same command begins anew",
        Command::Import(_)
        | Command::Backup(_)
        | Command::Restore(_)
        | Command::Recover { .. }
        | Command::Archive { command: ArchiveCommand::Fetch(_) | ArchiveCommand::Restore(_) } => {
            "what is written is of no use yet, and the same command begins anew"
        }
        Command::Verify(_) => "not all replicas are compared, and the same command begins anew",
        Command::Member { command: MemberCommand::List(_) } => return None,
        Command::Member { .. } => "a change that was accepted goes on, and `member list` shows how far it is",
        _ => return None,
    })
}

/// Exits at ctrl-c and SIGTERM, with the status that a shell shows for them. A dedicated thread waits for the signals, because commands
/// that read files block the runtime.
#[expect(clippy::disallowed_methods, reason = "these commands are safe to kill at any moment")]
pub(super) fn install_signal_handler(advice: &'static str) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let (mut interrupt, mut terminate) = {
        let _within = runtime.enter();
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?)
    };
    let stop = Box::pin(async move {
        let kind = tokio::select! {
            biased;
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = terminate.recv() => SignalKind::terminate(),
        };
        output::message(&format!("stopped: {}", ADVICE.get().unwrap_or(&advice)));
        std::process::exit(128 + kind.as_raw_value())
    });
    thread::Builder::new().name("signals".to_owned()).spawn(move || runtime.block_on(stop)).map(drop)
}
