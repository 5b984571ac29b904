//! `apoc.date`.

use crate::{
    Error, Value, Zone,
    eval::{
        environment::Environment,
        functions::{Function, Kind, mismatch, string::text},
    },
    model::{excerpt::excerpt, temporal},
    procedures::values::{self, as_integer},
};

pub(in super::super) const FUNCTIONS: &[Function] = &[
    Function::new(
        "apoc.date.convertFormat(text, from, [to])",
        "ISO 8601 text in another format, such as `iso_offset_date_time` or a pattern of `format`",
        convert_format,
    )
    .gives(Kind::STRING),
    Function::new(
        "apoc.date.format(time, [unit], [pattern], [zone])",
        "a time since 1970 in `ms`, `s`, `m`, `h` or `d`, with the letters `yMDdEaHkKhmsXZ` and `SSS`",
        format,
    )
    .gives(Kind::STRING)
    .with_null(),
];

fn optional<'a>(arguments: &'a [Value], index: usize, default: &'a str) -> Result<&'a str, Error> {
    arguments
        .get(index)
        .filter(|value| **value != Value::Null)
        .map_or(Ok(default), |value| text("apoc.date", value))
}

fn format(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    /// Java has the Julian calendar before 1582-10-15.
    const GREGORIAN_MILLIS: i64 = -12_219_292_800_000;
    if arguments[0] == Value::Null {
        return Ok(Value::Null);
    }
    let time =
        as_integer(&arguments[0]).ok_or_else(|| mismatch("apoc.date.format", "an integer", &arguments[0]))?;
    let millis = time.saturating_mul(match &*optional(arguments, 1, "ms")?.to_lowercase() {
        "ms" | "milli" | "millis" | "milliseconds" => 1,
        "s" | "second" | "seconds" => 1000,
        "m" | "minute" | "minutes" => 60_000,
        "h" | "hour" | "hours" => 3_600_000,
        "d" | "day" | "days" => 86_400_000,
        other => {
            return Err(Error::argument(format!(
                "apoc.date.format() takes the units ms, s, m, h and d, not {}",
                excerpt(other)
            )));
        }
    });
    let pattern = Some(optional(arguments, 2, "")?)
        .filter(|pattern| !pattern.is_empty())
        .unwrap_or("yyyy-MM-dd HH:mm:ss");
    // Only these fields mean the same to Java's `SimpleDateFormat` as to `format()`.
    let is_shared = |field: &[u8]| match field[0] {
        b'S' => field.len() == 3,
        b'X' | b'Z' => field.len() <= 3,
        letter => !letter.is_ascii_alphabetic() || b"yMLDdEaHkKhms".contains(&letter) && field.len() <= 4,
    };
    if millis < GREGORIAN_MILLIS
        || !pattern
            .split('\'')
            .step_by(2)
            .flat_map(|part| part.as_bytes().chunk_by(PartialEq::eq))
            .all(is_shared)
    {
        return Err(Error::argument(
            "apoc.date.format() takes times from 1583 on, and the letters yMDdEaHkKhmsXZ and SSS: use format()",
        ));
    }
    let zone = Some(optional(arguments, 3, "")?).filter(|zone| !zone.is_empty()).unwrap_or("Z");
    let parts = values::map([("epochMillis", Value::Integer(millis)), ("timezone", values::text(zone))]);
    let moment = temporal::call("datetime", &[parts], &env.context.now).transpose()?.unwrap_or(Value::Null);
    Ok(Value::String(temporal::format(&moment, Some(pattern))?.into()))
}

/// Reads any ISO 8601 form, and writes one of those that APOC names or a pattern of `format()`.
fn convert_format(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    let (from, to) = (text("apoc.date.convertFormat", &arguments[1])?, optional(arguments, 2, "yyyy-MM-dd")?);
    if text("apoc.date.convertFormat", &arguments[0]).is_ok_and(str::is_empty) {
        return Ok(Value::Null);
    }
    let reader = match from {
        "iso_zoned_date_time" | "iso_offset_date_time" | "iso_date_time" | "iso_instant" => "datetime",
        "iso_local_date_time" => "localdatetime",
        "iso_local_date" | "iso_date" | "date" | "basic_date" | "yyyy-MM-dd" => "date",
        _ => {
            return Err(Error::argument(format!(
                "apoc.date.convertFormat() reads only ISO formats, such as iso_zoned_date_time, not {}",
                excerpt(from)
            )));
        }
    };
    let mut moment =
        temporal::call(reader, &arguments[..1], &env.context.now).transpose()?.unwrap_or(Value::Null);
    let pattern = match to {
        "iso_zoned_date_time" | "iso_date_time" => None,
        "iso_offset_date_time" => {
            if let Value::DateTime(moment) = &mut moment
                && let Zone::Named(_, offset) = moment.zone
            {
                moment.zone = Zone::Offset(offset);
            }
            None
        }
        "iso_local_date" | "iso_date" | "date" => Some("yyyy-MM-dd"),
        "basic_date" => Some("yyyyMMdd"),
        pattern => Some(pattern),
    };
    Ok(Value::String(temporal::format(&moment, pattern)?.into()))
}
