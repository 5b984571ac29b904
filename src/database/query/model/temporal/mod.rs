//! The temporal types of Cypher: their functions, properties and arithmetic.
//!
//! The module is pure: the caller provides the current time, and the time zone database is compiled in.
//!
//! Every temporal instant has some of three parts: a date, a time of day, and a time zone. Functions split values into those parts, change
//! them, and assemble the type that is wanted.

mod arithmetic;
mod between;
mod calendar;
mod clock;
mod components;
mod create;
mod decimal;
mod duration;
mod fields;
mod function;
mod order;
mod parts;
mod pattern;
mod property;
mod read;
mod stored;
mod text;
mod time_zone;
mod truncate;
mod zones;

#[cfg(test)]
mod tests;

use self::function::Function;
pub use self::{
    arithmetic::{add, divide, multiply, subtract},
    order::{compare, sort_key_of_duration},
    property::property,
    stored::{follows_zone_rules, from_external_text, from_text},
    text::to_text,
};
pub(crate) use self::{pattern::format, text::to_cypher_string};
use crate::{DateTime, Value};

/// The error of a temporal function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// An argument has a wrong type.
    Type(String),
    /// An argument has an invalid value.
    Argument(String),
}

/// Calls a temporal function by its lower-case name. None if there is no such function.
pub fn call(name: &str, arguments: &[Value], now: &DateTime) -> Option<Result<Value, Problem>> {
    let function = Function::named(name)?;
    if arguments.contains(&Value::Null) {
        return Some(Ok(Value::Null));
    }
    let result = function.call(arguments, now);
    Some(result.unwrap_or_else(|| Err(Problem::Type(format!("{name}() takes {}", function.takes())))))
}
