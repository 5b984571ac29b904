//! The order of temporal values.

use std::cmp::Ordering;

use super::{clock::NANOSECONDS_OF_SECOND, duration::SECONDS_OF_MONTH, time_zone};
use crate::{Duration, Value, Zone};

/// Compares two values of one type by their instants. The same instant in two time zones is not equal. None for other or different types,
/// and for durations: whether a month is longer than 30 days is unknown.
pub fn compare(a: &Value, b: &Value) -> Option<Ordering> {
    Some(match (a, b) {
        (Value::Date(a), Value::Date(b)) => a.cmp(b),
        (Value::LocalTime(a), Value::LocalTime(b)) => a.cmp(b),
        (Value::Time(a), Value::Time(b)) => {
            let [a, b] = [a, b].map(|time| {
                let offset = i128::from(time.offset_seconds) * i128::from(NANOSECONDS_OF_SECOND);
                (i128::from(time.nanoseconds) - offset, time.offset_seconds)
            });
            a.cmp(&b)
        }
        (Value::LocalDateTime(a), Value::LocalDateTime(b)) => a.cmp(b),
        (Value::DateTime(a), Value::DateTime(b)) => {
            let [a, b] = [a, b].map(|instant| {
                let name = match &instant.zone {
                    Zone::Offset(_) => None,
                    Zone::Named(name, _) => Some(name),
                };
                (instant.seconds, instant.nanoseconds, time_zone::offset_of(&instant.zone), name)
            });
            a.cmp(&b)
        }
        _ => return None,
    })
}

/// Orders durations where there must be an order, as `ORDER BY` needs: by nanoseconds, with months of the average length.
pub fn sort_key_of_duration(duration: &Duration) -> i128 {
    let days = i128::from(duration.days) * 86_400;
    let seconds =
        i128::from(duration.months) * i128::from(SECONDS_OF_MONTH) + days + i128::from(duration.seconds);
    seconds * i128::from(NANOSECONDS_OF_SECOND) + i128::from(duration.nanoseconds)
}
