//! The temporal functions and their signatures.

use super::{
    Problem,
    between::{self, Unit},
    create, duration,
    parts::Kind,
    truncate, zones,
};
use crate::{DateTime, Value};

/// A temporal function.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Function {
    /// Makes a value from an argument, or from the current time.
    Create(Kind),
    /// The current time in a time zone. The statement, transaction and real-time clocks are the same here.
    Current(Kind),
    /// The start of a unit.
    Truncate(Kind),
    FromEpoch,
    FromEpochMillis,
    Duration,
    Between(Unit),
    TzdataVersion,
}

impl Function {
    /// By its name in lower case.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "datetime.fromepoch" => Self::FromEpoch,
            "datetime.fromepochmillis" => Self::FromEpochMillis,
            "datetime.tzdataversion" => Self::TzdataVersion,
            "duration" => Self::Duration,
            "duration.between" => Self::Between(Unit::Each),
            "duration.inmonths" => Self::Between(Unit::Months),
            "duration.indays" => Self::Between(Unit::Days),
            "duration.inseconds" => Self::Between(Unit::Seconds),
            _ => match name.split_once('.') {
                None => Self::Create(Kind::named(name)?),
                Some((kind, "transaction" | "statement" | "realtime")) => Self::Current(Kind::named(kind)?),
                Some((kind, "truncate")) => Self::Truncate(Kind::named(kind)?),
                Some(_) => return None,
            },
        })
    }

    /// None where it does not take these arguments.
    pub(crate) fn call(self, arguments: &[Value], now: &DateTime) -> Option<Result<Value, Problem>> {
        Some(match (self, arguments) {
            (Self::Create(kind) | Self::Current(kind), []) => create::current(kind, None, now),
            (Self::Create(kind), [argument]) => create::create(kind, argument, now),
            (Self::Current(kind), [Value::String(place)]) => create::current(kind, Some(place), now),
            (Self::Truncate(kind), [Value::String(unit), rest @ ..]) => {
                let (value, map) = match rest {
                    [] => (None, None),
                    [value] => (Some(value), None),
                    [value, Value::Map(map)] => (Some(value), Some(&**map)),
                    _ => return None,
                };
                truncate::truncate(kind, unit, value, map, now)
            }
            (Self::FromEpoch, [Value::Integer(seconds), Value::Integer(nanoseconds)]) => {
                create::from_epoch(*seconds, *nanoseconds)
            }
            (Self::FromEpochMillis, [Value::Integer(milliseconds)]) => {
                create::from_epoch(milliseconds.div_euclid(1000), milliseconds.rem_euclid(1000) * 1_000_000)
            }
            (Self::TzdataVersion, []) => Ok(Value::String(zones::version().into())),
            (Self::Duration, [argument]) => duration::create(argument),
            (Self::Between(unit), [start, end]) => between::between(unit, start, end),
            _ => return None,
        })
    }

    /// What [`call`](Self::call) takes, for a message.
    pub(crate) fn takes(self) -> &'static str {
        match self {
            Self::Create(_) => "nothing, or one argument",
            Self::Current(_) => "nothing, or a time zone as a string",
            Self::Truncate(_) => "a unit as a string, a value that has a day or a time, and a map",
            Self::FromEpoch => "seconds and nanoseconds as integers",
            Self::FromEpochMillis => "milliseconds as an integer",
            Self::TzdataVersion => "no arguments",
            Self::Duration => "a string or a map",
            Self::Between(_) => "two values that have a day or a time",
        }
    }
}
