//! Conversions for the arguments and rows of procedures.

use std::sync::Arc;

use kotoba_base::InsertAll as _;

use crate::{Error, Value};

pub(crate) fn failed(message: impl Into<String>) -> Error {
    Error::run(Error::PROCEDURE_FAILED, "", message)
}

pub(crate) fn text(text: &str) -> Value {
    Value::String(text.into())
}

pub(crate) fn texts<T: AsRef<str>>(items: impl IntoIterator<Item = T>) -> Value {
    list(items.into_iter().map(|item| text(item.as_ref())))
}

pub(crate) fn count(count: usize) -> Value {
    Value::Integer(i64::try_from(count).unwrap_or(i64::MAX))
}

pub(crate) fn list(items: impl IntoIterator<Item = Value>) -> Value {
    Value::List(Arc::new(items.into_iter().collect()))
}

pub(crate) fn map<K: Into<Arc<str>>>(entries: impl IntoIterator<Item = (K, Value)>) -> Value {
    Value::Map(Arc::new(entries.into_iter().map(|(key, value)| (key.into(), value)).insert_all()))
}

/// The items of a list, none for null, and otherwise the value itself.
pub(crate) fn items_of(value: &Value) -> &[Value] {
    match value {
        Value::List(items) => items,
        Value::Null => &[],
        single => std::slice::from_ref(single),
    }
}

pub(crate) fn as_float(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Float(number) => Some(*number),
        _ => None,
    }
}

/// The integer that a value equals. JavaScript's driver sends numbers as floats.
pub(crate) fn as_integer(value: &Value) -> Option<i64> {
    match value {
        Value::Integer(number) => Some(*number),
        Value::Float(number) => Some(*number as i64)
            .filter(|whole| crate::model::compare::equal(&Value::Integer(*whole), value) == Some(true)),
        _ => None,
    }
}
