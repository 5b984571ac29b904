//! `duration()`: a length of time from a map, from text, or from exact numbers of months, days and seconds.

use super::{
    Problem,
    clock::{NANOSECONDS_OF_SECOND, SECONDS_OF_DAY},
    decimal::Decimal,
    fields::Field,
    read,
};
use crate::{Duration, Map, Value, model::excerpt::excerpt};

/// The average: a twelfth of the 365.2425 days of a year.
pub(crate) const SECONDS_OF_MONTH: i64 = 2_629_746;

/// Makes a duration from a string or a map.
pub(crate) fn create(argument: &Value) -> Result<Value, Problem> {
    let duration = match argument {
        Value::Duration(duration) => *duration,
        Value::String(text) => parse(text)?,
        Value::Map(map) => sum(from_map(map)?)?,
        _ => return Err(Problem::Type("duration() takes a string or a map".into())),
    };
    Ok(Value::Duration(duration))
}

/// The duration of these numbers, of which each can have a sign of its own. None where it is too long.
pub(crate) fn new(months: i64, days: i64, seconds: i64, nanoseconds: i64) -> Option<Duration> {
    let seconds = seconds.checked_add(nanoseconds.div_euclid(NANOSECONDS_OF_SECOND))?;
    let nanoseconds = nanoseconds.rem_euclid(NANOSECONDS_OF_SECOND) as u32;
    // The total must fit in seconds, so that every duration can be negated and ordered.
    let months_and_days = [(months, SECONDS_OF_MONTH), (days, SECONDS_OF_DAY)];
    let length = months_and_days.map(|(number, unit)| i128::from(number.unsigned_abs()) * i128::from(unit));
    let length = length[0] + length[1] + i128::from(seconds.unsigned_abs());
    (length < i128::from(i64::MAX)).then_some(Duration { months, days, seconds, nanoseconds })
}

/// The same length in the other direction.
pub(crate) fn negate(duration: Duration) -> Option<Duration> {
    let Duration { months, days, seconds, nanoseconds } = duration;
    new(months.checked_neg()?, days.checked_neg()?, seconds.checked_neg()?, -i64::from(nanoseconds))
}

/// The error for a duration that overflows.
pub(crate) fn too_long() -> Problem {
    Problem::Argument("the duration is too long: its seconds must be in the range of integers".into())
}

/// Exact amounts of months, days and seconds.
#[derive(Clone, Copy, Debug, Default)]
struct Amounts {
    months: Decimal,
    days: Decimal,
    seconds: Decimal,
}

impl Amounts {
    /// Carries fractions of a month into days and seconds, by the average length of a month, and fractions of a day into seconds. None on
    /// overflow.
    fn duration(self) -> Option<Duration> {
        let (months, rest) = self.months.split(1)?;
        let days = self.days.times(SECONDS_OF_DAY, 1)?.plus(rest.times(SECONDS_OF_MONTH, 1)?)?;
        let (days, rest) = days.split(SECONDS_OF_DAY)?;
        let (seconds, rest) = self.seconds.plus(rest)?.split(1)?;
        new(months, days, seconds, rest.times(NANOSECONDS_OF_SECOND, 1)?.round()?)
    }

    /// None where the sum is too long.
    fn add(&mut self, number: Decimal, unit: Unit) -> Option<()> {
        let (sum, numerator, denominator) = match unit {
            Unit::Years => (&mut self.months, 12, 1),
            Unit::Quarters => (&mut self.months, 3, 1),
            Unit::Months => (&mut self.months, 1, 1),
            Unit::Weeks => (&mut self.days, 7, 1),
            Unit::Days => (&mut self.days, 1, 1),
            Unit::Hours => (&mut self.seconds, 3600, 1),
            Unit::Minutes => (&mut self.seconds, 60, 1),
            Unit::Seconds => (&mut self.seconds, 1, 1),
            Unit::Milliseconds => (&mut self.seconds, 1, 1000),
            Unit::Microseconds => (&mut self.seconds, 1, 1_000_000),
            Unit::Nanoseconds => (&mut self.seconds, 1, NANOSECONDS_OF_SECOND),
        };
        *sum = sum.plus(number.times(numerator, denominator)?)?;
        Some(())
    }
}

/// The unit of a duration's component.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Years,
    Quarters,
    Months,
    Weeks,
    Days,
    Hours,
    Minutes,
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

impl Unit {
    /// By the name that it has in maps.
    fn named(name: &str) -> Option<Self> {
        Some(match excerpt(name).to_ascii_lowercase().as_str() {
            "years" => Self::Years,
            "quarters" => Self::Quarters,
            "months" => Self::Months,
            "weeks" => Self::Weeks,
            "days" => Self::Days,
            "hours" => Self::Hours,
            "minutes" => Self::Minutes,
            "seconds" => Self::Seconds,
            "milliseconds" => Self::Milliseconds,
            "microseconds" => Self::Microseconds,
            "nanoseconds" => Self::Nanoseconds,
            _ => return None,
        })
    }
}

fn sum(numbers: Vec<(Decimal, Unit)>) -> Result<Duration, Problem> {
    let mut amounts = Amounts::default();
    let added = numbers.into_iter().try_for_each(|(number, unit)| amounts.add(number, unit));
    added.and_then(|()| amounts.duration()).ok_or_else(too_long)
}

fn from_map(map: &Map) -> Result<Vec<(Decimal, Unit)>, Problem> {
    // A null component counts as absent.
    let given = map.iter().filter(|(_, value)| **value != Value::Null);
    given
        .map(|(name, value)| {
            let unit = Unit::named(name).ok_or_else(|| {
                Problem::Argument(format!(
                    "{} is no unit of a duration: possible are years, quarters, months, weeks, days, hours, \
                     minutes, seconds, milliseconds, microseconds and nanoseconds",
                    excerpt(name)
                ))
            })?;
            let number = Decimal::of(value).ok_or_else(|| match value {
                Value::Float(number) => Problem::Argument(format!("{name} cannot be {number}")),
                _ => Problem::Type(format!("{name} must be a number")),
            })?;
            Ok((number, unit))
        })
        .collect()
}

fn parse(text: &str) -> Result<Duration, Problem> {
    let (negative, rest) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let numbers = rest.strip_prefix('P').and_then(|rest| {
        let (date, time) = rest.split_once('T').map_or((rest, None), |(date, time)| (date, Some(time)));
        by_units(date, time).or_else(|| by_date(date, time))
    });
    let numbers = numbers.ok_or_else(|| {
        Problem::Argument(format!(
            "'{}' is no duration: write one as P1Y2M10DT2H30M, P5M1.5D or PT-1.1S",
            excerpt(text)
        ))
    })?;
    let duration = sum(numbers)?;
    if negative { negate(duration).ok_or_else(too_long) } else { Ok(duration) }
}

/// Parses canonical text. Accepts every duration, also those from parameters that are too long for arithmetic.
pub(crate) fn parse_canonical(text: &str) -> Option<Duration> {
    let rest = text.strip_prefix('P')?;
    let (date, time) = rest.split_once('T').map_or((rest, None), |(date, time)| (date, Some(time)));
    let mut amounts = Amounts::default();
    by_units(date, time)?.into_iter().try_for_each(|(number, unit)| amounts.add(number, unit))?;
    let whole = |number: Decimal| number.split(1).filter(|(_, rest)| *rest == Decimal::default());
    let (seconds, fraction) = amounts.seconds.split(1)?;
    let nanoseconds = fraction.times(NANOSECONDS_OF_SECOND, 1)?.round()?;
    Some(Duration {
        months: whole(amounts.months)?.0,
        days: whole(amounts.days)?.0,
        seconds: seconds.checked_add(nanoseconds.div_euclid(NANOSECONDS_OF_SECOND))?,
        nanoseconds: nanoseconds.rem_euclid(NANOSECONDS_OF_SECOND) as u32,
    })
}

/// Reads numbers before letters, such as `1Y2M10D` and `2H30M`. Each letter can be there once, and they are in order.
fn by_units(date: &str, time: Option<&str>) -> Option<Vec<(Decimal, Unit)>> {
    let date_units = [('Y', Unit::Years), ('M', Unit::Months), ('W', Unit::Weeks), ('D', Unit::Days)];
    let time_units = [('H', Unit::Hours), ('M', Unit::Minutes), ('S', Unit::Seconds)];
    let mut numbers = Vec::new();
    for (mut text, units) in [(date, date_units.as_slice()), (time.unwrap_or(""), time_units.as_slice())] {
        for &(letter, unit) in units {
            // A letter that is not next belongs to a later unit, and no number has it within.
            let Some((number, rest)) = text.split_once(letter) else { continue };
            numbers.push((Decimal::parse(number)?, unit));
            text = rest;
        }
        if !text.is_empty() {
            return None;
        }
    }
    (!numbers.is_empty() && time != Some("")).then_some(numbers)
}

/// Reads numbers as a date and a time of day have them, such as `2012-02-02` and `14:37:21.545`.
fn by_date(date: &str, time: Option<&str>) -> Option<Vec<(Decimal, Unit)>> {
    let date = read::date_fields(date)?;
    let nanoseconds = time.map_or(Some(0), |time| read::clock_fields(time)?.time(None).ok())?;
    Some(vec![
        (date.get(Field::Year)?.into(), Unit::Years),
        (date.get(Field::Month)?.into(), Unit::Months),
        (date.get(Field::Day)?.into(), Unit::Days),
        (nanoseconds.into(), Unit::Nanoseconds),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_as_it_is_written() {
        for (text, expected) in [
            ("P1Y2M3W4DT5H6M7.8S", Some("P1Y2M25DT5H6M7.8S")),
            ("-P1M1D", Some("P-1M-1D")),
            ("PT0,1S", Some("PT0.1S")),
            ("P0003-00-10T01:00", Some("P3Y10DT1H")),
            ("P00030010T0100", Some("P3Y10DT1H")),
            ("P", None),
            ("PT", None),
            ("P1DT", None),
            ("P1D1Y", None),
            ("P1D2D", None),
            ("P1H", None),
            ("PT1", None),
            ("P1.D", None),
            ("1D", None),
            ("P2012-202", None),
            ("P9999999999999Y", None),
            ("PT9223372036854775807S", None),
        ] {
            let duration = parse(text).ok().map(|duration| duration.to_string());
            assert_eq!(duration.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn fractions_carry_into_smaller_units() {
        for (map, expected) in [
            (vec![("years", 0.5), ("quarters", 1.0)], "P9M"),
            (vec![("months", 0.5)], "P15DT5H14M33S"),
            (vec![("months", -0.5), ("days", 20.0)], "P4DT18H45M27S"),
            (vec![("weeks", 0.1)], "PT16H48M"),
            (vec![("nanoseconds", 1.5)], "PT0.000000001S"),
            (vec![("seconds", 0.1), ("milliseconds", -100.0)], "PT0S"),
        ] {
            let map = map.into_iter().map(|(unit, number)| (unit.into(), Value::Float(number))).collect();
            assert_eq!(sum(from_map(&map).unwrap()).unwrap().to_string(), expected);
        }
    }
}
