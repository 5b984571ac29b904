//! Wrong measurements for the failure detectors, among the other faults: no verdict on health may affect safety.
//!
//! They are a function of seed, node and time and draw nothing, so every other choice of a seed or schedule keeps its meaning.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use madsim::task::NodeId;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// How long a wrong measurement lasts: long enough to raise an alarm.
pub(super) const EPOCH: Duration = Duration::from_secs(4);

#[derive(Clone, Default)]
pub(super) struct FalseAlarms {
    seed: u64,
    is_active: Arc<AtomicBool>,
    ticks: Arc<AtomicU64>,
}

impl FalseAlarms {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    /// Falsifies measurements from now on.
    pub(super) fn begin(&self) {
        self.is_active.store(true, Relaxed);
    }

    /// Returns the number of falsified ticks.
    pub(super) fn end(&self) -> u64 {
        self.is_active.store(false, Relaxed);
        self.ticks.load(Relaxed)
    }

    /// The bits for one tick of a node's detector. Half of its epochs have some.
    pub(super) fn bits(&self, node: NodeId, now: Duration) -> Option<u64> {
        let epoch = now.as_secs() / EPOCH.as_secs();
        let hash =
            |purpose: &str| xxh3_64_with_seed(format!("{purpose} {node} {epoch}").as_bytes(), self.seed);
        (self.is_active.load(Relaxed) && hash("whether").is_multiple_of(2)).then(|| {
            self.ticks.fetch_add(1, Relaxed);
            hash("bits")
        })
    }
}
