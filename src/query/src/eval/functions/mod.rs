//! Functions, in tables by topic.

mod apoc;
mod collections;
mod convert;
mod graph;
mod list;
mod math;
mod point;
pub(crate) mod reference;
mod string;

use std::fmt;

pub(crate) use self::apoc::validate;
use super::{
    super::{error::Error, meter::shallow_bytes, value::Value},
    Environment, text,
};

/// What an argument or a result can be, as far as that is known before a statement runs: a set of types.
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

/// A function that needs nothing but its arguments and the context.
pub struct Function {
    pub name: &'static str,
    /// The fewest and the most arguments.
    pub(crate) arguments: (usize, usize),
    /// What the first argument can be: others are refused before the statement runs.
    pub(crate) accepts: Kind,
    pub(crate) result: Kind,
    /// Whether two calls may differ.
    pub(crate) is_volatile: bool,
    /// Whether it wants to see null. Others are null if an argument is.
    takes_null: bool,
    /// Whether its body accounts for its own work and memory. Others are taken to read and copy their arguments.
    is_metered: bool,
    body: Body,
}

impl Function {
    const fn new(name: &'static str, arguments: (usize, usize), body: Body) -> Self {
        Self {
            name,
            arguments,
            accepts: Kind::ANY,
            result: Kind::ANY,
            is_volatile: false,
            takes_null: false,
            is_metered: false,
            body,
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

    pub(crate) fn call(&self, arguments: Vec<Value>, env: &Environment<'_>) -> Result<Value, Error> {
        if !self.takes_null && arguments.contains(&Value::Null) {
            return Ok(Value::Null);
        }
        if self.is_metered {
            return (self.body)(&arguments, env);
        }
        env.meter.tick(arguments.iter().map(|argument| 4 + env.meter.cost(argument)).sum())?;
        let copied =
            arguments.first().filter(|_| self.result.meets(Kind::STRING.or(Kind::LIST).or(Kind::MAP)));
        let reservation = env.meter.reserve(2 * copied.map_or(0, shallow_bytes), self.name)?;
        let result = (self.body)(&arguments, env)?;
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

/// The function with this name, in any case.
pub(crate) fn function(name: &str) -> Option<&'static Function> {
    functions().find(|function| function.name.eq_ignore_ascii_case(name))
}

/// All of them.
pub fn functions() -> impl Iterator<Item = &'static Function> {
    const TABLES: [&[Function]; 11] = [
        convert::FUNCTIONS,
        graph::FUNCTIONS,
        list::FUNCTIONS,
        math::FUNCTIONS,
        point::FUNCTIONS,
        string::FUNCTIONS,
        collections::FUNCTIONS,
        apoc::FUNCTIONS,
        apoc::collections::FUNCTIONS,
        apoc::json::FUNCTIONS,
        apoc::strings::FUNCTIONS,
    ];
    TABLES.into_iter().flatten()
}

/// Refuses an argument.
fn mismatch(function: &str, wanted: &str, found: &Value) -> Error {
    Error::type_mismatch(format!("{function}() takes {wanted}, not {}", text::kind_name(found)))
}
