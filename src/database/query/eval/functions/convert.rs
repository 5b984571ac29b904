//! Type conversion functions.

use std::sync::Arc;

use crate::{
    eval::functions::{Function, Kind, mismatch},
    model::value::to_float,
    model::{compare::equal, error::Error, text, value::Value, value_type},
};

pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("toBoolean(x)", "the converted value; null if a string does not parse", |a, _| {
        to_boolean(&a[0])
    })
    .gives(Kind::BOOLEAN),
    Function::new(
        "toInteger(x)",
        "drops the fraction, reads a string as an exact decimal, and is null outside 64 bits",
        |a, _| to_integer(&a[0]),
    )
    .gives(Kind::INTEGER),
    Function::new("toFloat(x)", "the converted value; null if a string does not parse", |a, _| {
        to_float_value(&a[0])
    })
    .gives(Kind::FLOAT),
    Function::new("toString(x)", "the converted value; null if a string does not parse", |a, _| {
        to_string(&a[0])
    })
    .gives(Kind::STRING),
    Function::new("toBooleanOrNull(x)", "the converted value; null also for an unsuitable type", |a, _| {
        Ok(or_null(to_boolean, &a[0]))
    })
    .gives(Kind::BOOLEAN),
    Function::new("toIntegerOrNull(x)", "the converted value; null also for an unsuitable type", |a, _| {
        Ok(or_null(to_integer, &a[0]))
    })
    .gives(Kind::INTEGER),
    Function::new("toFloatOrNull(x)", "the converted value; null also for an unsuitable type", |a, _| {
        Ok(or_null(to_float_value, &a[0]))
    })
    .gives(Kind::FLOAT),
    Function::new("toStringOrNull(x)", "the converted value; null also for an unsuitable type", |a, _| {
        Ok(or_null(to_string, &a[0]))
    })
    .gives(Kind::STRING),
    Function::new("toBooleanList(list)", "each item converted, or null", |a, _| {
        each("toBooleanList", to_boolean, &a[0])
    })
    .gives(Kind::LIST),
    Function::new("toIntegerList(list)", "each item converted, or null", |a, _| {
        each("toIntegerList", to_integer, &a[0])
    })
    .gives(Kind::LIST),
    Function::new("toFloatList(list)", "each item converted, or null", |a, _| {
        each("toFloatList", to_float_value, &a[0])
    })
    .gives(Kind::LIST),
    Function::new("toStringList(list)", "each item converted, or null", |a, _| {
        each("toStringList", to_string, &a[0])
    })
    .gives(Kind::LIST),
    Function::new("coalesce(x, …)", "the first argument that is not null", |a, _| {
        Ok(a.iter().find(|value| **value != Value::Null).cloned().unwrap_or(Value::Null))
    })
    .with_null(),
    Function::new("nullIf(a, b)", "null if `a = b`, otherwise `a`", |a, _| {
        Ok(if equal(&a[0], &a[1]) == Some(true) { Value::Null } else { a[0].clone() })
    })
    .with_null(),
    Function::new(
        "valueType(x)",
        "the most precise type, such as `LIST<INTEGER NOT NULL> NOT NULL`; `ANY` for a union of over 100",
        |a, _| Ok(Value::String(value_type::name(&a[0]).into())),
    )
    .with_null()
    .gives(Kind::STRING),
];

fn to_boolean(value: &Value) -> Result<Value, Error> {
    Ok(match value {
        Value::Boolean(_) | Value::Null => value.clone(),
        Value::Integer(number) => Value::Boolean(*number != 0),
        Value::String(text) if text.trim().eq_ignore_ascii_case("true") => Value::Boolean(true),
        Value::String(text) if text.trim().eq_ignore_ascii_case("false") => Value::Boolean(false),
        Value::String(_) => Value::Null,
        other => return Err(mismatch("toBoolean", "a boolean, a string or an integer", other)),
    })
}

fn to_integer(value: &Value) -> Result<Value, Error> {
    Ok(match value {
        Value::Integer(_) | Value::Null => value.clone(),
        Value::Boolean(truth) => Value::Integer(i64::from(*truth)),
        Value::Float(number) => text::truncate(*number).map_or(Value::Null, Value::Integer),
        Value::String(text) => text::parse_integer(text).map_or(Value::Null, Value::Integer),
        other => return Err(mismatch("toInteger", "a number, a boolean or a string", other)),
    })
}

fn to_float_value(value: &Value) -> Result<Value, Error> {
    Ok(match value {
        Value::Float(_) | Value::Null => value.clone(),
        Value::Integer(number) => Value::Float(to_float(*number)),
        Value::String(text) => text::parse_float(text).map_or(Value::Null, Value::Float),
        other => return Err(mismatch("toFloat", "a number or a string", other)),
    })
}

fn to_string(value: &Value) -> Result<Value, Error> {
    if matches!(value, Value::String(_) | Value::Null) {
        return Ok(value.clone());
    }
    let text = text::to_text(value).map(|text| Value::String(text.into()));
    text.ok_or_else(|| mismatch("toString", "a number, a boolean, a string, a time or a point", value))
}

fn or_null(convert: fn(&Value) -> Result<Value, Error>, value: &Value) -> Value {
    convert(value).unwrap_or(Value::Null)
}

fn each(name: &str, convert: fn(&Value) -> Result<Value, Error>, list: &Value) -> Result<Value, Error> {
    let Value::List(items) = list else { return Err(mismatch(name, "a list", list)) };
    Ok(Value::List(Arc::new(items.iter().map(|item| or_null(convert, item)).collect())))
}
