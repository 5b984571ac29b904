//! The temporal types of Cypher: their functions, properties and arithmetic.
//!
//! Pure: what time it is comes from the caller, and the time zone database is a part of the program.
//!
//! Every value that says when something is has the same parts: a day, a time of day, and a place that
//! tells them. Functions take values apart, change the parts, and put them together as the type that is wanted.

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

/// Why there is no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// An argument has a type that is not possible here.
    Type(String),
    /// An argument has a possible type, and a value that is not.
    Argument(String),
}

/// What a temporal function gives, by its name in lower case. None where it is no temporal function.
pub fn call(name: &str, arguments: &[Value], now: &DateTime) -> Option<Result<Value, Problem>> {
    let function = Function::named(name)?;
    if arguments.contains(&Value::Null) {
        return Some(Ok(Value::Null));
    }
    let result = function.call(arguments, now);
    Some(result.unwrap_or_else(|| Err(Problem::Type(format!("{name}() takes {}", function.takes())))))
}
