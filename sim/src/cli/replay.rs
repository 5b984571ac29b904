//! `replay`: the events of one run.

use std::path::PathBuf;

use super::{
    CommandError,
    engines::Engine,
    failure, files,
    machines::Reading,
    named::{Named, Run},
    output, whole,
};
use crate::{
    choice::Recorder,
    runner::{self, Outcome},
    trace::{Kind, Line},
};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    run: Named,
    /// Leave out messages.
    #[arg(long)]
    brief: bool,
    /// Write the run's choices to this file, for `shrink` or as a regression case.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Write the clients' history to this file (`docs/engine/histories.md`).
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let run = arguments.run.find()?;
    match run.subject.engine(&[("--brief", arguments.brief), ("--to", arguments.to.is_some())])? {
        Engine::World => replay_in_world(arguments, &run),
        Engine::Madsim => whole::replay(&run, arguments.history.as_deref()),
    }
}

fn replay_in_world(arguments: &Arguments, run: &Run) -> Result<(), CommandError> {
    run.subject.begin()?;
    let (recorder, notes) = Recorder::new(run.source());
    let reading = run.subject.machine().read(Box::new(recorder), run.subject.setup());
    let Reading { outcome, lines, history } = reading;
    let is_shown = |line: &&Line| !arguments.brief || !matches!(line.kind, Kind::Message | Kind::Lost);
    let printed = output::lines(lines.iter().filter(is_shown).map(show));
    if let Some(path) = &arguments.history {
        files::write(path, history)?;
    }
    if let Some(path) = &arguments.to {
        run.keep(&run.with_choices(notes.schedule(), None), path, &[("shrink it", "shrink")])?;
    }
    conclude(run, &outcome).and(printed)
}

fn show(line: &Line) -> String {
    let at = runner::seconds(line.at);
    match line.host {
        Some(host) => format!("{at:>11.6}  host {host}  {}", line.text),
        None => format!("{at:>11.6}          {}", line.text),
    }
}

fn conclude(run: &Run, outcome: &Outcome) -> Result<(), CommandError> {
    let simulated = outcome.simulated.as_secs_f64();
    output::message(&format!("{} events, {simulated:.1} s, hash {:016x}", outcome.events, outcome.hash));
    failure::check(outcome.violation.as_ref().map(|violation| run.failure(violation)))
}
