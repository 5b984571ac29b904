//! Iteration over a list expression. A `range()` that is only iterated is never built.

use std::sync::Arc;

use crate::{
    eval::{Environment, Values, all, evaluate},
    model::{error::Error, text::kind_name, value::Value},
    plan::Expr,
};

/// The remaining items of a list.
#[derive(Debug)]
pub(crate) enum Items {
    List { items: Arc<Vec<Value>>, next: usize },
    Range { next: i64, step: i64, left: u64 },
}

impl Items {
    /// The items of an expression, or its value if that is no list.
    pub(crate) fn try_of(
        list: &Expr,
        row: &mut Values,
        env: &Environment<'_>,
    ) -> Result<Result<Self, Value>, Error> {
        if let Expr::Call(function, arguments) = list
            && function.name == "range"
        {
            let arguments = all(arguments, row, env)?;
            return if arguments.contains(&Value::Null) {
                Ok(Err(Value::Null))
            } else {
                Self::range(&arguments).map(Ok)
            };
        }
        Ok(match evaluate(list, row, env)? {
            Value::List(items) => Ok(Self::List { items, next: 0 }),
            other => Err(other),
        })
    }

    /// The items that a comprehension or a seek goes through. A single value counts as a list of one.
    pub(crate) fn coerced(
        list: &Expr,
        row: &mut Values,
        env: &Environment<'_>,
    ) -> Result<Option<Self>, Error> {
        Ok(match Self::try_of(list, row, env)? {
            Ok(items) => Some(items),
            Err(Value::Null) => None,
            Err(single) => Some(Self::List { items: vec![single].into(), next: 0 }),
        })
    }

    /// The items of `range()` with these arguments.
    pub(crate) fn range(arguments: &[Value]) -> Result<Self, Error> {
        let mut numbers = [0, 0, 1];
        for (number, argument) in numbers.iter_mut().zip(arguments) {
            let Value::Integer(found) = argument else {
                let message = format!("range() takes integers, not {}", kind_name(argument));
                return Err(Error::run(Error::ARGUMENT, "InvalidArgumentType", message));
            };
            *number = *found;
        }
        let [start, end, step] = numbers;
        if step == 0 {
            return Err(Error::run(Error::ARGUMENT, "NumberOutOfRange", "The step of range() cannot be 0"));
        }
        let is_empty = if step > 0 { start > end } else { start < end };
        let left = if is_empty { 0 } else { (end.abs_diff(start) / step.unsigned_abs()).saturating_add(1) };
        Ok(Self::Range { next: start, step, left })
    }

    pub(crate) fn left(&self) -> usize {
        match self {
            Self::List { items, next } => items.len() - next,
            Self::Range { left, .. } => usize::try_from(*left).unwrap_or(usize::MAX),
        }
    }
}

impl Iterator for Items {
    type Item = Value;

    fn next(&mut self) -> Option<Value> {
        match self {
            Self::List { items, next } => items.get(*next).cloned().inspect(|_| *next += 1),
            Self::Range { next, step, left } => {
                *left = left.checked_sub(1)?;
                Some(Value::Integer(std::mem::replace(next, next.wrapping_add(*step))))
            }
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left(), None)
    }
}
