//! `report`: one run as an HTML page.

use std::path::PathBuf;

use super::{
    CommandError,
    engines::Engine,
    files,
    named::{Named, Run},
    output,
};
use crate::report::Heading;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    run: Named,
    /// The file to write.
    #[arg(long, value_name = "FILE", default_value = "report.html")]
    to: PathBuf,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), CommandError> {
    let run = arguments.run.find()?;
    if run.subject.engine(&[])? == Engine::Madsim {
        let replay = run.command("replay");
        return Err(CommandError::Usage(format!("report works with --engine world only; next: {replay}")));
    }
    run.subject.begin()?;
    let (page, outcome) = run.subject.machine().page(run.source(), run.subject.setup(), heading(&run));
    files::write(&arguments.to, page)?;
    output::message(&format!("written to {}", arguments.to.display()));
    if let Some(violation) = outcome.violation {
        run.failure(violation).print();
    }
    Ok(())
}

fn heading(run: &Run) -> Heading {
    let mut title = run.title();
    if let Some(mutant) = &run.subject.mutant {
        title.push_str(&format!(", known bug {mutant}"));
    }
    let machine = run.subject.machine_name().to_owned();
    Heading { title, machine, commands: vec![run.command("replay")], schedule: Vec::new() }
}
