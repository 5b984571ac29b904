//! The sides of instrumented conditions that runs have reached (`sim/instrument`). Other builds have none.

use serde::{Deserialize, Serialize};

/// A field of a JSON report.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Sides {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    sides: Vec<u32>,
}

#[cfg(kotoba_mutants)]
impl Sides {
    /// The sides that this process has reached so far.
    pub(crate) fn reached() -> Self {
        Self { sides: kotoba_base::mutants::sites::reached() }
    }

    /// Adds those of another process to this one's.
    pub(crate) fn merge(&self) {
        self.sides.iter().copied().for_each(kotoba_base::mutants::sites::reach);
    }
}

#[cfg(not(kotoba_mutants))]
impl Sides {
    pub(crate) fn reached() -> Self {
        Self::default()
    }

    pub(crate) const fn merge(&self) {}
}
