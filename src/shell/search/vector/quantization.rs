//! Scalar quantization, with bounds on the distance that it loses.
//!
//! A vector `x` is `step · codes + e`, and a query `q` likewise with an error `f`. Then `q · x` differs from the product of the
//! quantized vectors by at most `|q| |e| + |f| (|x| + |e|)`, by the Cauchy-Schwarz inequality.

use serde::{Deserialize, Serialize};

/// Covers the rounding of floats, relative to the vectors' squared lengths.
const RELATIVE_SLACK: f64 = 1e-9;
/// Covers the rounding of scores: distances that are closer than this may tie.
const ABSOLUTE_SLACK: f64 = 1e-12;

/// What a vector's codes stand for.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Scale {
    pub(super) step: f64,
    /// The lengths of the vector, and of its error.
    length: f64,
    error: f64,
}

/// A query, with finer codes than a stored vector.
pub(super) struct Query {
    codes: Vec<i16>,
    scale: Scale,
}

pub(super) fn encode(vector: &[f64]) -> (Vec<i8>, Scale) {
    let (codes, scale) = quantize(vector, i8::MAX.into());
    (codes.into_iter().map(|code| code as i8).collect(), scale)
}

/// Codes from `-code_max` to `code_max`.
fn quantize(vector: &[f64], code_max: i16) -> (Vec<i16>, Scale) {
    let limit = f64::from(code_max);
    let step = vector.iter().fold(0.0_f64, |largest, x| largest.max(x.abs())) / limit;
    let codes = Vec::from_iter(vector.iter().map(|x| (x / step).round().clamp(-limit, limit) as i16));
    let length = vector.iter().map(|x| x * x).sum::<f64>().sqrt();
    let errors = vector.iter().zip(&codes).map(|(x, code)| x - step * f64::from(*code));
    let error = errors.map(|error| error * error).sum::<f64>().sqrt();
    (codes, Scale { step, length, error })
}

impl Query {
    pub(super) fn new(vector: &[f64]) -> Self {
        // No sum of products overflows.
        let code_max = i32::MAX as usize / i8::MAX as usize / vector.len().max(1);
        let (codes, scale) = quantize(vector, i16::try_from(code_max).unwrap_or(i16::MAX));
        Self { codes, scale }
    }

    /// The least and the greatest squared distance that a vector can have.
    #[inline]
    pub(super) fn distance_bounds(&self, codes: &[i8], scale: &Scale) -> (f64, f64) {
        let own = &self.scale;
        let lengths = own.length * own.length + scale.length * scale.length;
        let estimate = lengths - 2.0 * (own.step * scale.step * f64::from(dot(&self.codes, codes)));
        let margin = 2.0 * (own.length * scale.error + own.error * (scale.length + scale.error))
            + RELATIVE_SLACK * lengths
            + ABSOLUTE_SLACK;
        match (estimate + margin).is_finite() {
            true => ((estimate - margin).max(0.0), estimate + margin),
            false => (0.0, f64::INFINITY),
        }
    }
}

/// The compiler makes this loop SIMD multiply-adds.
#[inline]
fn dot(query: &[i16], codes: &[i8]) -> i32 {
    query.iter().zip(codes).fold(0_i32, |sum, (a, b)| sum.wrapping_add(i32::from(*a) * i32::from(*b)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_distance_lies_within_its_bounds(
            pairs in prop::collection::vec((-1.0..1.0_f64, -1.0..1.0_f64), 1..700),
            exponents in prop::array::uniform2(prop::sample::select(&[0, 0, 0, 3, -3, 150, 160, -170, -320, 308][..])),
            offset in prop::sample::select(&[0.0, 0.0, 0.7][..]),
        ) {
            let [a, b] = exponents.map(|exponent| 10_f64.powi(exponent));
            let (query, vector): (Vec<_>, Vec<_>) = pairs.iter().map(|(x, y)| ((x + offset) * a, (y + offset) * b)).unzip();
            let distance: f64 = query.iter().zip(&vector).map(|(x, y)| (x - y) * (x - y)).sum();
            let (codes, scale) = encode(&vector);
            let (least, greatest) = Query::new(&query).distance_bounds(&codes, &scale);
            prop_assert!(least <= distance && distance <= greatest, "{least} <= {distance} <= {greatest}");
            prop_assert!(exponents != [0, 0] || greatest - least < 0.05 * pairs.len() as f64);
        }
    }

    #[test]
    fn the_longest_vectors_do_not_overflow() {
        let ones = vec![1.0; 4096];
        let (codes, scale) = encode(&ones);
        assert!(Query::new(&ones).distance_bounds(&codes, &scale).1 < 1e-3);
    }
}
