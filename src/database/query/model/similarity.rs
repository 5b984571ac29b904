//! The similarity functions of vectors.

use serde::{Deserialize, Serialize};

use crate::{Error, Value};

/// How vectors are compared. Scores lie between 0 and 1, and equal vectors get 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Similarity {
    /// (1 + cosine) / 2
    Cosine,
    /// 1 / (1 + distance²)
    Euclidean,
}

impl Similarity {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Cosine => "COSINE",
            Self::Euclidean => "EUCLIDEAN",
        }
    }

    /// The coordinates of a value that can be compared. For the cosine they have the length 1.
    #[expect(clippy::cast_precision_loss, reason = "coordinates are floats")]
    #[doc(hidden)]
    #[must_use]
    pub fn vector(self, value: &Value) -> Option<Vec<f64>> {
        let Value::List(items) = value else { return None };
        let coordinate = |item: &Value| match item {
            Value::Float(number) => number.is_finite().then_some(*number),
            Value::Integer(number) => Some(*number as f64),
            _ => None,
        };
        let mut vector =
            items.iter().map(coordinate).collect::<Option<Vec<_>>>().filter(|vector| !vector.is_empty())?;
        if self == Self::Cosine {
            let length =
                Some(vector.iter().map(|x| x * x).sum::<f64>().sqrt()).filter(|length| length.is_normal())?;
            vector.iter_mut().for_each(|x| *x /= length);
        }
        Some(vector)
    }

    pub(crate) fn required(self, value: &Value) -> Result<Vec<f64>, Error> {
        let zeros = if self == Self::Cosine { ", not all of them zero" } else { "" };
        self.vector(value)
            .ok_or_else(|| Error::argument(format!("A vector is a list of finite numbers{zeros}")))
    }

    pub(crate) fn score(self, a: &[f64], b: &[f64]) -> f64 {
        self.score_at(a.iter().zip(b).map(|(a, b)| (a - b) * (a - b)).sum())
    }

    /// The score of vectors at a squared distance. It never rises with that.
    #[doc(hidden)]
    #[must_use]
    pub fn score_at(self, squared: f64) -> f64 {
        match self {
            // Between unit vectors the cosine is 1 - distance² / 2, which is exact for equal ones.
            Self::Cosine => (1.0 - squared / 4.0).max(0.0),
            Self::Euclidean => 1.0 / (1.0 + squared),
        }
    }

    pub(crate) fn of(self, a: &Value, b: &Value) -> Result<Value, Error> {
        let (a, b) = (self.required(a)?, self.required(b)?);
        if a.len() != b.len() {
            return Err(Error::argument(format!(
                "Vectors of {} and {} dimensions cannot be compared",
                a.len(),
                b.len()
            )));
        }
        Ok(Value::Float(self.score(&a, &b)))
    }
}
