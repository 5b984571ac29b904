//! Which engine runs a seed.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::CommandError;

/// What is simulated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Engine {
    /// The consensus core, its log and a state machine: thousands of simulated seconds a second.
    #[default]
    World,
    /// The whole program with gRPC and TLS on a simulated network, disk and clock, one process a seed. Cargo builds it
    /// at the first use.
    Madsim,
}

impl Engine {
    /// Its name on the command line.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::World => "world",
            Self::Madsim => "madsim",
        }
    }

    /// Returns this engine if it supports the given options. `options` pairs each option of the fast engine with whether it was given.
    pub(super) fn with(self, options: &[(&str, bool)]) -> Result<Self, CommandError> {
        let given: Vec<_> = options.iter().filter(|(_, is_given)| *is_given).map(|(name, _)| *name).collect();
        if self == Self::World || given.is_empty() {
            return Ok(self);
        }
        let given = given.join(" and ");
        Err(CommandError::Usage(format!("--engine madsim does not take {given}; next: leave that out")))
    }
}
