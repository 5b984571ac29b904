//! What temporal values are made of: a day, a time of day, and a place.

use super::{
    Problem, clock,
    time_zone::{self, TimeZone},
};
use crate::{Date, DateTime, LocalTime, Time, Value};

/// The types of values that say when something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Date,
    LocalTime,
    Time,
    LocalDateTime,
    DateTime,
}

impl Kind {
    /// By the name of its function, in lower case.
    pub(super) fn named(name: &str) -> Option<Self> {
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
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Date => "date",
            Self::LocalTime => "localtime",
            Self::Time => "time",
            Self::LocalDateTime => "localdatetime",
            Self::DateTime => "datetime",
        }
    }

    pub(super) fn has_date(self) -> bool {
        matches!(self, Self::Date | Self::LocalDateTime | Self::DateTime)
    }

    pub(super) fn has_time(self) -> bool {
        self != Self::Date
    }

    pub(super) fn has_place(self) -> bool {
        matches!(self, Self::Time | Self::DateTime)
    }
}

/// A value that says when something is, taken apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Parts {
    pub(super) date: Option<Date>,
    /// Nanoseconds since midnight.
    pub(super) time: Option<i64>,
    pub(super) place: Option<TimeZone>,
}

impl From<&DateTime> for Parts {
    fn from(instant: &DateTime) -> Self {
        let (date, time) = clock::split(time_zone::local(instant));
        Self { date: Some(date), time: Some(time), place: Some(TimeZone::from(instant)) }
    }
}

impl Parts {
    /// None where the value is of no such type.
    pub(super) fn of(value: &Value) -> Option<Self> {
        let (date, time, place) = match value {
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
        Some(Self { date, time, place })
    }

    /// The value of this type. A day without a time of day starts at midnight, and a place that is missing is that of
    /// `now`.
    pub(super) fn value(&self, kind: Kind, now: &DateTime) -> Result<Value, Problem> {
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
                let place = self.place.clone().unwrap_or_else(|| TimeZone::from(now));
                Value::DateTime(place.instant(local()?)?)
            }
        })
    }

    /// The same instant as another place tells it. Where nothing says which place tells it now, only the place changes.
    pub(super) fn told_at(self, place: TimeZone, now: &DateTime) -> Result<Self, Problem> {
        let Some(source) = &self.place else {
            return Ok(Self { place: Some(place), ..self });
        };
        if let Some(date) = self.date {
            let instant = source.instant(clock::join(date, self.time.unwrap_or(0))?)?;
            return Ok(Self::from(&place.tell(instant.seconds, instant.nanoseconds)?));
        }
        let offset = offset_today(&place, now)?;
        let later = i64::from(offset) - i64::from(offset_today(source, now)?);
        let time = self.time.map(|time| clock::of_day(time + later * clock::NANOSECONDS_OF_SECOND));
        Ok(Self { date: None, time, place: Some(TimeZone::Offset(offset)) })
    }

    /// The offset from UTC of the time of day.
    fn offset(&self, now: &DateTime) -> Result<i32, Problem> {
        match (&self.place, self.date) {
            (None, _) => Ok(time_zone::offset_of(&now.zone)),
            (Some(place @ TimeZone::Zone(_, None)), Some(date)) => {
                Ok(time_zone::offset_of(&place.instant(clock::join(date, self.time.unwrap_or(0))?)?.zone))
            }
            (Some(place), _) => offset_today(place, now),
        }
    }
}

/// The offset from UTC where no day says which one holds.
fn offset_today(place: &TimeZone, now: &DateTime) -> Result<i32, Problem> {
    match place {
        TimeZone::Offset(offset) | TimeZone::Zone(_, Some(offset)) => Ok(*offset),
        TimeZone::Zone(_, None) => Ok(time_zone::offset_of(&place.tell(now.seconds, now.nanoseconds)?.zone)),
    }
}

fn missing(kind: Kind, what: &str) -> Problem {
    Problem::Type(format!("a {} needs {what}, which this value does not have", kind.name()))
}
