//! Values as text.

use std::fmt::Write as _;

use crate::model::{
    error::Error,
    excerpt::{EXCERPT_BYTES_MAX, excerpt},
    temporal,
    value::{Point, Value, to_float},
};

/// The name of a value's type, for messages.
pub(crate) fn kind_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Boolean(_) => "a boolean",
        Value::Integer(_) => "an integer",
        Value::Float(_) => "a float",
        Value::String(_) => "a string",
        Value::Bytes(_) => "bytes",
        Value::List(_) => "a list",
        Value::Map(_) => "a map",
        Value::Date(_) => "a date",
        Value::LocalTime(_) => "a local time",
        Value::Time(_) => "a time",
        Value::LocalDateTime(_) => "a local date and time",
        Value::DateTime(_) => "a date and time",
        Value::Duration(_) => "a duration",
        Value::Point(_) => "a point",
        Value::Node(_) => "a node",
        Value::Relationship(_) => "a relationship",
        Value::Path(_) => "a path",
    }
}

/// What `toString()` gives. `None`: it takes no such value.
pub(crate) fn to_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.to_string()),
        Value::Boolean(truth) => Some(truth.to_string()),
        Value::Integer(number) => Some(number.to_string()),
        Value::Float(number) => Some(float(*number)),
        Value::Point(point) => Some(point_text(point)),
        other => temporal::to_cypher_string(other),
    }
}

/// As Java writes floats, so that results look the same as Neo4j's.
fn float(number: f64) -> String {
    if number.is_nan() {
        return "NaN".into();
    }
    if number.is_infinite() {
        return if number > 0.0 { "Infinity".into() } else { "-Infinity".into() };
    }
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:e}").replace('e', "E");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

fn point_text(point: &Point) -> String {
    let is_geographic = matches!(point.srid, 4326 | 4979);
    let names = if is_geographic { ["longitude", "latitude", "height"] } else { ["x", "y", "z"] };
    let mut text = "point({".to_owned();
    for (name, value) in names.iter().zip([Some(point.x), Some(point.y), point.z]) {
        if let Some(value) = value {
            let _ = write!(text, "{name}: {}, ", float(value));
        }
    }
    let _ = write!(text, "srid: {}}})", point.srid);
    text
}

/// `point.x` and its like.
pub(crate) fn coordinate(point: &Point, name: &str) -> Result<Value, Error> {
    let is_geographic = matches!(point.srid, 4326 | 4979);
    Ok(match name {
        "x" => Value::Float(point.x),
        "y" => Value::Float(point.y),
        "z" => point.z.map_or(Value::Null, Value::Float),
        "longitude" if is_geographic => Value::Float(point.x),
        "latitude" if is_geographic => Value::Float(point.y),
        "height" if is_geographic => point.z.map_or(Value::Null, Value::Float),
        "srid" => Value::Integer(point.srid.into()),
        "crs" => Value::String(
            match point.srid {
                4326 => "wgs-84",
                4979 => "wgs-84-3d",
                7203 => "cartesian",
                _ => "cartesian-3d",
            }
            .into(),
        ),
        _ => {
            let message = format!("Points have x, y, z, srid and crs, and no {}", excerpt(name));
            return Err(Error::run(Error::TYPE, "InvalidArgumentValue", message));
        }
    })
}

/// A value as a literal, for plans and messages. A long one is cut off.
pub fn show(value: &Value) -> String {
    let mut text = String::new();
    write_literal(&mut text, value);
    excerpt(&text).into_owned()
}

fn write_literal(text: &mut String, value: &Value) {
    match value {
        Value::String(string) => text.push_str(&format!("{:?}", excerpt(string))),
        Value::Null => text.push_str("null"),
        Value::List(items) => write_entries(text, ['[', ']'], items.iter().map(|item| (None, item))),
        Value::Map(map) => {
            write_entries(text, ['{', '}'], map.iter().map(|(key, item)| (Some(&**key), item)));
        }
        other => text.push_str(to_text(other).as_deref().unwrap_or(kind_name(other))),
    }
}

fn write_entries<'a>(
    text: &mut String,
    [open, close]: [char; 2],
    entries: impl Iterator<Item = (Option<&'a str>, &'a Value)>,
) {
    text.push(open);
    for (index, (key, value)) in entries.enumerate() {
        if text.len() > EXCERPT_BYTES_MAX {
            return;
        }
        text.push_str(if index == 0 { "" } else { ", " });
        if let Some(key) = key {
            let _ = write!(text, "{}: ", excerpt(key));
        }
        write_literal(text, value);
    }
    text.push(close);
}

/// Parses a string for `toFloat()`.
pub(crate) fn parse_float(text: &str) -> Option<f64> {
    let text = text.trim();
    let is_number = matches!(text, "NaN" | "Infinity" | "+Infinity" | "-Infinity")
        || text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte));
    if is_number { text.parse().ok() } else { None }
}

/// Parses a string for `toInteger()`: as an exact decimal, whose fraction is dropped. `None` if invalid or out of range.
pub(crate) fn parse_integer(text: &str) -> Option<i64> {
    let text = text.trim();
    if let Ok(number) = text.parse() {
        return Some(number);
    }
    // The float only validates the syntax and rules out extreme exponents.
    if parse_float(text).filter(|number| number.is_finite())? == 0.0 {
        return Some(0);
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let whole_digits = mantissa.trim_start_matches(['+', '-']).bytes().take_while(u8::is_ascii_digit).count();
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).chain(std::iter::repeat(b'0'));
    digits
        .take(whole_digits.saturating_add_signed(exponent.parse().ok()?))
        .try_fold(0_i64, |number, digit| number.checked_mul(10)?.checked_add(sign * i64::from(digit - b'0')))
}

/// Truncates a float to an integer. `None`: it is out of range.
pub(crate) fn truncate(number: f64) -> Option<i64> {
    let is_within = number >= to_float(i64::MIN) && number < -to_float(i64::MIN);
    #[expect(clippy::cast_possible_truncation, reason = "its bounds are checked")]
    is_within.then_some(number as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_are_shown_in_part() {
        let list = |items: Vec<Value>| Value::List(items.into());
        let map = |name: &str, value| Value::Map(crate::Map::from([(name.into(), value)]).into());
        assert_eq!(
            show(&list(vec![Value::Null, map("a", Value::String("b".into()))])),
            r#"[null, {a: "b"}]"#
        );
        let long = "é".repeat(5000);
        let doubled = (0..60).fold(Value::Null, |value, _| list(vec![value.clone(), value]));
        for value in [map(&long, Value::Null), Value::String(long.into()), doubled] {
            let shown = show(&value);
            assert!(shown.len() <= EXCERPT_BYTES_MAX + 3 && shown.ends_with("..."), "{shown}");
        }
    }

    #[test]
    fn floats_look_like_javas() {
        for (number, text) in [
            (1.0, "1.0"),
            (-0.0, "-0.0"),
            (0.001, "0.001"),
            (0.0001, "1.0E-4"),
            (1e7, "1.0E7"),
            (9_999_999.5, "9999999.5"),
            (1.25e300, "1.25E300"),
            (f64::NEG_INFINITY, "-Infinity"),
        ] {
            assert_eq!(float(number), text);
        }
    }

    #[test]
    fn strings_parse_to_numbers() {
        for (text, integer, float) in [
            ("42", Some(42), Some(42.0)),
            (" -1.9 ", Some(-1), Some(-1.9)),
            ("1e3", Some(1000), Some(1000.0)),
            ("9223372036854775807", Some(i64::MAX), Some(9_223_372_036_854_775_807.0)),
            ("1e300", None, Some(1e300)),
            ("inf", None, None),
            ("x", None, None),
            ("", None, None),
        ] {
            assert_eq!((parse_integer(text), parse_float(text)), (integer, float), "{text:?}");
        }
    }
}
