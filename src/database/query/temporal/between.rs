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

/// What a difference is told in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    /// Months, then days, then seconds.
    Each,
    /// Whole months.
    Months,
    /// Whole days.
    Days,
    /// Seconds and nanoseconds.
    Seconds,
}

/// How much later the second value is.
///
/// A value without a place is at that of the other, and one without a day is on that of the other. Where one has no day,
/// they differ in seconds only.
pub(super) fn between(unit: Unit, start: &Value, end: &Value) -> Result<Value, Problem> {
    let (start, end) = Parts::of(start)
        .zip(Parts::of(end))
        .ok_or_else(|| Problem::Type("a duration is between two values that have a day or a time".into()))?;
    let have_days = start.date.is_some() && end.date.is_some();
    let date = start.date.or(end.date).unwrap_or(Date { days: 0 });
    let place = start.place.clone().or_else(|| end.place.clone()).unwrap_or(TimeZone::Offset(0));
    let instant = |parts: &Parts| {
        let local = clock::join(parts.date.unwrap_or(date), parts.time.unwrap_or(0))?;
        parts.place.as_ref().unwrap_or(&place).instant(local)
    };
    let (mut start, end) = (instant(&start)?, instant(&end)?);

    let (mut months, mut days) = (0, 0);
    if have_days && unit != Unit::Seconds {
        let from = time_zone::local(&start);
        let to = time_zone::local(&place.tell(end.seconds, end.nanoseconds)?);
        if unit != Unit::Days {
            months = months_between(from, to);
        }
        if unit != Unit::Months {
            days = days_between(arithmetic::later_local(from, months, 0)?, to);
        }
        start = place.instant(arithmetic::later_local(from, months, days)?)?;
    }
    let (seconds, nanoseconds) = match unit {
        Unit::Months | Unit::Days => (0, 0),
        // Both are within the years that there are.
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

/// Of so many units, those that are over. The last is not where the end is before the start within its unit, and the
/// other way round where time goes backwards.
fn whole(units: i64, end_within: Ordering) -> i64 {
    match units {
        1.. if end_within.is_lt() => units - 1,
        ..=-1 if end_within.is_gt() => units + 1,
        _ => units,
    }
}
