//! Coverage-guided search: keeps the runs that reach a new pair of states, or in an instrumented build a new branch, and mutates them.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    choice::{Mutation, Mutations},
    feedback::Feedback,
    sites::Sides,
};

/// A run with so many mutations has no offspring: each makes every draw slower.
const MUTATIONS_MAX: usize = 12;

/// A seed, or a descendant of one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate {
    pub(super) seed: u64,
    pub(super) mutations: Option<Mutations>,
}

/// A run that has found something new, and the simulated milliseconds in which it did.
struct Parent {
    candidate: Candidate,
    discoveries: Vec<u32>,
}

#[derive(Default)]
pub(super) struct Guide {
    pairs: BTreeSet<u32>,
    branches: usize,
    parents: Vec<Parent>,
}

impl Candidate {
    pub(super) const fn fresh(seed: u64) -> Self {
        Self { seed, mutations: None }
    }
}

impl Guide {
    /// The run in place of a seed: every other time the seed itself, and otherwise a mutation of a kept run.
    pub(super) fn choose(&self, seed: u64) -> Candidate {
        if seed.is_multiple_of(2) || self.parents.is_empty() {
            return Candidate::fresh(seed);
        }
        let random = |purpose: &str| xxh3_64_with_seed(purpose.as_bytes(), seed) as u32;
        let below = |purpose: &str, bound: usize| random(purpose) as usize % bound;
        // Later runs were kept for rarer discoveries.
        let at = ["parent", "rival"].map(|purpose| below(purpose, self.parents.len()));
        let Parent { candidate, discoveries } = &self.parents[at[0].max(at[1])];
        let after_millis = discoveries.get(below("time", 2 * discoveries.len() + 1)).copied();
        let mut mutations = candidate.mutations.clone().unwrap_or_default();
        mutations.0.push(Mutation { seed: random("seed"), after_millis });
        Candidate { seed: candidate.seed, mutations: Some(mutations) }
    }

    /// Learns from a finished run.
    pub(super) fn learn(&mut self, candidate: &Candidate, feedback: &Feedback) {
        let new = feedback.pairs.iter().filter(|(pair, _)| self.pairs.insert(*pair));
        let discoveries = Vec::from_iter(new.map(|(_, millis)| *millis));
        let branches = Sides::reached().count();
        let is_new = std::mem::replace(&mut self.branches, branches) < branches || !discoveries.is_empty();
        if is_new && candidate.mutations.as_ref().is_none_or(|mutations| mutations.0.len() < MUTATIONS_MAX) {
            self.parents.push(Parent { candidate: candidate.clone(), discoveries });
        }
    }

    /// The pairs of states so far.
    pub(super) fn pairs(&self) -> usize {
        self.pairs.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        choice::{Chooser, Seeded, Topic},
        feedback,
    };

    /// A lock with six wheels of eight positions, each set in its own millisecond. Returns whether it opens.
    fn opens(Candidate { seed, mutations }: Candidate) -> bool {
        let mut chooser = Chooser::new(Seeded::mutated(seed, mutations.unwrap_or_default()));
        (1..=6).all(|wheel| {
            chooser.now(wheel * 1_000_000);
            let is_right = chooser.below(Topic::Delay, 0, 8) == 5;
            is_right.then(|| feedback::visit(wheel)).is_some()
        })
    }

    #[test]
    fn guidance_opens_a_lock_that_as_many_seeds_do_not() {
        let mut guide = Guide::default();
        let mut guided = |seed| {
            let candidate = guide.choose(seed);
            let (is_open, feedback) = feedback::record(|| opens(candidate.clone()));
            guide.learn(&candidate, &feedback);
            is_open
        };
        assert!((0..3_000).any(&mut guided));
        assert!(!(0..3_000).map(Candidate::fresh).any(opens));
    }
}
