//! Temporal functions.

use super::{Function, Implementation, Kind, string::text};
use crate::{Value, model::temporal};

const fn of_time(signature: &'static str, description: &'static str) -> Function {
    Function::with(signature, description, Implementation::Temporal)
}

macro_rules! of_types {
    ($($kind:literal),*) => {
        &[
            $(of_time(concat!($kind, "([x])"), "from ISO 8601 text, a map of components or another temporal value; without `x` now"),)*
            $(of_time(concat!($kind, ".transaction([zone])"), NOW), of_time(concat!($kind, ".statement([zone])"), NOW),
              of_time(concat!($kind, ".realtime([zone])"), NOW),)*
            $(of_time(concat!($kind, ".truncate(unit, [x], [map])"), "the start of a unit, from `millennium` to `microsecond`"),)*
        ]
    };
}

const NOW: &str = "the current time, which stands still during a statement";

pub(super) const OF_TYPES: &[Function] = of_types!("date", "time", "localtime", "datetime", "localdatetime");

pub(super) const FUNCTIONS: &[Function] = &[
    of_time("datetime.fromEpoch(seconds, nanoseconds)", "a datetime in UTC"),
    of_time("datetime.fromEpochMillis(ms)", "a datetime in UTC"),
    of_time(
        "duration(x)",
        "from ISO 8601 text, or a map of `years` to `nanoseconds`. `*` and `/` truncate to nanoseconds",
    ),
    of_time("duration.between(a, b)", "the difference in all units"),
    of_time("duration.inMonths(a, b)", "the difference in one unit"),
    of_time("duration.inDays(a, b)", "the difference in one unit"),
    of_time("duration.inSeconds(a, b)", "the difference in one unit"),
    of_time(
        "datetime.tzdataVersion()",
        "the release of the node's IANA time zone database. Not standard Cypher",
    ),
    Function::new(
        "format(x, [pattern])",
        "a date or time in a pattern of Java's, with the letters `yuYQMwDdEaHkKhmsSnVXxZ` and English names",
        |a, _| {
            let pattern = a.get(1).map(|pattern| text("format", pattern)).transpose()?;
            Ok(Value::String(temporal::format(&a[0], pattern)?.into()))
        },
    )
    .of(Kind::OTHER)
    .gives(Kind::STRING),
    Function::new("timestamp()", "the current time in milliseconds since 1970", |_, env| {
        let now = &env.context.now;
        Ok(Value::Integer(
            now.seconds.saturating_mul(1000).saturating_add(i64::from(now.nanoseconds / 1_000_000)),
        ))
    })
    .gives(Kind::INTEGER),
];
