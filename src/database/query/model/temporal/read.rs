//! Parses ISO 8601 dates and times.

use super::{
    Problem,
    clock::{self, NANOSECONDS_OF_SECOND},
    fields::{Field, Fields},
    parts::Parts,
    time_zone::{self, TimeZone},
    zones,
};
use crate::{Date, model::excerpt::excerpt};

/// What can follow a year. Lower-case letters are digits of a field; anything else is itself.
const DATES: [&str; 15] = [
    "", "-mm", "mm", "-mm-dd", "mmdd", "-Www", "Www", "-Www-k", "Wwwk", "-ooo", "ooo", "-Qq", "Qq", "-Qq-rr",
    "Qqrr",
];

/// Times of day, in the same notation.
const TIMES: [&str; 5] = ["hh", "hh:ii", "hhii", "hh:ii:ss", "hhiiss"];

/// Reads a day, such as `2015-07-21`, `2015-W30-2`, `2015-202` or `-0044-03-15`.
pub(crate) fn date(text: &str) -> Result<Date, Problem> {
    let fields = date_fields(text).ok_or_else(|| {
        Problem::Argument(format!(
            "'{}' is no date: write one as 2015-07-21, 2015-W30-2, 2015-Q3-21 or 2015-202",
            excerpt(text)
        ))
    })?;
    fields.date(None)
}

/// Reads a time of day, such as `21:40:32.142` or `2140`, as nanoseconds since midnight.
pub(crate) fn time(text: &str) -> Result<i64, Problem> {
    let fields = text.strip_prefix('T').unwrap_or(text);
    let fields = clock_fields(fields).ok_or_else(|| {
        Problem::Argument(format!(
            "'{}' is no time of day: write one as 21:40:32.142 or 21:40",
            excerpt(text)
        ))
    })?;
    fields.time(None)
}

/// Reads a time of day and its time zone, such as `21:40:32.142+01:00[Europe/Stockholm]`.
pub(crate) fn time_and_timezone(text: &str) -> Result<(i64, Option<TimeZone>), Problem> {
    let (time_of_day, timezone) = text.split_at(text.find(['Z', 'z', '+', '-', '[']).unwrap_or(text.len()));
    let (offset, zone) = match timezone.strip_suffix(']').and_then(|timezone| timezone.split_once('[')) {
        Some((offset, zone)) => (offset, Some(TimeZone::parse(zone)?)),
        None => (timezone, None),
    };
    let offset = if offset.is_empty() { None } else { Some(TimeZone::parse(offset)?) };
    let timezone = match (zone, offset) {
        (Some(TimeZone::Zone(name, _)), Some(TimeZone::Offset(offset))) => {
            Some(TimeZone::Zone(name, Some(offset)))
        }
        (Some(zone), Some(offset)) if zone != offset => {
            return Err(Problem::Argument(format!(
                "'{}' has two different time zones: remove one",
                excerpt(text)
            )));
        }
        (zone, offset) => zone.or(offset),
    };
    Ok((time(time_of_day)?, timezone))
}

/// Reads a date, with an optional time of day and time zone.
pub(crate) fn date_and_time(text: &str) -> Result<Parts, Problem> {
    let Some((day, clock)) = text.split_once('T') else {
        return Ok(Parts { date: Some(date(text)?), time: None, timezone: None });
    };
    let (time, timezone) = time_and_timezone(clock)?;
    let date = date(day)?;
    // An offset that the zone does not have at that time is an error.
    if let Some(timezone @ TimeZone::Zone(name, Some(offset))) = &timezone
        && time_zone::offset_of(&timezone.instant(clock::join(date, time)?)?.zone) != *offset
    {
        return Err(Problem::Argument(format!(
            "the offset in '{}' does not hold in {name} at that time (tzdata {}): remove the offset or the zone",
            excerpt(text),
            zones::version()
        )));
    }
    Ok(Parts { date: Some(date), time: Some(time), timezone })
}

/// The fields of a time of day, or of an offset from UTC.
pub(crate) fn clock_fields(text: &str) -> Option<Fields> {
    let (whole, fraction) = match text.split_once(['.', ',']) {
        Some((whole, fraction)) => (whole, Some(fraction)),
        None => (text, None),
    };
    let mut fields = TIMES.into_iter().find_map(|shape| fit(shape, whole, Fields::default()))?;
    if let Some(fraction) = fraction {
        let digits = u32::try_from(fraction.len()).ok().filter(|digits| (1..=9).contains(digits))?;
        fields.get(Field::Second)?;
        fields.set(Field::Nanosecond, number(fraction)? * NANOSECONDS_OF_SECOND / 10_i64.pow(digits));
    }
    Some(fields)
}

/// The fields of a day.
pub(crate) fn date_fields(text: &str) -> Option<Fields> {
    let signed = text.starts_with(['+', '-']);
    // A year without a sign has four digits, and other fields may follow at once. A signed year takes all digits.
    let digits = if signed { 1 + text[1..].bytes().take_while(u8::is_ascii_digit).count() } else { 4 };
    let (year, rest) = text.split_at_checked(digits)?;
    let magnitude = number(&year[usize::from(signed)..]).filter(|_| digits <= 10)?;
    let mut fields = Fields::default();
    fields.set(Field::Year, if year.starts_with('-') { -magnitude } else { magnitude });
    DATES.into_iter().find_map(|shape| fit(shape, rest, fields))
}

/// The fields with those that the text has in this shape.
fn fit(shape: &str, text: &str, mut fields: Fields) -> Option<Fields> {
    if shape.len() != text.len() {
        return None;
    }
    for (shape, character) in shape.bytes().zip(text.bytes()) {
        let field = match shape {
            b'm' => Field::Month,
            b'd' => Field::Day,
            b'w' => Field::Week,
            b'k' => Field::DayOfWeek,
            b'o' => Field::OrdinalDay,
            b'q' => Field::Quarter,
            b'r' => Field::DayOfQuarter,
            b'h' => Field::Hour,
            b'i' => Field::Minute,
            b's' => Field::Second,
            _ if shape == character => continue,
            _ => return None,
        };
        let digit = char::from(character).to_digit(10)?;
        fields.set(field, fields.get(field).unwrap_or(0) * 10 + i64::from(digit));
    }
    Some(fields)
}

/// A number of nothing but digits.
fn number(text: &str) -> Option<i64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}
