//! The random choices of a seed.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Asked, Point, Source};

/// Random choices: the same seed gives the same ones, on every machine.
///
/// Each [`Point`] has its own stream, so a new draw leaves the choices at all other points as they were.
#[derive(Clone, Debug)]
pub struct Seeded {
    seed: u64,
    asked: Asked,
}

impl Seeded {
    /// The choices of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { seed, asked: Asked::default() }
    }
}

impl Source for Seeded {
    fn number(&mut self, point: Point, below: u64) -> u64 {
        let words = [point.topic as u32, point.of, point.turn, self.asked.next(point)];
        let bits = xxh3_64_with_seed(words.map(u32::to_le_bytes).as_flattened(), self.seed);
        ((u128::from(bits) * u128::from(below)) >> 64) as u64
    }

    fn boxed(&self) -> Box<dyn Source> {
        Box::new(self.clone())
    }
}
