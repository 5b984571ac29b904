//! The search for a seed that fails with a mutant and passes without it.

use std::{collections::BTreeMap, ops::Range};

use serde::Serialize;

use super::workloads::{Share, Workload};
use crate::cli::{CommandError, engines::Engine, failure::Failure, named::Run};

/// CPU seconds that each workload is assumed to spend next, so that those with small shares start late.
const QUANTUM_SECONDS: f64 = 0.5;
/// Failing control runs after which hunting is pointless.
const CONTROL_FAILURES_MAX: usize = 20;

/// Where one mutant is looked for.
pub(super) struct Target {
    pub(super) id: String,
    pub(super) title: &'static str,
    /// The run that found it before, which is tried first.
    pub(super) recorded: Option<(Workload, u64)>,
    /// Never empty.
    pub(super) shares: Vec<Share>,
    /// Each range of seeds is a hunt of its own.
    pub(super) ranges: Vec<Range<u64>>,
}

/// One range of seeds, up to the first that shows the bug.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Hunt {
    pub(super) first_seed: u64,
    /// The check that failed, if one did. The next three describe the same run.
    pub(super) check: Option<String>,
    pub(super) message: Option<String>,
    pub(super) workload: Option<Workload>,
    pub(super) seed: Option<u64>,
    pub(super) seeds: u64,
    pub(super) simulated_seconds: f64,
    pub(super) cpu_seconds: f64,
}

/// A workload's progress in a hunt.
struct Lane {
    workload: Workload,
    share: f64,
    seeds: Range<u64>,
    cpu_seconds: f64,
}

impl Lane {
    /// Weighted fair queuing: the lane with the lowest value runs next.
    fn virtual_finish(&self) -> f64 {
        (self.cpu_seconds + QUANTUM_SECONDS) / self.share
    }
}

/// Runs hunts, which share their control runs.
#[derive(Default)]
pub(super) struct Hunter {
    /// Whether a seed passes without a mutant.
    controls: BTreeMap<(Workload, u64), bool>,
    pub(super) control_failures: Vec<Failure>,
}

impl Hunter {
    /// The fast engine spends its share of `cpu_seconds` first, so madsim is built only if it is needed.
    pub(super) fn hunt(
        &mut self,
        target: &Target,
        seeds: &Range<u64>,
        cpu_seconds: f64,
    ) -> Result<Hunt, CommandError> {
        let mut hunt = Hunt { first_seed: seeds.start, ..Hunt::default() };
        let recorded = target.recorded;
        if let Some(run) = &recorded {
            self.try_run(&target.id, run, &mut hunt)?;
        }
        let total: f64 = target.shares.iter().map(|&(_, share)| f64::from(share)).sum();
        let mut limit = 0.0;
        for engine in [Engine::World, Engine::Madsim] {
            let shares = target.shares.iter().filter(|(workload, _)| workload.engine() == engine);
            let mut lanes: Vec<_> = shares
                .map(|&(workload, share)| Lane {
                    workload,
                    share: share.into(),
                    seeds: seeds.clone(),
                    cpu_seconds: 0.0,
                })
                .collect();
            limit += cpu_seconds * lanes.iter().map(|lane| lane.share).sum::<f64>() / total;
            while hunt.check.is_none() && (hunt.cpu_seconds < limit || hunt.seeds == 0) {
                let open = lanes.iter_mut().filter(|lane| !lane.seeds.is_empty());
                let Some(lane) = open.min_by(|a, b| a.virtual_finish().total_cmp(&b.virtual_finish())) else {
                    break;
                };
                let seed = lane.seeds.next().expect("the lane has seeds left");
                let run = (lane.workload, seed);
                if recorded.as_ref() == Some(&run) || self.controls.get(&run) == Some(&false) {
                    continue;
                }
                lane.cpu_seconds += self.try_run(&target.id, &run, &mut hunt)?;
            }
        }
        Ok(hunt)
    }

    /// Adds one run to `hunt`, and returns its CPU seconds without those of the control run.
    fn try_run(&mut self, mutant: &str, key: &(Workload, u64), hunt: &mut Hunt) -> Result<f64, CommandError> {
        let (workload, seed) = *key;
        let run = Run::of_seed(seed, workload.subject());
        let outcome = run.execute(Some(mutant))?;
        hunt.seeds += 1;
        hunt.simulated_seconds += outcome.simulated_seconds;
        hunt.cpu_seconds += outcome.cpu_seconds;
        if let Some(failure) = outcome.failure
            && self.control_passes(key, &run)?
        {
            (hunt.check, hunt.message) = (Some(failure.check), Some(failure.message));
            (hunt.workload, hunt.seed) = (Some(workload), Some(seed));
        }
        Ok(outcome.cpu_seconds)
    }

    fn control_passes(&mut self, key: &(Workload, u64), run: &Run) -> Result<bool, CommandError> {
        if let Some(&passes) = self.controls.get(key) {
            return Ok(passes);
        }
        let failure = run.control_failure(&run.execute(None)?);
        self.controls.insert(*key, failure.is_none());
        let Some(failure) = failure else { return Ok(true) };
        failure.print();
        self.control_failures.push(failure);
        if self.control_failures.len() >= CONTROL_FAILURES_MAX {
            return Err(CommandError::Failed(std::mem::take(&mut self.control_failures)));
        }
        Ok(false)
    }
}
