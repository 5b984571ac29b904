//! Parses the text of a cell into a typed value.

use std::fmt;

use kotoba_graph::{Value, json};
use kotoba_rpc::{
    error::ClusterError,
    wire::marks::{TEMPORAL, canonical_time_text},
};

use super::{Content, dates, survey::shell_word};
use crate::{
    files::{at, wrong},
    import::args::{DateOrder, Decimal},
};

/// What databases, R, pandas and spreadsheets write for a missing value.
pub(super) const MISSING_MARKS: [&str; 11] =
    ["\\N", "NA", "N/A", "n/a", "#N/A", "<NA>", "NULL", "null", "NaN", "nan", "None"];

/// How a file writes numbers and dates.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Notation {
    pub(super) decimal: Decimal,
    pub(super) date_order: Option<DateOrder>,
}

/// The type of a column.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::import) enum Type {
    Text,
    Int,
    Float,
    Bool,
    Temporal(&'static str),
    Point,
    /// Any value, and what it stands for.
    Json(Option<String>),
    /// With semicolons between its items.
    List(Box<Type>),
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text => "string",
            Self::Int => "int",
            Self::Float => "float",
            Self::Bool => "boolean",
            Self::Temporal(kind) => kind,
            Self::Point => "point",
            Self::Json(_) => "json",
            Self::List(item) => return write!(f, "{item}[]"),
        })
    }
}

impl Type {
    /// By the names of Neo4j's import and GraphML, in small letters.
    pub(in crate::import) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "string" | "char" => Self::Text,
            "int" | "long" | "short" | "byte" | "integer" => Self::Int,
            "float" | "double" => Self::Float,
            "boolean" | "bool" => Self::Bool,
            "point" => Self::Point,
            "json" => Self::Json(None),
            _ if let Some(item) = name.strip_suffix("[]").filter(|item| !item.ends_with(']')) => {
                Self::List(Box::new(Self::named(item)?))
            }
            _ => Self::Temporal(TEMPORAL.into_iter().find(|kind| *kind == name)?),
        })
    }

    /// Reads a cell as a property.
    pub(super) fn put(
        &self,
        name: &str,
        text: &str,
        notation: Notation,
        content: &mut Content,
    ) -> Result<(), ClusterError> {
        if name == "/" {
            return Err(wrong("no property can be named /"));
        }
        let (value, kind) = self.read(text, notation).map_err(at(format_args!("{name:?}")))?;
        content.marks.types.extend(kind.map(|kind| (name.to_owned(), kind.to_owned())));
        match content.properties.insert(name.to_owned(), value) {
            Some(_) => Err(wrong(format!("{name:?} has two values: give its columns different names"))),
            None => Ok(()),
        }
    }

    fn read(&self, text: &str, notation: Notation) -> Result<(Value, Option<&str>), ClusterError> {
        let no = |what: &str| match MISSING_MARKS.contains(&text) {
            true => wrong(format!(
                "{text:?} is no {what}: if it marks a missing value, say --null {}",
                shell_word(text)
            )),
            false => wrong(format!("{text:?} is no {what}")),
        };
        let digits = || {
            let (text, decimal) = (text.trim(), notation.decimal);
            digits(text, decimal)
                .or_else(|| negative_digits(text, decimal))
                .unwrap_or_else(|| text.to_owned())
        };
        Ok(match self {
            Self::Text => (text.into(), None),
            Self::Int if let Ok(number) = text.parse() => (Value::Int(number), None),
            Self::Int => {
                let digits = digits();
                (
                    Value::Int(
                        digits
                            .strip_suffix(".0")
                            .unwrap_or(&digits)
                            .parse()
                            .map_err(|_| no("integer of 64 bits"))?,
                    ),
                    None,
                )
            }
            Self::Float => match digits().parse::<f64>().map_err(|_| no("number"))? {
                number if number.is_finite() => (Value::Float(number), None),
                number => (Value::String(number.to_string()), Some("float")),
            },
            Self::Bool => {
                let digit = || ["0", "1"].contains(&text).then_some(text == "1");
                (
                    Value::Bool(
                        truth(text.trim())
                            .or_else(digit)
                            .ok_or_else(|| no("boolean: write true or false"))?,
                    ),
                    None,
                )
            }
            Self::Temporal(kind) => {
                let text = match canonical_time_text(kind, &text.trim().replacen(' ', "T", 1)) {
                    None => dates::to_iso(text.trim(), notation.date_order)?
                        .and_then(|iso| canonical_time_text(kind, &iso)),
                    stored => stored,
                };
                (Value::String(text.ok_or_else(|| no(&format!("{kind} of ISO 8601")))?), Some(*kind))
            }
            Self::Point => (
                point(text).ok_or_else(|| no("point like {x: 1, y: 2} or {latitude: 1, longitude: 2}"))?,
                Some("point"),
            ),
            Self::Json(kind) => (json::parse(text)?, kind.as_deref()),
            Self::List(item) => {
                let items =
                    text.split(';').map(|text| item.read(text, notation)).collect::<Result<Vec<_>, _>>()?;
                let kind = items.iter().find_map(|(_, kind)| *kind);
                (Value::Array(items.into_iter().map(|(item, _)| item).collect()), kind)
            }
        })
    }
}

/// Whether a `Type` is Gephi's, which says that an edge has a direction and not what it means.
pub(super) fn is_direction(text: &str) -> bool {
    text == "Mutual" || ["directed", "undirected"].iter().any(|word| word.eq_ignore_ascii_case(text))
}

pub(super) fn truth(text: &str) -> Option<bool> {
    ["false", "true"].iter().position(|word| word.eq_ignore_ascii_case(text)).map(|place| place == 1)
}

/// Normalizes a localized number. Text with a leading zero or plus is a code, not a number.
pub(super) fn digits(text: &str, decimal: Decimal) -> Option<String> {
    // Most cells are plain integers.
    if matches!(text.as_bytes(), [b'1'..=b'9', rest @ ..] if rest.len() < 18 && rest.iter().all(u8::is_ascii_digit))
    {
        return Some(text.to_owned());
    }
    if text.contains(|it| as_ascii(it) != it) {
        return digits(&String::from_iter(text.chars().map(as_ascii)), decimal);
    }
    let (sign, between) = match decimal {
        Decimal::Point => ('.', ','),
        Decimal::Comma => (',', '.'),
    };
    let are_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let size = text.strip_prefix('-').unwrap_or(text);
    let end = size.find([sign, 'e', 'E']).unwrap_or(size.len());
    let (whole, rest) = size.split_at(end);
    // `.5` has lost its zero.
    let whole = if whole.is_empty() && rest.strip_prefix('.').is_some_and(are_digits) { "0" } else { whole };
    let mut groups = whole.split([between, '\u{a0}', '\u{202f}', '\'']);
    let first =
        groups.next().filter(|first| are_digits(first) && (whole == "0" || !first.starts_with('0')))?;
    let is_grouped = groups.all(|group| first.len() <= 3 && group.len() == 3 && are_digits(group));
    // `12e3` is more often a code than a number.
    if !is_grouped
        || rest.contains(between)
        || !(rest.is_empty() || rest.contains([sign, '+', '-']))
        || rest.ends_with(sign)
    {
        return None;
    }
    let mut digits = text[..text.len() - size.len()].to_owned();
    digits.extend(
        whole
            .chars()
            .filter(char::is_ascii_digit)
            .chain(rest.chars().map(|it| if it == sign { '.' } else { it })),
    );
    let fits = if rest.is_empty() {
        digits.parse::<i64>().is_ok()
    } else {
        digits.parse().is_ok_and(f64::is_finite)
    };
    fits.then_some(digits)
}

/// Typeset text has a minus sign of its own, and East Asian text full-width digits.
fn as_ascii(character: char) -> char {
    match character {
        '−' | '－' => '-',
        '．' => '.',
        '０'..='９' => char::from_digit(u32::from(character) - u32::from('０'), 10).unwrap_or(character),
        _ => character,
    }
}

/// Normalizes the accounting forms `(5)` and `5-` of a negative number.
pub(super) fn negative_digits(text: &str, decimal: Decimal) -> Option<String> {
    let size = text.strip_suffix('-').or_else(|| text.strip_prefix('(')?.strip_suffix(')'))?;
    digits(&format!("-{size}"), decimal)
}

/// A point's SRID and coordinates.
pub(super) fn point(text: &str) -> Option<Value> {
    let members =
        text.trim().strip_prefix('{')?.strip_suffix('}')?.to_lowercase().replace(['"', '\'', ' '], "");
    let member = |names: [&str; 2]| {
        let (_, value) = members
            .split(',')
            .filter_map(|member| member.split_once(':'))
            .find(|(name, _)| names.contains(name))?;
        value.parse().ok().map(Value::Float)
    };
    let (x, y, z) = (member(["x", "longitude"])?, member(["y", "latitude"])?, member(["z", "height"]));
    let is_on_earth = ["latitude", "wgs", "srid:4"].iter().any(|sign| members.contains(sign));
    let system = [[7203, 9157], [4326, 4979]][usize::from(is_on_earth)][usize::from(z.is_some())];
    Some(Value::Array([Value::Int(system), x, y].into_iter().chain(z).collect()))
}
