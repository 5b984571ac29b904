//! Units of time, and days and times of day as one number of seconds.

use super::{Problem, calendar};
use crate::{Date, LocalDateTime};

pub(crate) const NANOSECONDS_OF_SECOND: i64 = 1_000_000_000;
pub(crate) const NANOSECONDS_OF_MINUTE: i64 = 60 * NANOSECONDS_OF_SECOND;
pub(crate) const NANOSECONDS_OF_HOUR: i64 = 60 * NANOSECONDS_OF_MINUTE;
pub(crate) const NANOSECONDS_OF_DAY: i64 = 24 * NANOSECONDS_OF_HOUR;
pub(crate) const SECONDS_OF_DAY: i64 = 86_400;

/// Nanoseconds since midnight, modulo one day.
pub(crate) fn of_day(nanoseconds: i64) -> i64 {
    nanoseconds.rem_euclid(NANOSECONDS_OF_DAY)
}

/// The day, and nanoseconds since its midnight.
pub(crate) fn split(local: LocalDateTime) -> (Date, i64) {
    let date = Date { days: local.seconds.div_euclid(SECONDS_OF_DAY) };
    let seconds = local.seconds.rem_euclid(SECONDS_OF_DAY);
    (date, of_day(seconds * NANOSECONDS_OF_SECOND + i64::from(local.nanoseconds)))
}

/// The local date-time so many nanoseconds, of less than a day, after midnight.
pub(crate) fn join(date: Date, nanoseconds: i64) -> Result<LocalDateTime, Problem> {
    let seconds = date.days.checked_mul(SECONDS_OF_DAY).ok_or_else(out_of_range)?;
    after(LocalDateTime { seconds, nanoseconds: 0 }, 0, nanoseconds)
}

/// The local date-time so much later, or earlier where the numbers are negative.
pub(crate) fn after(local: LocalDateTime, seconds: i64, nanoseconds: i64) -> Result<LocalDateTime, Problem> {
    let nanoseconds = nanoseconds.checked_add(i64::from(local.nanoseconds)).ok_or_else(out_of_range)?;
    let seconds = local
        .seconds
        .checked_add(seconds)
        .and_then(|sum| sum.checked_add(nanoseconds.div_euclid(NANOSECONDS_OF_SECOND)))
        .filter(|sum| calendar::in_range(sum.div_euclid(SECONDS_OF_DAY)).is_some())
        .ok_or_else(out_of_range)?;
    // A remainder of this division is below a thousand million.
    Ok(LocalDateTime { seconds, nanoseconds: nanoseconds.rem_euclid(NANOSECONDS_OF_SECOND) as u32 })
}

/// The error for a date-time that is out of range.
pub(crate) fn out_of_range() -> Problem {
    Problem::Argument(format!(
        "the result is out of range: years are from {} to {}",
        calendar::YEARS.start(),
        calendar::YEARS.end()
    ))
}
