//! A regression case, and whether it still guards against its bug.

use std::path::{Path, PathBuf};

use crate::{
    cli::{CommandError, files, named::Run, recording::Recording, subject::Subject},
    madsim::outcome::Outcome,
};

pub(super) struct Case {
    pub(super) path: PathBuf,
    pub(super) recording: Recording,
    pub(super) run: Run,
}

impl Case {
    pub(super) fn read(path: &Path) -> Result<Self, CommandError> {
        let recording = Recording::parse(path, &files::read(path)?)?;
        let run = Run::of_recording(path, recording.clone(), Subject::default())?;
        Ok(Self { path: path.to_owned(), recording, run })
    }

    /// Whether the case says how to notice that it is stale.
    pub(super) fn is_guarded(&self) -> bool {
        self.recording.mutant.is_some() || !self.recording.situations.is_empty()
    }

    /// Why the case no longer tests what it was kept for. `control` is its outcome without a mutant.
    pub(super) fn staleness(&self, control: &Outcome) -> Result<Option<String>, CommandError> {
        if let Some(mutant) = &self.recording.mutant
            && cfg!(kotoba_mutants)
            && self.run.execute(Some(mutant))?.failure.is_none()
        {
            return Ok(Some(format!("it passes with its bug {mutant} put back")));
        }
        Ok(self.unmet_situation(control))
    }

    pub(super) fn unmet_situation(&self, outcome: &Outcome) -> Option<String> {
        self.recording.situations.iter().find_map(|(name, least)| {
            let met = outcome.situations.get(name).max(outcome.faults.get(name)).copied().unwrap_or(0);
            (met < least.get()).then(|| format!("it meets {name} {met} times, and needs {least}"))
        })
    }
}
