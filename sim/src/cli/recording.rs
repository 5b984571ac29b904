//! A run in a file: what `shrink` writes, and the cases of the corpus.

use std::{collections::BTreeMap, num::NonZeroU64, path::Path};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{CommandError, subject::Subject};
use crate::choice::Choice;

/// The stored form of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Recording {
    /// The bug in one sentence, for corpus cases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cause: Option<String>,
    /// The mutant that puts the bug back. Only `corpus` activates it: the run must then fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mutant: Option<String>,
    /// Situations or faults that `corpus` requires of the run, each at least so often.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) situations: BTreeMap<String, NonZeroU64>,
    #[serde(flatten)]
    pub(super) subject: Subject,
    /// Without `choices`, the seed determines the run, which changes whenever the random draws do. With `choices`, it seeds the remaining
    /// randomness of the whole program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) seed: Option<u64>,
    /// The run's choices, which stay valid as long as their points do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) choices: Option<Vec<Choice>>,
    /// Unknown fields, which are an error.
    #[serde(flatten)]
    pub(super) unknown: BTreeMap<String, Value>,
}

impl Recording {
    /// Parses a recording.
    pub(super) fn parse(path: &Path, json: &[u8]) -> Result<Self, CommandError> {
        let wrong = |what: &dyn std::fmt::Display| {
            CommandError::new(format!("{} holds no run: {what}", path.display()))
        };
        let recording: Self = serde_json::from_slice(json).map_err(|error| wrong(&error))?;
        match recording.unknown.keys().next() {
            Some(name) => Err(wrong(&format!("nothing is called {name:?}"))),
            None if recording.seed.is_none() && recording.choices.is_none() => {
                Err(wrong(&"it has neither a seed nor choices"))
            }
            None => Ok(recording),
        }
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a run is plain data")
    }
}
