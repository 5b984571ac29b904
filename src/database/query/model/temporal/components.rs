//! Component maps, such as `{year: 1984, month: 10, timezone: 'Europe/Stockholm'}`.

use super::{
    Problem,
    fields::{self, Field, Fields},
    parts::{Kind, Parts},
    time_zone::TimeZone,
};
use crate::{DateTime, Map, Value, model::excerpt::excerpt};

/// A parsed component map.
#[derive(Debug, Default)]
pub(crate) struct Components {
    /// The parts that are selected from other values.
    base: Parts,
    /// The fields that override those.
    fields: Fields,
    timezone: Option<TimeZone>,
    /// Whether a component was null.
    has_null: bool,
}

impl Components {
    /// Refuses what a value of this type does not have.
    pub(crate) fn read(kind: Kind, map: &Map) -> Result<Self, Problem> {
        let mut components =
            Self { has_null: map.values().any(|value| *value == Value::Null), ..Self::default() };
        // A null component counts as absent.
        for (name, value) in map.iter().filter(|(_, value)| **value != Value::Null) {
            match (excerpt(name).to_ascii_lowercase().as_str(), value) {
                ("date", _) if kind.has_date() => components.take_date(name, value)?,
                ("time", _) if kind.has_time() => components.take_time(name, value)?,
                ("datetime", _) => components.take(kind, name, value)?,
                ("timezone", Value::String(name)) => components.timezone = Some(TimeZone::parse(name)?),
                ("timezone", _) => {
                    return Err(Problem::Type(
                        "timezone must be a string, such as 'Europe/Stockholm'".into(),
                    ));
                }
                ("epochseconds", Value::Integer(seconds)) if kind == Kind::DateTime => {
                    components.take(
                        kind,
                        name,
                        &Value::DateTime(TimeZone::Offset(0).at_instant(*seconds, 0)?),
                    )?;
                }
                ("epochmillis", Value::Integer(milliseconds)) if kind == Kind::DateTime => {
                    let seconds = milliseconds.div_euclid(1000);
                    components.take(
                        kind,
                        name,
                        &Value::DateTime(TimeZone::Offset(0).at_instant(seconds, 0)?),
                    )?;
                    // As a field, so that microseconds and nanoseconds add to it.
                    components.fields.set(Field::Millisecond, milliseconds.rem_euclid(1000));
                }
                ("epochseconds" | "epochmillis", _) if kind == Kind::DateTime => {
                    return Err(Problem::Type(format!("{name} must be an integer")));
                }
                _ => {
                    let field = names(kind).find(|field| field.name().eq_ignore_ascii_case(name));
                    let field = field.ok_or_else(|| unknown(kind, name))?;
                    let Value::Integer(number) = value else {
                        return Err(Problem::Type(format!("{name} must be an integer")));
                    };
                    components.fields.set(field, *number);
                }
            }
        }
        Ok(components)
    }

    /// The date, the time and the time zone of the map.
    pub(crate) fn parts(self, kind: Kind, now: &DateTime) -> Result<Parts, Problem> {
        if self.fields == Fields::default() && self.base == Parts::default() {
            return match self.timezone {
                // A missing property must not turn into the current time.
                _ if self.has_null => Err(Problem::Argument(format!(
                    "the components of the {} are null: test them with IS NOT NULL first",
                    kind.name()
                ))),
                Some(timezone) => Parts::from(now).in_timezone(timezone, now),
                None => Err(Problem::Argument(format!("an empty map says no {}", kind.name()))),
            };
        }
        let parts = self.changed(kind)?;
        match self.timezone {
            Some(_) if !kind.has_timezone() => Err(unknown(kind, "timezone")),
            Some(timezone) => parts.in_timezone(timezone, now),
            None => Ok(parts),
        }
    }

    /// Overrides a value with the map. A new time zone keeps the local time.
    pub(crate) fn change(mut self, kind: Kind, value: Parts) -> Result<Parts, Problem> {
        if self.base != Parts::default() {
            return Err(Problem::Argument(
                "only numbers and a time zone can change what was truncated".into(),
            ));
        }
        self.fields.keep_fraction(value.time.unwrap_or(0));
        self.base = value;
        let parts = self.changed(kind)?;
        Ok(Parts { timezone: self.timezone.or(parts.timezone), ..parts })
    }

    fn changed(&self, kind: Kind) -> Result<Parts, Problem> {
        let date = if kind.has_date() { Some(self.fields.date(self.base.date)?) } else { None };
        let time = if kind.has_time() { Some(self.fields.time(self.base.time)?) } else { None };
        Ok(Parts { date, time, timezone: self.base.timezone.clone() })
    }

    /// Takes all that a value of this type has.
    fn take(&mut self, kind: Kind, name: &str, value: &Value) -> Result<(), Problem> {
        if kind.has_date() {
            self.take_date(name, value)?;
        }
        if kind.has_time() {
            self.take_time(name, value)?;
        }
        Ok(())
    }

    fn take_date(&mut self, name: &str, value: &Value) -> Result<(), Problem> {
        let date = Parts::of(value).and_then(|parts| parts.date);
        let date = date.ok_or_else(|| Problem::Type(format!("{name} must be a value that has a day")))?;
        match self.base.date.replace(date) {
            Some(_) => Err(Problem::Argument(format!("{name} is not the only value to take the day from"))),
            None => Ok(()),
        }
    }

    /// Takes a time of day together with its time zone.
    fn take_time(&mut self, name: &str, value: &Value) -> Result<(), Problem> {
        let Some(Parts { time: Some(time), timezone, .. }) = Parts::of(value) else {
            return Err(Problem::Type(format!("{name} must be a value that has a time of day")));
        };
        self.base.timezone = timezone;
        match self.base.time.replace(time) {
            Some(_) => {
                Err(Problem::Argument(format!("{name} is not the only value to take the time of day from")))
            }
            None => Ok(()),
        }
    }
}

fn names(kind: Kind) -> impl Iterator<Item = Field> {
    let date = fields::DATE.into_iter().filter(move |_| kind.has_date());
    date.chain(fields::TIME.into_iter().filter(move |_| kind.has_time()))
}

fn unknown(kind: Kind, name: &str) -> Problem {
    let possible = names(kind).map(Field::name).collect::<Vec<_>>().join(", ");
    Problem::Argument(format!(
        "{} says nothing about a {}: possible are {possible}, and another value as datetime",
        excerpt(name),
        kind.name()
    ))
}
