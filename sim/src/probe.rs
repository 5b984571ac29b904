//! What `sim/instrument/measure.py` compares between runs. Only a build with planted bugs records it, for one run at a time.

use std::{
    fmt,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use serde::{Deserialize, Serialize};

static IS_RECORDING: AtomicBool = AtomicBool::new(false);
static RESULTS: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Recorded {
    /// The sides of instrumented conditions that the run has reached.
    sides: Vec<u32>,
    /// The sum of the hashes of its results, which their order does not change.
    results: u64,
}

#[cfg(any(kotoba_mutants, madsim))]
pub(crate) fn start() {
    IS_RECORDING.store(cfg!(kotoba_mutants), Relaxed);
}

/// Records what a client was told or what a store holds, without its time.
pub(crate) fn result(result: fmt::Arguments<'_>) {
    if IS_RECORDING.load(Relaxed) {
        RESULTS.fetch_add(xxhash_rust::xxh3::xxh3_64(result.to_string().as_bytes()), Relaxed);
    }
}

impl Recorded {
    /// What this process has recorded since the last call.
    #[cfg(any(kotoba_mutants, madsim))]
    pub(crate) fn take() -> Self {
        let sides = cfg_select! {
            kotoba_mutants => kotoba_base::mutants::sites::take_reached(),
            _ => Vec::new(),
        };
        Self { sides, results: RESULTS.swap(0, Relaxed) }
    }

    /// Adds the record of another process to this one's.
    pub(crate) fn merge(self) {
        #[cfg(kotoba_mutants)]
        self.sides.into_iter().for_each(kotoba_base::mutants::sites::reach);
        RESULTS.fetch_add(self.results, Relaxed);
    }
}
