//! `format()`: dates and times in the patterns of Java's `DateTimeFormatter`, with English names.

use super::{Problem, property, to_cypher_string};
use crate::Value;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// Without a pattern, the text of `toString()`.
pub(crate) fn format(value: &Value, pattern: Option<&str>) -> Result<String, Problem> {
    let plain = to_cypher_string(value)
        .ok_or_else(|| Problem::Type("format() takes a date, a time or a duration".to_owned()))?;
    let Some(pattern) = pattern else { return Ok(plain) };
    let (mut text, mut rest, mut is_quoted) = (String::new(), pattern.chars().peekable(), false);
    while let Some(letter) = rest.next() {
        if letter == '\'' && rest.next_if_eq(&letter).is_none() {
            is_quoted = !is_quoted;
        } else if is_quoted || !letter.is_ascii_alphabetic() {
            text.push(letter);
        } else {
            let width = 1 + std::iter::from_fn(|| rest.next_if_eq(&letter)).take(18).count();
            let unknown = || {
                Problem::Argument(format!(
                    "format() has no field {letter} for {plain}: put text between single quotes"
                ))
            };
            text += &field(value, letter, width).ok_or_else(unknown)?;
        }
    }
    Ok(text)
}

fn field(value: &Value, letter: char, width: usize) -> Option<String> {
    if matches!(value, Value::Duration(_)) {
        return None;
    }
    let number =
        |name: &str| if let Value::Integer(number) = property(value, name)? { Some(number) } else { None };
    let name = |names: &[&str], number: i64| {
        let name = names.get(usize::try_from(number - 1).ok()?)?;
        Some(name[..[3, name.len(), 1][width.clamp(3, 5) - 3]].to_owned())
    };
    let digits = match letter {
        'y' | 'u' if width == 2 => number("year")?.rem_euclid(100),
        'y' | 'u' => number("year")?,
        'Y' => number("weekYear")?,
        'Q' | 'q' => number("quarter")?,
        'M' | 'L' if width >= 3 => return name(&MONTHS, number("month")?),
        'M' | 'L' => number("month")?,
        'w' => number("week")?,
        'D' => number("ordinalDay")?,
        'd' => number("day")?,
        'E' => return name(&WEEKDAYS, number("dayOfWeek")?),
        'a' => return Some(if number("hour")? < 12 { "AM" } else { "PM" }.to_owned()),
        'H' => number("hour")?,
        'k' => (number("hour")? + 23) % 24 + 1,
        'K' => number("hour")? % 12,
        'h' => (number("hour")? + 11) % 12 + 1,
        'm' => number("minute")?,
        's' => number("second")?,
        'S' => return format!("{:09}", number("nanosecond")?).get(..width).map(str::to_owned),
        'n' => number("nanosecond")?,
        'V' => {
            return if let Value::String(zone) = property(value, "timezone")? {
                Some(zone.to_string())
            } else {
                None
            };
        }
        'X' | 'x' | 'Z' => return Some(offset(number("offsetMinutes")?, letter, width)),
        _ => return None,
    };
    Some(format!("{digits:0width$}"))
}

fn offset(minutes: i64, letter: char, width: usize) -> String {
    let (sign, hours, rest) = (if minutes < 0 { '-' } else { '+' }, minutes.abs() / 60, minutes.abs() % 60);
    match (letter, width) {
        ('X', _) | ('Z', 5) if minutes == 0 => "Z".to_owned(),
        ('X' | 'x', 1) if rest == 0 => format!("{sign}{hours:02}"),
        ('X' | 'x', 3) | (_, 5) => format!("{sign}{hours:02}:{rest:02}"),
        _ => format!("{sign}{hours:02}{rest:02}"),
    }
}
