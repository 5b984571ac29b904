//! Exact decimal numbers: a tenth of a second is a tenth, as it was written.

use crate::Value;

/// One, in the smallest unit there is: 18 digits are after the point.
const ONE: i128 = 1_000_000_000_000_000_000;

/// A number with 18 digits after the point. Its whole part is in the range of integers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Decimal(i128);

impl From<i64> for Decimal {
    fn from(number: i64) -> Self {
        Self(i128::from(number) * ONE)
    }
}

impl Decimal {
    /// Reads digits, and more after a point or a comma. Those that are too small to count are left out.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (negative, digits) = match text.strip_prefix('-') {
            Some(digits) => (true, digits),
            None => (false, text.strip_prefix('+').unwrap_or(text)),
        };
        let (whole, fraction) = match digits.split_once(['.', ',']) {
            Some((_, "")) => return None,
            Some(parts) => parts,
            None => (digits, ""),
        };
        if whole.is_empty() || !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let largest = if negative { i64::MIN } else { i64::MAX }.unsigned_abs();
        let mut number = i128::from(whole.parse::<u64>().ok().filter(|whole| *whole <= largest)?) * ONE;
        let mut unit = ONE;
        for digit in fraction.bytes().take(18) {
            unit /= 10;
            number += i128::from(digit - b'0') * unit;
        }
        Some(Self(if negative { -number } else { number }))
    }

    /// None where the value is no number, or none that is finite and in range.
    pub(crate) fn of(value: &Value) -> Option<Self> {
        match value {
            Value::Integer(number) => Some((*number).into()),
            // The shortest text that round-trips is taken for what the user wrote.
            Value::Float(number) => Self::parse(&number.to_string()),
            _ => None,
        }
    }

    /// Numerator and positive denominator, in lowest terms.
    pub(crate) fn fraction(self) -> (i128, i128) {
        let (mut divisor, mut rest) = (ONE, self.0.abs());
        while rest != 0 {
            (divisor, rest) = (rest, divisor % rest);
        }
        (self.0 / divisor, ONE / divisor)
    }

    /// This number times a fraction, towards zero. The denominator is not zero.
    pub(crate) fn times(self, numerator: i64, denominator: i64) -> Option<Self> {
        let (numerator, denominator) = (i128::from(numerator), i128::from(denominator));
        let whole = (self.0 / denominator).checked_mul(numerator)?;
        whole.checked_add(self.0 % denominator * numerator / denominator).map(Self)
    }

    pub(crate) fn plus(self, other: Self) -> Option<Self> {
        self.0.checked_add(other.0).map(Self)
    }

    /// The nearest whole number. Ties round towards zero.
    pub(crate) fn round(self) -> Option<i64> {
        let half = (ONE / 2 - 1) * self.0.signum();
        i64::try_from(self.0.checked_add(half)? / ONE).ok()
    }

    /// The quotient and remainder by a whole unit, truncated towards zero.
    pub(crate) fn split(self, unit: i64) -> Option<(i64, Self)> {
        let unit = i128::from(unit) * ONE;
        Some((i64::try_from(self.0 / unit).ok()?, Self(self.0 % unit)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_what_was_written() {
        for (text, expected) in [
            ("1.1", Some(1_100_000_000_000_000_000)),
            ("-0,5", Some(-500_000_000_000_000_000)),
            ("+2", Some(2 * ONE)),
            ("0.0000000000000000019", Some(1)),
            ("9223372036854775808", None),
            ("", None),
            (".5", None),
            ("1.", None),
            ("1e3", None),
            ("--1", None),
        ] {
            assert_eq!(Decimal::parse(text), expected.map(Decimal), "{text}");
        }
        assert_eq!(Decimal::of(&Value::Float(0.1)), Decimal::parse("0.1"));
        for number in [f64::NAN, f64::INFINITY, 1e300, -1e19] {
            assert_eq!(Decimal::of(&Value::Float(number)), None);
        }
    }

    #[test]
    fn fractions_are_exact() {
        assert_eq!(
            [0, -ONE / 2, 3 * ONE].map(|number| Decimal(number).fraction()),
            [(0, 1), (-1, 2), (3, 1)]
        );
        assert_eq!(Decimal(-7 * ONE / 2).split(3), Some((-1, Decimal(-ONE / 2))));
        assert_eq!(
            [-15, -5, 5, 6, 14, 15, 16].map(|tenths| Decimal(ONE / 10 * tenths).round().unwrap()),
            [-1, 0, 0, 1, 1, 1, 2]
        );
        assert!(Decimal(i128::from(i64::MAX) * ONE).times(999_999_999, 1_000_000_000).is_some());
    }
}
