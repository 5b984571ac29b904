//! The parts of temporal instants: a date, a time of day, and a time zone.

use super::{
    Problem, clock,
    time_zone::{self, TimeZone},
};
use crate::{Date, DateTime, LocalTime, Time, Value};

/// The types of temporal instants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Date,
    LocalTime,
    Time,
    LocalDateTime,
    DateTime,
}

impl Kind {
    /// By the name of its function, in lower case.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "date" => Self::Date,
            "localtime" => Self::LocalTime,
            "time" => Self::Time,
            "localdatetime" => Self::LocalDateTime,
            "datetime" => Self::DateTime,
            _ => return None,
        })
    }

    /// As messages call it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Date => "date",
            Self::LocalTime => "localtime",
            Self::Time => "time",
            Self::LocalDateTime => "localdatetime",
            Self::DateTime => "datetime",
        }
    }

    pub(crate) fn has_date(self) -> bool {
        matches!(self, Self::Date | Self::LocalDateTime | Self::DateTime)
    }

    pub(crate) fn has_time(self) -> bool {
        self != Self::Date
    }

    pub(crate) fn has_timezone(self) -> bool {
        matches!(self, Self::Time | Self::DateTime)
    }
}

/// A temporal instant, split into its parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Parts {
    pub(crate) date: Option<Date>,
    /// Nanoseconds since midnight.
    pub(crate) time: Option<i64>,
    pub(crate) timezone: Option<TimeZone>,
}

impl From<&DateTime> for Parts {
    fn from(instant: &DateTime) -> Self {
        let (date, time) = clock::split(time_zone::local(instant));
        Self { date: Some(date), time: Some(time), timezone: Some(TimeZone::from(instant)) }
    }
}

impl Parts {
    /// None where the value is of no such type.
    pub(crate) fn of(value: &Value) -> Option<Self> {
        let (date, time, timezone) = match value {
            Value::Date(date) => (Some(*date), None, None),
            Value::LocalTime(time) => (None, Some(clock::of_day(time.nanoseconds)), None),
            Value::Time(time) => {
                (None, Some(clock::of_day(time.nanoseconds)), Some(TimeZone::Offset(time.offset_seconds)))
            }
            Value::LocalDateTime(local) => {
                let (date, time) = clock::split(*local);
                (Some(date), Some(time), None)
            }
            Value::DateTime(instant) => return Some(Self::from(instant)),
            _ => return None,
        };
        Some(Self { date, time, timezone })
    }

    /// Assembles a value of this type. A missing time is midnight, and a missing time zone is that of `now`.
    pub(crate) fn value(&self, kind: Kind, now: &DateTime) -> Result<Value, Problem> {
        let time = || self.time.ok_or_else(|| missing(kind, "a time of day"));
        let local = || {
            let date = self.date.ok_or_else(|| missing(kind, "a day"))?;
            clock::join(date, self.time.unwrap_or(0))
        };
        Ok(match kind {
            Kind::Date => Value::Date(clock::split(local()?).0),
            Kind::LocalTime => Value::LocalTime(LocalTime { nanoseconds: time()? }),
            Kind::Time => Value::Time(Time { nanoseconds: time()?, offset_seconds: self.offset(now)? }),
            Kind::LocalDateTime => Value::LocalDateTime(local()?),
            Kind::DateTime => {
                let timezone = self.timezone.clone().unwrap_or_else(|| TimeZone::from(now));
                Value::DateTime(timezone.instant(local()?)?)
            }
        })
    }

    /// Converts to another time zone at the same instant. A value without a time zone only gets the new one.
    pub(crate) fn in_timezone(self, timezone: TimeZone, now: &DateTime) -> Result<Self, Problem> {
        let Some(source) = &self.timezone else {
            return Ok(Self { timezone: Some(timezone), ..self });
        };
        if let Some(date) = self.date {
            let instant = source.instant(clock::join(date, self.time.unwrap_or(0))?)?;
            return Ok(Self::from(&timezone.at_instant(instant.seconds, instant.nanoseconds)?));
        }
        let offset = offset_today(&timezone, now)?;
        let later = i64::from(offset) - i64::from(offset_today(source, now)?);
        let time = self.time.map(|time| clock::of_day(time + later * clock::NANOSECONDS_OF_SECOND));
        Ok(Self { date: None, time, timezone: Some(TimeZone::Offset(offset)) })
    }

    /// The offset from UTC of the time of day.
    fn offset(&self, now: &DateTime) -> Result<i32, Problem> {
        match (&self.timezone, self.date) {
            (None, _) => Ok(time_zone::offset_of(&now.zone)),
            (Some(timezone @ TimeZone::Zone(_, None)), Some(date)) => {
                Ok(time_zone::offset_of(&timezone.instant(clock::join(date, self.time.unwrap_or(0))?)?.zone))
            }
            (Some(timezone), _) => offset_today(timezone, now),
        }
    }
}

/// The offset from UTC for a value without a date.
fn offset_today(timezone: &TimeZone, now: &DateTime) -> Result<i32, Problem> {
    match timezone {
        TimeZone::Offset(offset) | TimeZone::Zone(_, Some(offset)) => Ok(*offset),
        TimeZone::Zone(_, None) => {
            Ok(time_zone::offset_of(&timezone.at_instant(now.seconds, now.nanoseconds)?.zone))
        }
    }
}

fn missing(kind: Kind, what: &str) -> Problem {
    Problem::Type(format!("a {} needs {what}, which this value does not have", kind.name()))
}
