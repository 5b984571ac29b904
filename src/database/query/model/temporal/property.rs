//! The properties of temporal values, such as `date.year`.

use super::{
    calendar::{Civil, Week},
    clock::{NANOSECONDS_OF_HOUR, NANOSECONDS_OF_MINUTE, NANOSECONDS_OF_SECOND},
    parts::Parts,
    text::Offset,
};
use crate::{Date, Duration, Value, Zone, model::excerpt::excerpt};

/// The property `name` of a value, such as `quarter` of a date. None where the value is of no temporal type or has no such
/// property; null where the number is too large for an integer. Names are case-insensitive.
pub fn property(value: &Value, name: &str) -> Option<Value> {
    let name = &excerpt(name).to_ascii_lowercase();
    if let Value::Duration(duration) = value {
        return of_duration(duration, name).map(|number| number.map_or(Value::Null, Value::Integer));
    }
    let parts = Parts::of(value)?;
    let number = parts.date.and_then(|date| of_date(date, name)).or_else(|| of_time(parts.time?, name));
    number.map(Value::Integer).or_else(|| of_timezone(value, name))
}

fn of_date(date: Date, name: &str) -> Option<i64> {
    let civil = Civil::of(date);
    Some(match name {
        "year" => civil.year,
        "quarter" => civil.quarter(),
        "month" => civil.month,
        "week" => Week::of(date).week,
        "weekyear" => Week::of(date).year,
        "day" => civil.day,
        "ordinalday" => civil.ordinal_day(),
        "weekday" | "dayofweek" => Week::of(date).day,
        "dayofquarter" | "quarterday" => civil.day_of_quarter(),
        _ => return None,
    })
}

fn of_time(nanoseconds: i64, name: &str) -> Option<i64> {
    let fraction = nanoseconds % NANOSECONDS_OF_SECOND;
    Some(match name {
        "hour" => nanoseconds / NANOSECONDS_OF_HOUR,
        "minute" => nanoseconds / NANOSECONDS_OF_MINUTE % 60,
        "second" => nanoseconds / NANOSECONDS_OF_SECOND % 60,
        "millisecond" => fraction / 1_000_000,
        "microsecond" => fraction / 1000,
        "nanosecond" => fraction,
        _ => return None,
    })
}

fn of_timezone(value: &Value, name: &str) -> Option<Value> {
    let (offset, zone) = match value {
        Value::Time(time) => (time.offset_seconds, None),
        Value::DateTime(instant) => match &instant.zone {
            Zone::Offset(offset) => (*offset, None),
            Zone::Named(zone, offset) => (*offset, Some(zone.clone())),
        },
        _ => return None,
    };
    Some(match (name, value) {
        ("timezone", _) => Value::String(zone.unwrap_or_else(|| Offset(offset).to_string().into())),
        ("offset", _) => Value::String(Offset(offset).to_string().into()),
        ("offsetminutes", _) => Value::Integer(i64::from(offset / 60)),
        ("offsetseconds", _) => Value::Integer(i64::from(offset)),
        ("epochseconds", Value::DateTime(instant)) => Value::Integer(instant.seconds),
        ("epochmillis", Value::DateTime(instant)) => {
            let milliseconds = instant.seconds.checked_mul(1000);
            let sum =
                milliseconds.and_then(|sum| sum.checked_add(i64::from(instant.nanoseconds / 1_000_000)));
            sum.map_or(Value::Null, Value::Integer)
        }
        _ => return None,
    })
}

/// Months, days and seconds are not converted into each other. The inner `None` is an overflow.
fn of_duration(duration: &Duration, name: &str) -> Option<Option<i64>> {
    let Duration { months, days, seconds, nanoseconds } = *duration;
    let nanoseconds = i64::from(nanoseconds);
    let fine = |unit: i64| {
        let whole = seconds.checked_mul(NANOSECONDS_OF_SECOND / unit)?;
        whole.checked_add(nanoseconds / unit)
    };
    Some(match name {
        "years" => Some(months / 12),
        "quarters" => Some(months / 3),
        "months" => Some(months),
        "weeks" => Some(days / 7),
        "days" => Some(days),
        "hours" => Some(seconds / 3600),
        "minutes" => Some(seconds / 60),
        "seconds" => Some(seconds),
        "milliseconds" => fine(1_000_000),
        "microseconds" => fine(1000),
        "nanoseconds" => fine(1),
        "quartersofyear" => Some(months / 3 % 4),
        "monthsofquarter" => Some(months % 3),
        "monthsofyear" => Some(months % 12),
        "daysofweek" => Some(days % 7),
        "minutesofhour" => Some(seconds / 60 % 60),
        "secondsofminute" => Some(seconds % 60),
        "millisecondsofsecond" => Some(nanoseconds / 1_000_000),
        "microsecondsofsecond" => Some(nanoseconds / 1000),
        "nanosecondsofsecond" => Some(nanoseconds),
        _ => return None,
    })
}
