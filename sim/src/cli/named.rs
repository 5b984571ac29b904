//! The selection of one run on the command line of `replay`, `report` and `shrink`.

use std::path::{Path, PathBuf};

use super::{
    CommandError, engines::Engine, failure::Failure, files, machines::MachineName, mutants, output, program,
    recording::Recording, run, subject::Subject, whole,
};
use crate::{
    choice::{FuzzBytes, Recorded, Schedule, Seeded, Source},
    fuzzed::{self, Replicated},
    madsim::{launch::Build, outcome::Outcome},
};

#[derive(Debug, clap::Args)]
pub(super) struct Named {
    #[command(flatten)]
    name: Name,
    #[command(flatten)]
    subject: Subject,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct Name {
    /// A seed, or a file: a run that `shrink` or `replay --to` wrote, a regression case, or an input of the fuzz target
    /// `world`. Options override the file.
    #[arg(value_name = "SEED|FILE")]
    run: Option<String>,
    /// A file that `shrink` or `replay --to` wrote.
    #[arg(long, value_name = "FILE")]
    schedule: Option<PathBuf>,
    /// An input of the fuzz target `world`.
    #[arg(long, value_name = "FILE")]
    fuzz_bytes: Option<PathBuf>,
}

impl Named {
    /// The run that was named.
    pub(super) fn find(&self) -> Result<Run, CommandError> {
        let said = self.subject.clone();
        match &self.name {
            Name { schedule: Some(path), .. } => Run::recorded(path, &files::read(path)?, said),
            Name { fuzz_bytes: Some(path), .. } => Run::fuzzed(path, &files::read(path)?, said),
            Name { run, .. } => {
                let name = run.as_deref().expect("one of the three is required");
                match name.replace('_', "").parse() {
                    Ok(seed) => Ok(Run::of_seed(seed, said)),
                    Err(_) => Run::read(Path::new(name), said),
                }
            }
        }
    }
}

/// A run that is ready to execute.
#[derive(Debug)]
pub(super) struct Run {
    /// How the command line names it.
    pub(super) name: String,
    /// The bug's description, for a corpus case.
    pub(super) cause: Option<String>,
    /// What is run.
    pub(super) subject: Subject,
    /// The part of it that was given on the command line.
    said: Subject,
    choices: Choices,
}

/// Where its choices come from.
#[derive(Debug)]
enum Choices {
    Seed(u64),
    Schedule { seed: Option<u64>, schedule: Schedule },
    Bytes(FuzzBytes),
}

impl Run {
    pub(super) fn of_seed(seed: u64, said: Subject) -> Self {
        let subject = said.clone();
        Self { name: seed.to_string(), cause: None, subject, said, choices: Choices::Seed(seed) }
    }

    /// The run in a file, of whichever kind it is.
    pub(super) fn read(path: &Path, said: Subject) -> Result<Self, CommandError> {
        let bytes = files::read(path)?;
        let is_json =
            path.extension().is_some_and(|extension| extension == "json") || bytes.starts_with(b"{");
        if is_json { Self::recorded(path, &bytes, said) } else { Self::fuzzed(path, &bytes, said) }
    }

    fn recorded(path: &Path, json: &[u8], said: Subject) -> Result<Self, CommandError> {
        Self::of_recording(path, Recording::parse(path, json)?, said)
    }

    pub(super) fn of_recording(
        path: &Path,
        recording: Recording,
        said: Subject,
    ) -> Result<Self, CommandError> {
        let Recording { cause, subject, seed, choices, .. } = recording;
        let choices = match (seed, choices) {
            (Some(seed), None) => Choices::Seed(seed),
            (seed, choices) => {
                Choices::Schedule { seed, schedule: Schedule { choices: choices.unwrap_or_default() } }
            }
        };
        Ok(Self { cause, ..Self::in_file(path, &subject, said, choices)? })
    }

    fn fuzzed(path: &Path, input: &[u8], said: Subject) -> Result<Self, CommandError> {
        let (replicated, choices) = fuzzed::read(input);
        let machine = match replicated {
            Replicated::Registers => MachineName::Registers,
            Replicated::Graph => MachineName::Graph,
        };
        let subject = Subject { machine: Some(machine), short: true, ..Subject::default() };
        Self::in_file(path, &subject, said, Choices::Bytes(choices))
    }

    fn in_file(path: &Path, file: &Subject, said: Subject, choices: Choices) -> Result<Self, CommandError> {
        let name = path.display().to_string();
        let engine = file.engine.unwrap_or_default();
        if let Some(other) = said.engine.filter(|said| *said != engine) {
            let (engine, other) = (engine.name(), other.name());
            let error = format!("{name} holds a run of --engine {engine}, which {other} cannot repeat");
            return Err(CommandError::Usage(error));
        }
        let subject = said.or(file);
        Ok(Self { name, cause: None, subject, said, choices })
    }

    /// The run's title.
    pub(super) fn title(&self) -> String {
        match &self.choices {
            Choices::Seed(seed) => format!("seed {seed}"),
            Choices::Schedule { .. } | Choices::Bytes(_) => self.name.clone(),
        }
    }

    /// Its choices in the world.
    pub(super) fn source(&self) -> Box<dyn Source> {
        match &self.choices {
            Choices::Seed(seed) => Box::new(Seeded::new(*seed)),
            Choices::Schedule { schedule, .. } => Box::new(Recorded::new(schedule)),
            Choices::Bytes(bytes) => Box::new(bytes.clone()),
        }
    }

    /// The arguments for the whole program: a seed, and the schedule if it overrides the seed's choices.
    pub(super) fn seed_and_schedule(&self) -> Result<(u64, Option<&Schedule>), CommandError> {
        match &self.choices {
            Choices::Seed(seed) => Ok((*seed, None)),
            Choices::Schedule { seed: Some(seed), schedule } => Ok((*seed, Some(schedule))),
            Choices::Schedule { seed: None, .. } | Choices::Bytes(_) => {
                Err(CommandError::new(format!("{} names no seed, which the whole program needs", self.name)))
            }
        }
    }

    /// Runs it on its engine, with this mutant or none.
    pub(super) fn execute(&self, mutant: Option<&str>) -> Result<Outcome, CommandError> {
        match self.subject.engine(&[])? {
            Engine::World => mutants::with(mutant, || run::outcome_in_world(&self.subject, self.source())),
            Engine::Madsim => {
                let (seed, schedule) = self.seed_and_schedule()?;
                let subject = Subject { mutant: mutant.map(str::to_owned), ..self.subject.clone() };
                whole::engine(&subject, Build::Release)?.run_with(seed, schedule).map_err(CommandError::new)
            }
        }
    }

    /// The failure in `control`, this run's outcome without a mutant: a bug that nobody planted.
    pub(super) fn control_failure(&self, control: &Outcome) -> Option<Failure> {
        let (title, failure) = (self.title(), control.failure.as_ref()?);
        let reason =
            format!("REAL FAILURE: {title} fails without a mutant: {}: {}", failure.check, failure.message);
        Some(Failure { reason, replay: self.command("replay") })
    }

    /// The command line that runs the subcommand `what` on this run.
    pub(super) fn command(&self, what: &str) -> String {
        self.said.command(&format!("{what} {}", program::quoted(&self.name)))
    }

    /// The failure of this run with `violation`.
    pub(super) fn failure(&self, violation: impl std::fmt::Display) -> Failure {
        Failure { reason: format!("failed: {violation}"), replay: self.command("replay") }
    }

    /// The same with other choices, and with a seed where the whole program needs one.
    pub(super) fn with_choices(&self, schedule: Schedule, seed: Option<u64>) -> Recording {
        let subject = self.subject.clone();
        Recording { subject, seed, choices: Some(schedule.choices), ..Recording::default() }
    }

    /// Writes a recording derived from this run, and prints the commands that read it.
    pub(super) fn keep(
        &self,
        recording: &Recording,
        path: &Path,
        commands: &[(&str, &str)],
    ) -> Result<(), CommandError> {
        files::write(path, recording.to_json())?;
        for (purpose, command) in commands {
            let path = program::quoted(&path.display().to_string());
            let command = self.said.beside_file().command(&format!("{command} {path}"));
            output::message(&format!("{purpose}: {command}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        choice::Recorder,
        machine::Graph,
        profile::{FailureRate, Scale, Setup},
        runner,
    };

    fn of_file(text: &str, said: Subject) -> Result<Run, CommandError> {
        Run::recorded(Path::new("a.json"), text.as_bytes(), said)
    }

    fn hash(run: &Run) -> u64 {
        run.subject.machine().run(run.source(), run.subject.setup()).hash
    }

    #[test]
    fn what_was_kept_is_the_same_run() {
        let said = Subject {
            machine: Some(MachineName::Graph),
            short: true,
            failure_rate: FailureRate::new(0.01),
            ..Subject::default()
        };
        let run = Run::of_seed(5, said);
        let (recorder, notes) = Recorder::new(run.source());
        let setup = run.subject.setup();
        let outcome = runner::run_source::<Graph>(recorder, setup);
        let text = run.with_choices(notes.schedule(), None).to_json();
        let kept = of_file(&text, Subject::default()).expect("a run");
        assert_eq!((kept.subject.machine_name(), kept.subject.setup()), ("graph", setup));
        assert_eq!(hash(&kept), outcome.hash);
        assert!(kept.command("replay").ends_with(" replay a.json"), "the file says the rest");
    }

    #[test]
    fn options_count_more_than_a_file() {
        let file = r#"{"cause":"it broke","machine":"graph","short":true,"seed":7}"#;
        let benchmark = Subject { benchmark: true, ..Subject::default() };
        let run = of_file(file, benchmark).expect("a run");
        assert_eq!(run.subject.machine_name(), "graph");
        assert_eq!(run.subject.setup(), Scale::Benchmark.into());
        assert!(run.command("replay").ends_with(" replay a.json --benchmark"));
    }

    #[test]
    fn a_fuzzer_s_input_is_run_as_the_fuzzer_does() {
        let input = [1, 2, 3, 250, 4, 5];
        let run = Run::fuzzed(Path::new("crash"), &input, Subject::default()).expect("a run");
        assert_eq!(run.subject.machine_name(), "graph");
        assert_eq!(run.subject.setup(), Setup::from(fuzzed::SCALE));
        assert_eq!(hash(&run), fuzzed::run(&input).hash);
    }

    #[test]
    fn a_run_of_the_whole_program_has_a_seed() {
        let file = r#"{"engine":"madsim","seed":3,"choices":[]}"#;
        let run = of_file(file, Subject::default()).expect("a run");
        assert_eq!(run.seed_and_schedule().expect("a seed"), (3, Some(&Schedule::default())));
        let mutant = Subject { mutant: Some("B03".to_owned()), ..Subject::default() };
        let command = of_file(file, mutant).expect("a run").command("replay");
        assert_eq!(command, format!("{} replay a.json --mutant B03", program::called()));
        let engine = |engine| Subject { engine: Some(engine), ..Subject::default() };
        assert!(matches!(of_file(file, engine(Engine::World)), Err(CommandError::Usage(_))));
        let of_world = r#"{"choices":[]}"#;
        assert!(matches!(of_file(of_world, engine(Engine::Madsim)), Err(CommandError::Usage(_))));
    }

    #[test]
    fn what_is_no_run_is_refused() {
        for (text, expected) in [
            ("{}", "neither a seed nor choices"),
            (r#"{"seed":1,"machin":"graph"}"#, "nothing is called \"machin\""),
            (r#"{"seed":1,"failure_rate":7}"#, "no share of 1"),
            ("[", "a.json holds no run"),
        ] {
            let error = of_file(text, Subject::default()).expect_err("no run").to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
