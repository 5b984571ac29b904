//! The random choices of a seed, and the mutations by which a guided search varies them.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Asked, Pace, Point, Source};
use crate::history::TrueTime;

const NANOS_PER_MILLISECOND: TrueTime = 1_000_000;
/// A mutation without a time redraws one in this many streams.
const STREAMS_PER_REDRAW: u64 = 8;

/// Random choices: the same seed gives the same ones, on every machine.
///
/// Each [`Point`] has its own stream, so a new draw leaves the choices at all other points as they were.
#[derive(Clone, Debug)]
pub struct Seeded {
    seed: u64,
    mutations: Mutations,
    now: TrueTime,
    asked: Asked,
}

/// Redraws some choices of a run from another seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mutation {
    pub(crate) seed: u32,
    /// All choices after this simulated millisecond. `None`: a few settings and streams, for the whole run.
    pub(crate) after_millis: Option<u32>,
}

/// Later ones override earlier ones. As text: `SEED` or `SEED@MILLISECONDS`, separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Mutations(pub(crate) Vec<Mutation>);

fn hash(words: [u32; 4], seed: u64) -> u64 {
    xxh3_64_with_seed(words.map(u32::to_le_bytes).as_flattened(), seed)
}

impl Seeded {
    /// The choices of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::mutated(seed, Mutations::default())
    }

    pub(crate) fn mutated(seed: u64, mutations: Mutations) -> Self {
        Self { seed, mutations, now: 0, asked: Asked::default() }
    }

    fn is_redrawn(&self, mutation: Mutation, point: Point, nth: u32) -> bool {
        if let Some(millis) = mutation.after_millis {
            return self.now > TrueTime::from(millis) * NANOS_PER_MILLISECOND;
        }
        // Many settings share one point.
        let setting = if point.topic.pace() == Pace::Once { nth } else { 0 };
        hash([point.topic as u32, point.of, setting, 0], mutation.seed.into())
            .is_multiple_of(STREAMS_PER_REDRAW)
    }
}

impl Source for Seeded {
    fn number(&mut self, point: Point, below: u64) -> u64 {
        let nth = self.asked.next(point);
        let mutation = self.mutations.0.iter().rfind(|mutation| self.is_redrawn(**mutation, point, nth));
        let seed = mutation.map_or(self.seed, |mutation| !u64::from(mutation.seed));
        let bits = hash([point.topic as u32, point.of, point.turn, nth], seed);
        ((u128::from(bits) * u128::from(below)) >> 64) as u64
    }

    fn now(&mut self, now: TrueTime) {
        self.now = now;
    }

    fn boxed(&self) -> Box<dyn Source> {
        Box::new(self.clone())
    }
}

impl fmt::Display for Mutations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, Mutation { seed, after_millis })| {
            write!(f, "{}{seed}", if at == 0 { "" } else { "," })?;
            after_millis.map_or(Ok(()), |millis| write!(f, "@{millis}"))
        })
    }
}

impl FromStr for Mutations {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |item: &str| {
            let (seed, millis) = item.split_once('@').map_or((item, None), |(seed, at)| (seed, Some(at)));
            Some(Mutation {
                seed: seed.parse().ok()?,
                after_millis: millis.map(str::parse).transpose().ok()?,
            })
        };
        let mutations = text.split(',').map(parse).collect::<Option<_>>();
        mutations.map(Self).ok_or_else(|| format!("{text:?} is not a list of mutations such as 71,5@2300"))
    }
}

impl TryFrom<String> for Mutations {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Mutations> for String {
    fn from(mutations: Mutations) -> Self {
        mutations.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choice::{Chooser, Topic};

    /// Forty streams, each asked once a millisecond.
    fn draws(mutations: &str) -> Vec<Vec<u64>> {
        let mut chooser = Chooser::new(Seeded::mutated(7, mutations.parse().unwrap_or_default()));
        let at = |millis: u64| {
            chooser.now(millis * NANOS_PER_MILLISECOND);
            (0..40).map(|of| chooser.below(Topic::Delay, of, u64::MAX)).collect()
        };
        (0..6).map(at).collect()
    }

    #[test]
    fn a_timed_mutation_keeps_the_past_and_redraws_the_future() {
        let (parent, child) = (draws(""), draws("1@3"));
        assert_eq!(parent[..4], child[..4]);
        assert!(parent[4..].concat().iter().zip(child[4..].concat()).all(|(old, new)| *old != new));
        assert_eq!(draws("1@3,2@4")[..5], child[..5]);
    }

    #[test]
    fn an_untimed_mutation_redraws_a_few_whole_streams() {
        let changed =
            |(old, new): (Vec<u64>, Vec<u64>)| Vec::from_iter((0..40).filter(|of| old[*of] != new[*of]));
        let streams = Vec::from_iter(draws("").into_iter().zip(draws("1")).map(changed));
        assert!((1..20).contains(&streams[0].len()), "{streams:?}");
        assert!(streams.iter().all(|later| *later == streams[0]));
    }

    #[test]
    fn mutations_are_read_as_they_are_written() {
        assert_eq!("71,5@2300".parse::<Mutations>().unwrap().to_string(), "71,5@2300");
        for text in ["", "1,", "@3", "1@", "1@2@3", "-1"] {
            assert!(text.parse::<Mutations>().is_err(), "{text}");
        }
    }
}
