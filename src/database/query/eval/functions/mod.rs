//! The registry of functions, in tables by topic. `SHOW FUNCTIONS` and the tables of `docs/reference/functions.md` come from it.

mod aggregates;
pub(crate) mod apoc;
mod collections;
mod convert;
mod gds;
mod graph;
mod list;
mod math;
mod point;
#[cfg(test)]
mod reference;
mod string;
mod time;

use std::fmt;

pub(crate) use self::apoc::validate;
use crate::{
    eval::Environment,
    model::{error::Error, meter::shallow_bytes, text, value::Value},
};

/// The static type of an argument or a result, as a set of types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kind(pub(crate) u16);

impl Kind {
    pub(crate) const ANY: Self = Self(u16::MAX);
    pub(crate) const BOOLEAN: Self = Self(1);
    pub(crate) const INTEGER: Self = Self(1 << 1);
    pub(crate) const FLOAT: Self = Self(1 << 2);
    pub(crate) const NUMBER: Self = Self(Self::INTEGER.0 | Self::FLOAT.0);
    pub(crate) const STRING: Self = Self(1 << 3);
    pub(crate) const LIST: Self = Self(1 << 4);
    pub(crate) const MAP: Self = Self(1 << 5);
    pub(crate) const NODE: Self = Self(1 << 6);
    pub(crate) const RELATIONSHIP: Self = Self(1 << 7);
    pub(crate) const PATH: Self = Self(1 << 8);
    /// Times, durations and points.
    pub(crate) const OTHER: Self = Self(1 << 9);

    pub(crate) fn of_value(value: &Value) -> Self {
        match value {
            Value::Null => Self::ANY,
            Value::Boolean(_) => Self::BOOLEAN,
            Value::Integer(_) => Self::INTEGER,
            Value::Float(_) => Self::FLOAT,
            Value::String(_) => Self::STRING,
            Value::List(_) => Self::LIST,
            Value::Map(_) => Self::MAP,
            Value::Node(_) => Self::NODE,
            Value::Relationship(_) => Self::RELATIONSHIP,
            Value::Path(_) => Self::PATH,
            _ => Self::OTHER,
        }
    }

    pub(crate) const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether a value can be of both kinds.
    pub(crate) const fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

type Body = fn(&[Value], &Environment<'_>) -> Result<Value, Error>;

#[derive(Clone, Copy)]
pub(crate) enum Implementation {
    /// It needs nothing but its arguments and the context.
    Scalar(Body),
    /// A Cypher expression, which sees the arguments under the names of the signature.
    Cypher(&'static str),
    Aggregate(super::AggregateKind),
    Temporal,
    /// The parser or the binder treats it specially.
    Syntax,
}

/// An entry of the registry.
pub struct Function {
    pub name: &'static str,
    pub(crate) signature: &'static str,
    pub(crate) description: &'static str,
    /// The fewest and the most arguments.
    pub(crate) arguments: (usize, usize),
    /// What the first argument can be: others are refused before the statement runs.
    pub(crate) accepts: Kind,
    pub(crate) result: Kind,
    /// Whether two calls may differ.
    pub(crate) is_volatile: bool,
    /// Whether its body receives null arguments. Other functions return null if an argument is null.
    takes_null: bool,
    /// Whether its body accounts for its own work and memory. Others are taken to read and copy their arguments.
    is_metered: bool,
    pub(crate) implementation: Implementation,
}

impl Function {
    pub(crate) const fn new(signature: &'static str, description: &'static str, body: Body) -> Self {
        Self::with(signature, description, Implementation::Scalar(body))
    }

    const fn cypher(signature: &'static str, description: &'static str, expression: &'static str) -> Self {
        Self::with(signature, description, Implementation::Cypher(expression))
    }

    const fn syntax(signature: &'static str, description: &'static str) -> Self {
        Self::with(signature, description, Implementation::Syntax)
    }

    /// A signature is like `name(required, [optional])`, or ends with `, …)` for any number of arguments.
    const fn with(
        signature: &'static str,
        description: &'static str,
        implementation: Implementation,
    ) -> Self {
        let (bytes, mut name, mut index) = (signature.as_bytes(), signature, 1);
        let (mut fewest, mut most) = (0, 0);
        while index < bytes.len() {
            if bytes[index] == b'(' {
                name = signature.split_at(index).0;
            }
            (fewest, most) = match (bytes[index - 1], bytes[index]) {
                (b'(' | b' ', b'[') => (fewest, most + 1),
                (b'(' | b' ', b'a'..=b'z') => (fewest + 1, most + 1),
                (b' ', 0x80..) => (fewest, usize::MAX),
                _ => (fewest, most),
            };
            index += 1;
        }
        Self {
            name,
            signature,
            description,
            arguments: (fewest, most),
            accepts: Kind::ANY,
            result: Kind::ANY,
            is_volatile: false,
            takes_null: false,
            is_metered: false,
            implementation,
        }
    }

    const fn of(self, accepts: Kind) -> Self {
        Self { accepts, ..self }
    }

    const fn gives(self, result: Kind) -> Self {
        Self { result, ..self }
    }

    const fn volatile(self) -> Self {
        Self { is_volatile: true, ..self }
    }

    const fn with_null(self) -> Self {
        Self { takes_null: true, ..self }
    }

    const fn metered(self) -> Self {
        Self { is_metered: true, ..self }
    }

    pub(crate) fn argument_names(&self) -> impl Iterator<Item = &'static str> {
        self.signature[self.name.len()..]
            .split(|letter: char| !letter.is_alphanumeric())
            .filter(|name| !name.is_empty())
    }

    pub(crate) fn check_count(&self, given: usize, at: usize) -> Result<(), Error> {
        let (fewest, most) = self.arguments;
        if (fewest..=most).contains(&given) {
            return Ok(());
        }
        let count = if fewest == most { fewest.to_string() } else { format!("{fewest} to {most}") };
        let message = format!(
            "{}() takes {count} argument{}, not {given}",
            self.name,
            if most == 1 { "" } else { "s" }
        );
        Err(Error::syntax("InvalidNumberOfArguments", at, message))
    }

    pub(crate) fn call(&self, arguments: Vec<Value>, env: &Environment<'_>) -> Result<Value, Error> {
        let Implementation::Scalar(body) = self.implementation else {
            unreachable!("the binder replaces other calls")
        };
        if !self.takes_null && arguments.contains(&Value::Null) {
            return Ok(Value::Null);
        }
        if self.is_metered {
            return body(&arguments, env);
        }
        env.meter.tick(arguments.iter().map(|argument| 4 + env.meter.cost(argument)).sum())?;
        let copied =
            arguments.first().filter(|_| self.result.meets(Kind::STRING.or(Kind::LIST).or(Kind::MAP)));
        let reservation = env.meter.reserve(2 * copied.map_or(0, shallow_bytes), self.name)?;
        let result = body(&arguments, env)?;
        drop((reservation, arguments));
        env.meter.adopt(result, self.name)
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl fmt::Debug for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

pub(crate) const CATEGORIES: &[(&str, &[&[Function]])] = &[
    ("Graph", &[graph::FUNCTIONS]),
    ("LOAD CSV", &[graph::OF_CSV]),
    ("Lists", &[list::FUNCTIONS, collections::FUNCTIONS]),
    ("Strings", &[string::FUNCTIONS]),
    ("Numbers", &[math::FUNCTIONS]),
    ("Types and null", &[convert::FUNCTIONS]),
    ("Points", &[point::FUNCTIONS]),
    ("Dates, times and durations", &[time::OF_TYPES, time::FUNCTIONS]),
    ("Aggregates", &[aggregates::FUNCTIONS]),
    (
        "APOC",
        &[
            apoc::collections::FUNCTIONS,
            apoc::maps::FUNCTIONS,
            apoc::strings::FUNCTIONS,
            apoc::json::FUNCTIONS,
            apoc::dates::FUNCTIONS,
            apoc::FUNCTIONS,
            crate::procedures::refactor::FUNCTIONS,
        ],
    ),
    ("Graph algorithms", &[gds::FUNCTIONS]),
];

fn entries() -> impl Iterator<Item = (&'static str, &'static Function)> {
    CATEGORIES
        .iter()
        .flat_map(|(category, tables)| tables.iter().copied().flatten().map(|function| (*category, function)))
}

/// The function with this name, in any case.
pub(crate) fn function(name: &str) -> Option<&'static Function> {
    entries().map(|entry| entry.1).find(|function| function.name.eq_ignore_ascii_case(name))
}

/// Those that users can call, each with its category.
pub(crate) fn listed() -> impl Iterator<Item = (&'static str, &'static Function)> {
    entries().filter(|entry| !crate::procedures::is_internal(entry.1.name))
}

/// The functions that users can call.
pub fn functions() -> impl Iterator<Item = &'static Function> {
    listed().map(|entry| entry.1)
}

/// Refuses an argument.
fn mismatch(function: &str, wanted: &str, found: &Value) -> Error {
    Error::type_mismatch(format!("{function}() takes {wanted}, not {}", text::kind_name(found)))
}
