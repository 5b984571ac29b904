//! `+`, `-`, `*` and `/` with durations.

use super::{
    Problem,
    calendar::{self, Civil},
    clock::{self, NANOSECONDS_OF_SECOND, SECONDS_OF_DAY},
    decimal::Decimal,
    duration::{self, SECONDS_OF_MONTH},
    time_zone::{self, TimeZone},
};
use crate::{Date, DateTime, Duration, LocalDateTime, LocalTime, Time, Value};

/// Adds a duration to a temporal instant, in either order, or to another duration. None for other operands.
pub fn add(a: &Value, b: &Value) -> Option<Result<Value, Problem>> {
    let (value, duration) = match (a, b) {
        (value, Value::Duration(duration)) | (Value::Duration(duration), value) => (value, *duration),
        _ => return None,
    };
    Some(match value {
        Value::Date(date) => later_date(*date, duration).map(Value::Date),
        Value::LocalTime(time) => {
            Ok(Value::LocalTime(LocalTime { nanoseconds: later_time(time.nanoseconds, duration) }))
        }
        Value::Time(time) => {
            Ok(Value::Time(Time { nanoseconds: later_time(time.nanoseconds, duration), ..*time }))
        }
        Value::LocalDateTime(local) => later_local(*local, duration.months, duration.days)
            .and_then(|local| clock::after(local, duration.seconds, i64::from(duration.nanoseconds)))
            .map(Value::LocalDateTime),
        Value::DateTime(instant) => later_instant(instant, duration).map(Value::DateTime),
        Value::Duration(other) => sum(duration, *other).map(Value::Duration).ok_or_else(duration::too_long),
        _ => return None,
    })
}

/// Subtracts a duration from a temporal instant or a duration. None for other operands.
pub fn subtract(a: &Value, b: &Value) -> Option<Result<Value, Problem>> {
    let Value::Duration(duration) = b else { return None };
    match duration::negate(*duration) {
        Some(duration) => add(a, &Value::Duration(duration)),
        None => Some(Err(duration::too_long())),
    }
}

/// A duration and a number, in either order. None for other operands.
pub fn multiply(a: &Value, b: &Value) -> Option<Result<Value, Problem>> {
    match (a, b) {
        (Value::Duration(duration), number) | (number, Value::Duration(duration)) => {
            scale(*duration, number, |fraction| fraction)
        }
        _ => None,
    }
}

/// A duration and the number to divide it by. None for other operands.
pub fn divide(a: &Value, b: &Value) -> Option<Result<Value, Problem>> {
    let Value::Duration(duration) = a else { return None };
    if matches!(b, Value::Integer(0)) || matches!(b, Value::Float(number) if *number == 0.0) {
        return Some(Err(Problem::Argument("a duration cannot be divided by zero".into())));
    }
    scale(*duration, b, |(numerator, denominator)| (denominator * numerator.signum(), numerator.abs()))
}

/// The same time of day so many months and days later.
pub(crate) fn later_local(local: LocalDateTime, months: i64, days: i64) -> Result<LocalDateTime, Problem> {
    let (date, time) = clock::split(local);
    clock::join(later_day(date, months, days)?, time)
}

/// Months and days are added to the local time, whatever their length in the zone. Seconds are added to the instant.
fn later_instant(instant: &DateTime, duration: Duration) -> Result<DateTime, Problem> {
    let timezone = TimeZone::from(instant);
    let instant =
        timezone.instant(later_local(time_zone::local(instant), duration.months, duration.days)?)?;
    let utc = LocalDateTime { seconds: instant.seconds, nanoseconds: instant.nanoseconds };
    let utc = clock::after(utc, duration.seconds, i64::from(duration.nanoseconds))?;
    timezone.at_instant(utc.seconds, utc.nanoseconds)
}

/// Seconds count as whole days, and their remainder is dropped.
fn later_date(date: Date, duration: Duration) -> Result<Date, Problem> {
    let seconds = duration.seconds + i64::from(duration.seconds < 0 && duration.nanoseconds > 0);
    later_day(later_day(date, duration.months, duration.days)?, 0, seconds / SECONDS_OF_DAY)
}

fn later_day(date: Date, months: i64, days: i64) -> Result<Date, Problem> {
    let month = Civil::of(date).plus_months(months).and_then(Civil::date);
    let days = month.and_then(|date| date.days.checked_add(days));
    days.and_then(calendar::in_range).ok_or_else(clock::out_of_range)
}

/// Wraps around at midnight.
fn later_time(nanoseconds: i64, duration: Duration) -> i64 {
    let seconds = duration.seconds.rem_euclid(SECONDS_OF_DAY) * NANOSECONDS_OF_SECOND;
    clock::of_day(clock::of_day(nanoseconds) + seconds + i64::from(duration.nanoseconds))
}

/// None on overflow.
fn sum(a: Duration, b: Duration) -> Option<Duration> {
    let months = a.months.checked_add(b.months)?;
    let days = a.days.checked_add(b.days)?;
    let seconds = a.seconds.checked_add(b.seconds)?;
    duration::new(months, days, seconds, i64::from(a.nanoseconds) + i64::from(b.nanoseconds))
}

/// A numerator, and a denominator that is not negative.
type Fraction = (i128, i128);

/// The duration times the factor that `factor` derives from the number. None where the value is no number.
fn scale(
    duration: Duration,
    number: &Value,
    factor: fn(Fraction) -> Fraction,
) -> Option<Result<Value, Problem>> {
    let relative_error = match number {
        Value::Float(number) if !number.is_finite() => {
            return Some(Err(Problem::Argument(format!("a duration cannot be scaled by {number}"))));
        }
        Value::Float(number) if number.fract() != 0.0 => 2.0 * f64::EPSILON,
        Value::Integer(_) | Value::Float(_) => 0.0,
        _ => return None,
    };
    let scaled =
        Decimal::of(number).and_then(|number| product(duration, factor(number.fraction()), relative_error));
    Some(scaled.map(Value::Duration).ok_or_else(duration::too_long))
}

/// Remainders carry into the next smaller unit, and that of the nanoseconds is dropped. None on overflow.
///
/// A result that misses a whole nanosecond only by the factor's `relative_error` reaches it: a day times `1.0 / 3` is 8 hours.
#[expect(clippy::cast_precision_loss, reason = "the floats only estimate an error")]
fn product(duration: Duration, (numerator, denominator): Fraction, relative_error: f64) -> Option<Duration> {
    let [month, day, second] = [SECONDS_OF_MONTH, SECONDS_OF_DAY, NANOSECONDS_OF_SECOND].map(i128::from);
    let part = |amount: i128, carry: i128, unit: i128| {
        let (sum, divisor) = (amount.checked_mul(numerator)?.checked_add(carry)?, denominator * unit);
        Some((sum.checked_div(divisor)?, sum % divisor))
    };
    let (months, rest) = part(duration.months.into(), 0, 1)?;
    let (days, rest) = part(i128::from(duration.days) * day, rest * month, day)?;
    let (seconds, rest) = part(duration.seconds.into(), rest, 1)?;
    let (nanoseconds, mut rest) = part(duration.nanoseconds.into(), rest * second, 1)?;
    let mut nanoseconds = seconds.checked_mul(second)?.checked_add(nanoseconds)?;
    // Truncation is towards zero, so the remainder needs the sign of the sum.
    if nanoseconds.signum() * rest.signum() < 0 {
        nanoseconds += rest.signum();
        rest -= rest.signum() * denominator;
    }
    let length = super::sort_key_of_duration(&duration) as f64 * numerator as f64 / denominator as f64;
    if ((denominator - rest.abs()) as f64 / denominator as f64) < (length.abs() * relative_error).min(0.5) {
        nanoseconds = nanoseconds.checked_add(rest.signum())?;
    }
    let [months, days, seconds, nanoseconds] =
        [months, days, nanoseconds / second, nanoseconds % second].map(|number| i64::try_from(number).ok());
    duration::new(months?, days?, seconds?, nanoseconds?)
}
