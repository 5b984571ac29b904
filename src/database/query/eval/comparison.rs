//! The comparison operators, and the tests on texts.

use std::cmp::Ordering;

use crate::{
    eval::Environment,
    model::{
        compare::{compare, equal},
        error::Error,
        value::Value,
    },
    parser::ast::{Comparison, TextTest},
};

/// Whether a comparison holds. `None`: it is not known.
pub(crate) fn holds(operator: Comparison, a: &Value, b: &Value) -> Option<bool> {
    match operator {
        Comparison::Equal => equal(a, b),
        Comparison::NotEqual => equal(a, b).map(|is_equal| !is_equal),
        Comparison::Less => compare(a, b).map(|found| found == Some(Ordering::Less)),
        Comparison::LessOrEqual => {
            compare(a, b).map(|found| matches!(found, Some(Ordering::Less | Ordering::Equal)))
        }
        Comparison::Greater => compare(a, b).map(|found| found == Some(Ordering::Greater)),
        Comparison::GreaterOrEqual => {
            compare(a, b).map(|found| matches!(found, Some(Ordering::Greater | Ordering::Equal)))
        }
    }
}

pub(crate) fn test(
    test: TextTest,
    left: &Value,
    right: &Value,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let (Value::String(left), Value::String(right)) = (left, right) else { return Ok(Value::Null) };
    Ok(Value::Boolean(match test {
        TextTest::StartsWith => left.starts_with(&**right),
        TextTest::EndsWith => left.ends_with(&**right),
        TextTest::Contains => left.contains(&**right),
        TextTest::Matches => env.matches(right, left)?,
    }))
}
