//! `date.truncate()` and its equivalents for the other types.

use super::{
    Problem,
    calendar::{Civil, Week},
    clock::{self, NANOSECONDS_OF_HOUR, NANOSECONDS_OF_MINUTE, NANOSECONDS_OF_SECOND},
    components::Components,
    parts::{Kind, Parts},
};
use crate::{Date, DateTime, Map, Value, model::excerpt::excerpt};

/// Units of whole days.
const DATE_UNITS: [&str; 9] =
    ["millennium", "century", "decade", "year", "weekYear", "quarter", "month", "week", "day"];

/// Units within a day, and their nanoseconds.
const TIME_UNITS: [(&str, i64); 5] = [
    ("hour", NANOSECONDS_OF_HOUR),
    ("minute", NANOSECONDS_OF_MINUTE),
    ("second", NANOSECONDS_OF_SECOND),
    ("millisecond", 1_000_000),
    ("microsecond", 1000),
];

/// Truncates the value, or else `now`, to a unit, and applies the map.
pub(crate) fn truncate(
    kind: Kind,
    unit: &str,
    value: Option<&Value>,
    map: Option<&Map>,
    now: &DateTime,
) -> Result<Value, Problem> {
    let parts = value.map_or_else(|| Some(Parts::from(now)), Parts::of);
    let mut parts = parts.ok_or_else(|| {
        Problem::Type(format!("{}.truncate() takes a value that has a day or a time", kind.name()))
    })?;
    if let Some((_, nanoseconds)) = time_units(kind).find(|(name, _)| name.eq_ignore_ascii_case(unit)) {
        let time = parts.time.unwrap_or(0);
        parts.time = Some(time - time % nanoseconds);
    } else if let Some(unit) = date_units(kind).find(|name| name.eq_ignore_ascii_case(unit)) {
        parts.time = Some(0);
        parts.date = parts.date.map(|date| start(unit, date).ok_or_else(clock::out_of_range)).transpose()?;
    } else {
        let possible = date_units(kind).chain(time_units(kind).map(|(name, _)| name)).collect::<Vec<_>>();
        return Err(Problem::Argument(format!(
            "{}.truncate() knows no unit '{}': possible are {}",
            kind.name(),
            excerpt(unit),
            possible.join(", ")
        )));
    }
    match map {
        Some(map) => Components::read(kind, map)?.change(kind, parts)?.value(kind, now),
        None => parts.value(kind, now),
    }
}

/// A time of day starts with its day.
fn date_units(kind: Kind) -> impl Iterator<Item = &'static str> {
    DATE_UNITS.into_iter().filter(move |unit| kind.has_date() || *unit == "day")
}

fn time_units(kind: Kind) -> impl Iterator<Item = (&'static str, i64)> {
    TIME_UNITS.into_iter().filter(move |_| kind.has_time())
}

/// The first day of the unit that the day is in. None where no date can be that day.
fn start(unit: &str, date: Date) -> Option<Date> {
    let civil = Civil::of(date);
    let of_years =
        |years: i64| Civil { year: civil.year - civil.year.rem_euclid(years), month: 1, day: 1 }.date();
    match unit {
        "millennium" => of_years(1000),
        "century" => of_years(100),
        "decade" => of_years(10),
        "year" => of_years(1),
        "weekYear" => Week { week: 1, day: 1, ..Week::of(date) }.date(),
        "quarter" => Civil { month: civil.quarter() * 3 - 2, day: 1, ..civil }.date(),
        "month" => Civil { day: 1, ..civil }.date(),
        "week" => Week { day: 1, ..Week::of(date) }.date(),
        _ => Some(date),
    }
}
