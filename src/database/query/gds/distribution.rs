//! Summaries of many numbers, with exact nearest-rank percentiles.

use crate::{Value, procedures::values::map};

pub(super) struct Distribution {
    /// In thousandths.
    percentiles: &'static [usize],
    is_of_integers: bool,
    has_deviation: bool,
}

pub(super) const SCORES: Distribution = Distribution {
    percentiles: &[500, 750, 900, 950, 990, 999],
    is_of_integers: false,
    has_deviation: false,
};
pub(super) const DEGREES: Distribution = Distribution { is_of_integers: true, ..SCORES };
pub(super) const SIZES: Distribution =
    Distribution { percentiles: &[10, 50, 100, 250, 500, 750, 900, 950, 990, 999], ..DEGREES };
pub(super) const SIMILARITIES: Distribution = Distribution {
    percentiles: &[10, 50, 100, 250, 500, 750, 900, 950, 990, 1000],
    has_deviation: true,
    ..SCORES
};

impl Distribution {
    pub(super) fn of(&self, mut numbers: Vec<f64>) -> Value {
        numbers.sort_unstable_by(f64::total_cmp);
        let at = |thousandths: usize| {
            let number = numbers
                .get((thousandths * numbers.len()).div_ceil(1000).saturating_sub(1))
                .copied()
                .unwrap_or(0.0);
            if self.is_of_integers { Value::Integer(number as i64) } else { Value::Float(number) }
        };
        let (mean, deviation) = mean_and_deviation(&numbers);
        let mut entries =
            vec![("min".to_owned(), at(0)), ("max".into(), at(1000)), ("mean".into(), Value::Float(mean))];
        entries.extend(self.has_deviation.then(|| ("stdDev".into(), Value::Float(deviation))));
        entries.extend(
            self.percentiles.iter().map(|p| (format!("p{}", if p % 10 == 0 { p / 10 } else { *p }), at(*p))),
        );
        map(entries)
    }
}

pub(super) fn mean_and_deviation(numbers: &[f64]) -> (f64, f64) {
    let count = numbers.len().max(1) as f64;
    let mean = numbers.iter().fold(0.0, |sum, number| sum + number) / count;
    (mean, (numbers.iter().fold(0.0, |sum, number| sum + (number - mean) * (number - mean)) / count).sqrt())
}
