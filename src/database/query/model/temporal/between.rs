//! `duration.between()`, `duration.inMonths()`, `duration.inDays()` and `duration.inSeconds()`.

use std::cmp::Ordering;

use super::{
    Problem, arithmetic,
    calendar::Civil,
    clock, duration,
    parts::Parts,
    time_zone::{self, TimeZone},
};
use crate::{Date, LocalDateTime, Value};

/// The unit of a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    /// Months, then days, then seconds.
    Each,
    /// Whole months.
    Months,
    /// Whole days.
    Days,
    /// Seconds and nanoseconds.
    Seconds,
}

/// The duration from the first value to the second.
///
/// A value without a time zone or a date takes that of the other. If one has no date, they differ in seconds only.
pub(crate) fn between(unit: Unit, start: &Value, end: &Value) -> Result<Value, Problem> {
    let (start, end) = Parts::of(start)
        .zip(Parts::of(end))
        .ok_or_else(|| Problem::Type("a duration is between two values that have a day or a time".into()))?;
    let have_days = start.date.is_some() && end.date.is_some();
    let date = start.date.or(end.date).unwrap_or(Date { days: 0 });
    let timezone = start.timezone.clone().or_else(|| end.timezone.clone()).unwrap_or(TimeZone::Offset(0));
    let instant = |parts: &Parts| {
        let local = clock::join(parts.date.unwrap_or(date), parts.time.unwrap_or(0))?;
        parts.timezone.as_ref().unwrap_or(&timezone).instant(local)
    };
    let (mut start, end) = (instant(&start)?, instant(&end)?);

    let (mut months, mut days) = (0, 0);
    if have_days && unit != Unit::Seconds {
        let from = time_zone::local(&start);
        let to = time_zone::local(&timezone.at_instant(end.seconds, end.nanoseconds)?);
        if unit != Unit::Days {
            months = months_between(from, to);
        }
        if unit != Unit::Months {
            days = days_between(arithmetic::later_local(from, months, 0)?, to);
        }
        start = timezone.instant(arithmetic::later_local(from, months, days)?)?;
    }
    let (seconds, nanoseconds) = match unit {
        Unit::Months | Unit::Days => (0, 0),
        // Both are within the supported years.
        Unit::Each | Unit::Seconds => {
            (end.seconds - start.seconds, i64::from(end.nanoseconds) - i64::from(start.nanoseconds))
        }
    };
    duration::new(months, days, seconds, nanoseconds).map(Value::Duration).ok_or_else(duration::too_long)
}

/// Whole months.
fn months_between(from: LocalDateTime, to: LocalDateTime) -> i64 {
    let [(start, start_time), (end, end_time)] = [from, to].map(|local| {
        let (date, time) = clock::split(local);
        (Civil::of(date), time)
    });
    let months = (end.year - start.year) * 12 + end.month - start.month;
    whole(months, (end.day, end_time).cmp(&(start.day, start_time)))
}

/// Whole days.
fn days_between(from: LocalDateTime, to: LocalDateTime) -> i64 {
    let [(start, start_time), (end, end_time)] = [from, to].map(clock::split);
    whole(end.days - start.days, end_time.cmp(&start_time))
}

/// Counts complete units only. The last one is incomplete if the end lies before the start within its unit, or the reverse for a negative
/// difference.
fn whole(units: i64, end_within: Ordering) -> i64 {
    match units {
        1.. if end_within.is_lt() => units - 1,
        ..=-1 if end_within.is_gt() => units + 1,
        _ => units,
    }
}
