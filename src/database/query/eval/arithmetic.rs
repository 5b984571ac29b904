//! Operators on numbers, texts, lists and times.

use std::borrow::Cow;

use crate::{
    eval::{ListBuilder, bounds},
    model::value::to_float,
    model::{error::Error, meter::Meter, temporal, text, value::Value},
    parser::ast::Arithmetic,
};

pub(crate) fn apply(operator: Arithmetic, left: Value, right: Value, meter: &Meter) -> Result<Value, Error> {
    match (&left, &right) {
        (Value::Null, _) | (_, Value::Null) => Ok(Value::Null),
        (Value::Integer(a), Value::Integer(b)) => integers(operator, *a, *b),
        (Value::Integer(a), Value::Float(b)) => Ok(floats(operator, to_float(*a), *b)),
        (Value::Float(a), Value::Integer(b)) => Ok(floats(operator, *a, to_float(*b))),
        (Value::Float(a), Value::Float(b)) => Ok(floats(operator, *a, *b)),
        _ if operator == Arithmetic::Add => add(left, right, meter),
        _ => {
            let result = match operator {
                Arithmetic::Subtract => temporal::subtract(&left, &right),
                Arithmetic::Multiply => temporal::multiply(&left, &right),
                Arithmetic::Divide => temporal::divide(&left, &right),
                _ => None,
            };
            match result {
                Some(result) => Ok(result?),
                None => Err(mismatch(operator, &left, &right)),
            }
        }
    }
}

fn mismatch(operator: Arithmetic, left: &Value, right: &Value) -> Error {
    let symbol = operator.symbol();
    let (left, right) = (text::kind_name(left), text::kind_name(right));
    Error::type_mismatch(format!("{symbol} does not go with {left} and {right}"))
}

fn integers(operator: Arithmetic, a: i64, b: i64) -> Result<Value, Error> {
    let result = match operator {
        Arithmetic::Add => a.checked_add(b),
        Arithmetic::Subtract => a.checked_sub(b),
        Arithmetic::Multiply => a.checked_mul(b),
        Arithmetic::Divide | Arithmetic::Modulo if b == 0 => {
            return Err(Error::run(
                Error::ARITHMETIC,
                "DivisionByZero",
                "Division by zero: check the divisor first",
            ));
        }
        Arithmetic::Divide => a.checked_div(b),
        Arithmetic::Modulo => Some(a.checked_rem(b).unwrap_or(0)),
        Arithmetic::Power => return Ok(Value::Float(to_float(a).powf(to_float(b)))),
    };
    result.map(Value::Integer).ok_or_else(|| overflow(&format!("The result for {a} and {b}")))
}

pub(crate) fn overflow(what: &str) -> Error {
    let message = format!("{what} is too large for an integer: use toFloat()");
    Error::run(Error::ARITHMETIC, "IntegerOverflow", message)
}

fn floats(operator: Arithmetic, a: f64, b: f64) -> Value {
    Value::Float(match operator {
        Arithmetic::Add => a + b,
        Arithmetic::Subtract => a - b,
        Arithmetic::Multiply => a * b,
        Arithmetic::Divide => a / b,
        Arithmetic::Modulo => a % b,
        Arithmetic::Power => a.powf(b),
    })
}

/// Joins texts and lists, and adds to times.
fn add(left: Value, right: Value, meter: &Meter) -> Result<Value, Error> {
    fn as_text(value: &Value) -> Option<Cow<'_, str>> {
        if let Value::String(text) = value {
            Some(Cow::Borrowed(text))
        } else {
            text::to_text(value).map(Cow::Owned)
        }
    }
    match (left, right) {
        (Value::List(left), right) => {
            let more = if let Value::List(items) = &right { items } else { std::slice::from_ref(&right) };
            let mut list = ListBuilder::from_list(left, more.len(), "+", meter)?;
            list.extend(more.iter().cloned())?;
            list.finish()
        }
        (item, Value::List(list)) => {
            ListBuilder::collect(std::iter::once(item).chain(list.iter().cloned()), "+", meter)
        }
        (left, right) => {
            if (matches!(left, Value::String(_)) || matches!(right, Value::String(_)))
                && let (Some(left), Some(right)) = (as_text(&left), as_text(&right))
            {
                return bounds::build_text("+", left.len() + right.len(), meter, || [left, right].concat());
            }
            Ok(temporal::add(&left, &right).ok_or_else(|| mismatch(Arithmetic::Add, &left, &right))??)
        }
    }
}

pub(crate) fn negate(value: Value, meter: &Meter) -> Result<Value, Error> {
    match value {
        Value::Integer(number) => {
            number.checked_neg().map(Value::Integer).ok_or_else(|| overflow(&format!("-({number})")))
        }
        Value::Float(number) => Ok(Value::Float(-number)),
        Value::Duration(_) => apply(Arithmetic::Multiply, value, Value::Integer(-1), meter),
        Value::Null => Ok(Value::Null),
        other => Err(Error::type_mismatch(format!("{} has no negative", text::kind_name(&other)))),
    }
}

pub(crate) fn plus(value: Value) -> Result<Value, Error> {
    match value {
        Value::Integer(_) | Value::Float(_) | Value::Duration(_) | Value::Null => Ok(value),
        other => Err(Error::type_mismatch(format!("{} is no number", text::kind_name(&other)))),
    }
}
