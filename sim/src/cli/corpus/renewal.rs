//! The search for a new run of a stale case.

use super::{Arguments, case::Case};
use crate::{
    cli::{
        CommandError, engines::Engine, files, mutants, named::Run, output, recording::Recording,
        subject::Subject,
    },
    shrink::Effort,
};

/// Events to spend on shrinking: about 15 CPU seconds.
const SHRINK_EVENTS: u64 = 15_000_000;
/// A run that keeps more choices is no more stable than its seed, which is stored instead.
const CHOICES_MAX: usize = 200;

/// Rewrites the case's file if a new run is found, and returns whether one was.
pub(super) fn renew(case: &Case, arguments: &Arguments) -> Result<bool, CommandError> {
    let Some(seed) = search(case, arguments)? else { return Ok(false) };
    let of_seed = Recording { seed: Some(seed), choices: None, ..case.recording.clone() };
    files::write(&case.path, shrunk(case, seed)?.unwrap_or(of_seed).to_json() + "\n")?;
    output::message(&format!("{} is renewed from seed {seed}", case.run.name));
    Ok(true)
}

fn search(case: &Case, arguments: &Arguments) -> Result<Option<u64>, CommandError> {
    let mut cpu_seconds = 0.0;
    for seed in arguments.seeds.0.clone() {
        let run = Run::of_seed(seed, case.run.subject.clone());
        let mutated = case.recording.mutant.as_deref().map(|mutant| run.execute(Some(mutant))).transpose()?;
        cpu_seconds += mutated.as_ref().map_or(0.0, |outcome| outcome.cpu_seconds);
        if mutated.is_none_or(|outcome| outcome.failure.is_some()) {
            let control = run.execute(None)?;
            if let Some(failure) = run.control_failure(&control) {
                return Err(CommandError::Failed(vec![failure]));
            }
            if case.unmet_situation(&control).is_none() {
                return Ok(Some(seed));
            }
            cpu_seconds += control.cpu_seconds;
        }
        if cpu_seconds >= arguments.cpu_seconds {
            break;
        }
    }
    Ok(None)
}

/// The case as a few choices, which survive more changes of the simulator than a seed does.
fn shrunk(case: &Case, seed: u64) -> Result<Option<Recording>, CommandError> {
    let (subject, mutant) = (&case.run.subject, case.recording.mutant.as_deref());
    if mutant.is_none() || subject.engine == Some(Engine::Madsim) {
        return Ok(None);
    }
    let source = Run::of_seed(seed, subject.clone()).source();
    let effort = Effort { events: SHRINK_EVENTS, ..Effort::default() };
    let small = mutants::with(mutant, || subject.machine().shrink(source, subject.setup(), effort))?;
    let choices = small.map(|(small, _)| small.schedule.choices);
    let Some(choices) = choices.filter(|choices| choices.len() <= CHOICES_MAX) else { return Ok(None) };
    let recording = Recording { seed: None, choices: Some(choices), ..case.recording.clone() };
    let control = Run::of_recording(&case.path, recording.clone(), Subject::default())?.execute(None)?;
    Ok((control.failure.is_none() && case.unmet_situation(&control).is_none()).then_some(recording))
}
