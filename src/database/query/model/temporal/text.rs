//! Formats temporal values in ISO 8601.

use std::fmt::{Display, Formatter, Result};

use super::{
    calendar::Civil,
    clock::{self, NANOSECONDS_OF_HOUR, NANOSECONDS_OF_MINUTE, NANOSECONDS_OF_SECOND},
    time_zone,
};
use crate::{Date, DateTime, Duration, LocalDateTime, LocalTime, Time, Value, Zone};

/// The canonical text of a temporal value, as `Display` writes it. None for other values.
///
/// The format is frozen: blocks store it, and CIDs and index keys are hashes of it.
pub fn to_text(value: &Value) -> Option<String> {
    Some(match value {
        Value::Date(value) => value.to_string(),
        Value::LocalTime(value) => value.to_string(),
        Value::Time(value) => value.to_string(),
        Value::LocalDateTime(value) => value.to_string(),
        Value::DateTime(value) => value.to_string(),
        Value::Duration(value) => value.to_string(),
        _ => return None,
    })
}

/// The result of `toString()`. Unlike the canonical text it always has seconds, and no trailing zeros in their fraction.
pub(crate) fn to_cypher_string(value: &Value) -> Option<String> {
    let local = |local| {
        let (date, nanoseconds) = clock::split(local);
        format!("{date}T{}", with_seconds(nanoseconds))
    };
    Some(match value {
        Value::LocalTime(time) => with_seconds(time.nanoseconds),
        Value::Time(time) => format!("{}{}", with_seconds(time.nanoseconds), Offset(time.offset_seconds)),
        Value::LocalDateTime(value) => local(*value),
        Value::DateTime(instant) => match (local(time_zone::local(instant)), &instant.zone) {
            (local, Zone::Offset(offset)) => format!("{local}{}", Offset(*offset)),
            (local, Zone::Named(name, offset)) => format!("{local}{}[{name}]", Offset(*offset)),
        },
        other => return to_text(other),
    })
}

fn with_seconds(nanoseconds: i64) -> String {
    let mut text = LocalTime { nanoseconds }.to_string();
    if nanoseconds % NANOSECONDS_OF_MINUTE == 0 {
        text.push_str(":00");
    } else if nanoseconds % NANOSECONDS_OF_SECOND != 0 {
        text.truncate(text.trim_end_matches('0').len());
    }
    text
}

impl Display for Date {
    fn fmt(&self, text: &mut Formatter<'_>) -> Result {
        let Civil { year, month, day } = Civil::of(*self);
        // A year beyond four digits has a sign, since those of the month could follow at once otherwise.
        let sign = match year {
            ..0 => "-",
            0..=9999 => "",
            _ => "+",
        };
        write!(text, "{sign}{:04}-{month:02}-{day:02}", year.unsigned_abs())
    }
}

impl Display for LocalTime {
    /// Omits zero seconds, and writes their fraction in groups of three digits.
    fn fmt(&self, text: &mut Formatter<'_>) -> Result {
        let time = clock::of_day(self.nanoseconds);
        write!(text, "{:02}:{:02}", time / NANOSECONDS_OF_HOUR, time / NANOSECONDS_OF_MINUTE % 60)?;
        if time % NANOSECONDS_OF_MINUTE == 0 {
            return Ok(());
        }
        write!(text, ":{:02}", time / NANOSECONDS_OF_SECOND % 60)?;
        match time % NANOSECONDS_OF_SECOND {
            0 => Ok(()),
            fraction if fraction % 1_000_000 == 0 => write!(text, ".{:03}", fraction / 1_000_000),
            fraction if fraction % 1000 == 0 => write!(text, ".{:06}", fraction / 1000),
            fraction => write!(text, ".{fraction:09}"),
        }
    }
}

impl Display for Time {
    fn fmt(&self, text: &mut Formatter<'_>) -> Result {
        write!(text, "{}{}", LocalTime { nanoseconds: self.nanoseconds }, Offset(self.offset_seconds))
    }
}

impl Display for LocalDateTime {
    fn fmt(&self, text: &mut Formatter<'_>) -> Result {
        let (date, nanoseconds) = clock::split(*self);
        write!(text, "{date}T{}", LocalTime { nanoseconds })
    }
}

impl Display for DateTime {
    fn fmt(&self, text: &mut Formatter<'_>) -> Result {
        write!(text, "{}{}", time_zone::local(self), Offset(time_zone::offset_of(&self.zone)))?;
        match &self.zone {
            Zone::Offset(_) => Ok(()),
            Zone::Named(name, _) => write!(text, "[{name}]"),
        }
    }
}

/// An offset from UTC in seconds: `+01:00`, or `Z` for none.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offset(pub(crate) i32);

impl Display for Offset {
    fn fmt(&self, text: &mut Formatter<'_>) -> Result {
        if self.0 == 0 {
            return text.write_str("Z");
        }
        let sign = if self.0 < 0 { '-' } else { '+' };
        let seconds = self.0.unsigned_abs();
        write!(text, "{sign}{:02}:{:02}", seconds / 3600, seconds / 60 % 60)?;
        if seconds.is_multiple_of(60) { Ok(()) } else { write!(text, ":{:02}", seconds % 60) }
    }
}

impl Display for Duration {
    /// What is zero is left out, and each other part has its own sign.
    fn fmt(&self, text: &mut Formatter<'_>) -> Result {
        // The nanoseconds are never negative, so a negative duration is nearer to zero than its seconds.
        let up = self.seconds < 0 && self.nanoseconds > 0;
        let seconds = self.seconds + i64::from(up);
        let nanoseconds = i64::from(self.nanoseconds);
        let fraction = if up { NANOSECONDS_OF_SECOND - nanoseconds } else { nanoseconds };

        text.write_str("P")?;
        write_parts(text, &[(self.months / 12, 'Y'), (self.months % 12, 'M'), (self.days, 'D')])?;
        if seconds == 0 && fraction == 0 {
            let empty = self.months == 0 && self.days == 0;
            return if empty { text.write_str("T0S") } else { Ok(()) };
        }
        text.write_str("T")?;
        write_parts(text, &[(seconds / 3600, 'H'), (seconds / 60 % 60, 'M')])?;
        if fraction == 0 {
            return write_parts(text, &[(seconds % 60, 'S')]);
        }
        let sign = if self.seconds < 0 { "-" } else { "" };
        let digits = format!("{fraction:09}");
        write!(text, "{sign}{}.{}S", (seconds % 60).unsigned_abs(), digits.trim_end_matches('0'))
    }
}

fn write_parts(text: &mut Formatter<'_>, parts: &[(i64, char)]) -> Result {
    parts
        .iter()
        .filter(|(number, _)| *number != 0)
        .try_for_each(|(number, unit)| write!(text, "{number}{unit}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn years_beyond_four_digits_have_a_sign() {
        for (days, expected) in [
            (0, "1970-01-01"),
            (-719_528, "0000-01-01"),
            (-719_529, "-0001-12-31"),
            (2_932_896, "9999-12-31"),
            (2_932_897, "+10000-01-01"),
        ] {
            assert_eq!(Date { days }.to_string(), expected);
        }
    }

    #[test]
    fn times_end_where_the_rest_is_zero() {
        for (nanoseconds, expected) in [
            (0, "00:00"),
            (NANOSECONDS_OF_SECOND, "00:00:01"),
            (500_000_000, "00:00:00.500"),
            (1000, "00:00:00.000001"),
            (86_399_999_999_999, "23:59:59.999999999"),
        ] {
            assert_eq!(LocalTime { nanoseconds }.to_string(), expected);
        }
    }

    #[test]
    fn offsets_have_seconds_if_they_must() {
        for (seconds, expected) in
            [(0, "Z"), (-5400, "-01:30"), (3208, "+00:53:28"), (i32::MIN, "-596523:14:08")]
        {
            assert_eq!(Offset(seconds).to_string(), expected);
        }
    }

    #[test]
    fn each_part_of_a_duration_has_its_sign() {
        for ((months, days, seconds, nanoseconds), expected) in [
            ((0, 0, 0, 0), "PT0S"),
            ((-14, 3, 0, 0), "P-1Y-2M3D"),
            ((0, 0, 3600, 0), "PT1H"),
            ((0, 1, -1, 999_000_000), "P1DT-0.001S"),
            ((0, 0, -3661, 500_000_000), "PT-1H-1M-0.5S"),
            ((0, 0, 10, 0), "PT10S"),
            ((0, 0, i64::MIN, 1), "PT-2562047788015215H-30M-7.999999999S"),
        ] {
            assert_eq!(Duration { months, days, seconds, nanoseconds }.to_string(), expected);
        }
    }
}
