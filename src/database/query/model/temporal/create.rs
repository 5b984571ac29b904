//! `date()`, `localtime()`, `time()`, `localdatetime()` and `datetime()`.

use super::{
    Problem, clock,
    components::Components,
    parts::{Kind, Parts},
    read,
    time_zone::TimeZone,
};
use crate::{DateTime, Value, model::excerpt::excerpt};

/// Makes a value from a string, a map or another temporal value.
pub(crate) fn create(kind: Kind, argument: &Value, now: &DateTime) -> Result<Value, Problem> {
    let parts = match argument {
        Value::String(text) => parse(kind, text)?,
        Value::DateTime(_) if kind == Kind::DateTime => return Ok(argument.clone()),
        Value::Map(map) => Components::read(kind, map)?.parts(kind, now)?,
        value => Parts::of(value).ok_or_else(|| {
            Problem::Type(format!(
                "{}() takes a string, a map, or a value that has a day or a time",
                kind.name()
            ))
        })?,
    };
    parts.value(kind, now)
}

/// The current time, in another time zone if one is named.
pub(crate) fn current(kind: Kind, timezone: Option<&str>, now: &DateTime) -> Result<Value, Problem> {
    let parts = Parts::from(now);
    match timezone {
        Some(timezone) => parts.in_timezone(TimeZone::parse(timezone)?, now)?.value(kind, now),
        None => parts.value(kind, now),
    }
}

/// The instant so many seconds and nanoseconds after the start of 1970, in UTC.
pub(crate) fn from_epoch(seconds: i64, nanoseconds: i64) -> Result<Value, Problem> {
    let seconds = seconds
        .checked_add(nanoseconds.div_euclid(clock::NANOSECONDS_OF_SECOND))
        .ok_or_else(clock::out_of_range)?;
    let nanoseconds = nanoseconds.rem_euclid(clock::NANOSECONDS_OF_SECOND) as u32;
    TimeZone::Offset(0).at_instant(seconds, nanoseconds).map(Value::DateTime)
}

pub(crate) fn parse(kind: Kind, text: &str) -> Result<Parts, Problem> {
    let parts = match kind {
        Kind::Date => Parts { date: Some(read::date(text)?), time: None, timezone: None },
        Kind::LocalTime | Kind::Time => {
            let (time, timezone) = read::time_and_timezone(text)?;
            Parts { date: None, time: Some(time), timezone }
        }
        Kind::LocalDateTime | Kind::DateTime => read::date_and_time(text)?,
    };
    if parts.timezone.is_some() && !kind.has_timezone() {
        return Err(Problem::Argument(format!(
            "'{}' has a time zone, and a {} has none",
            excerpt(text),
            kind.name()
        )));
    }
    Ok(parts)
}
