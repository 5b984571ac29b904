//! Redraws a run with the same profile and topics, but other random values.

use std::collections::{BTreeMap, BTreeSet};

use kotoba_base::InsertAll as _;

use crate::choice::{Choice, Pace, Point, Seeded, Source, Topic};

/// A source that copies another run's one-time choices, redraws its other topics, and is calm elsewhere.
#[derive(Clone, Debug)]
pub struct Redraw {
    once: BTreeMap<(Point, u32), u64>,
    asked: BTreeMap<Point, u32>,
    topics: BTreeSet<Topic>,
    luck: Seeded,
    thin: u64,
}

impl Redraw {
    /// A run like the one with these choices. Of its choices, one in `thin` is drawn, the others are
    /// calm.
    #[must_use]
    pub fn like(choices: &[Choice], salt: u64, thin: u64) -> Self {
        let is_once = |choice: &&Choice| choice.point.topic.pace() == Pace::Once;
        Self {
            once: choices
                .iter()
                .filter(is_once)
                .map(|choice| ((choice.point, choice.nth), choice.number))
                .insert_all(),
            asked: BTreeMap::new(),
            topics: choices.iter().map(|choice| choice.point.topic).insert_all(),
            luck: Seeded::new(salt),
            thin,
        }
    }

    /// Makes each one-time choice and each topic calm with a chance of `permille`.
    #[must_use]
    pub fn without(mut self, permille: u64) -> Self {
        let Self { once, topics, luck, .. } = &mut self;
        let mut stays = |topic| luck.number(Point { topic, of: 0, turn: 0 }, 1_000) >= permille;
        once.retain(|(point, _), _| stays(point.topic));
        topics.retain(|topic| stays(*topic));
        self
    }

    fn is_drawn(&mut self, point: Point) -> bool {
        self.topics.contains(&point.topic) && self.luck.number(point, self.thin) == 0
    }
}

impl Source for Redraw {
    fn number(&mut self, point: Point, below: u64) -> u64 {
        if point.topic.pace() == Pace::Once {
            let asked = self.asked.entry(point).or_default();
            let number = self.once.get(&(point, *asked)).copied().unwrap_or(0);
            *asked += 1;
            return number.min(below - 1);
        }
        if self.is_drawn(point) { self.luck.number(point, below) } else { 0 }
    }

    fn boxed(&self) -> Box<dyn Source> {
        Box::new(self.clone())
    }
}
