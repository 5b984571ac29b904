//! Lists: access, comprehensions, quantifiers.

use std::ops::ControlFlow;

use crate::{
    eval::{Environment, Items, ListBuilder, Values, arithmetic, choose, evaluate, put, truth, truth_value},
    model::{error::Error, text, value::Value},
    parser::ast::Quantifier,
    plan::{Expr, Slot},
};

pub(crate) fn literal(items: &[Expr], row: &mut Values, env: &Environment<'_>) -> Result<Value, Error> {
    let mut list = ListBuilder::new(items.len(), "A list", env.meter)?;
    for item in items {
        list.push(evaluate(item, row, env)?)?;
    }
    list.finish()
}

/// Resolves an index. Negative ones count from the end.
fn place(index: i64, length: usize) -> i128 {
    i128::from(index) + if index < 0 { length as i128 } else { 0 }
}

pub(crate) fn index(list: &Value, index: &Value, env: &Environment<'_>) -> Result<Value, Error> {
    match (list, index) {
        (Value::Null, _) | (_, Value::Null) => Ok(Value::Null),
        (Value::List(items), Value::Integer(index)) => {
            let item = usize::try_from(place(*index, items.len())).ok().and_then(|place| items.get(place));
            Ok(item.cloned().unwrap_or(Value::Null))
        }
        (Value::Map(_) | Value::Node(_) | Value::Relationship(_), Value::String(name)) => {
            Ok(env.properties(list)?.get(name).cloned().unwrap_or(Value::Null))
        }
        (Value::Map(_) | Value::Node(_) | Value::Relationship(_), other) => {
            let message = format!("Properties have names, not {}", text::kind_name(other));
            Err(Error::run(Error::TYPE, "MapElementAccessByNonString", message))
        }
        (Value::List(_), other) => {
            let message = format!("Items of a list have whole numbers, not {}", text::kind_name(other));
            Err(Error::run(Error::TYPE, "ListElementAccessByNonInteger", message))
        }
        (other, _) => {
            let message = format!("Lists and maps have items, {} has none", text::kind_name(other));
            Err(Error::run(Error::TYPE, "InvalidArgumentType", message))
        }
    }
}

pub(crate) fn slice(
    list: &Value,
    from: Option<&Value>,
    to: Option<&Value>,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let Value::List(items) = list else {
        if *list == Value::Null {
            return Ok(Value::Null);
        }
        return Err(Error::type_mismatch(format!(
            "A range takes part of a list, not of {}",
            text::kind_name(list)
        )));
    };
    let bound = |bound: Option<&Value>, open: usize| match bound {
        None => Ok(Some(open)),
        Some(Value::Null) => Ok(None),
        Some(Value::Integer(index)) => {
            let place = place(*index, items.len()).clamp(0, items.len() as i128);
            Ok(Some(usize::try_from(place).unwrap_or(open)))
        }
        Some(other) => Err(Error::type_mismatch(format!(
            "The bounds of a range are whole numbers, not {}",
            text::kind_name(other)
        ))),
    };
    Ok(match (bound(from, 0)?, bound(to, items.len())?) {
        (Some(from), Some(to)) => ListBuilder::collect(
            items.get(from..to).unwrap_or_default().iter().cloned(),
            "A slice",
            env.meter,
        )?,
        _ => Value::Null,
    })
}

pub(crate) fn comprehension(
    slot: Slot,
    list: &Expr,
    condition: Option<&Expr>,
    map: Option<&Expr>,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let Some(items) = Items::coerced(list, row, env)? else { return Ok(Value::Null) };
    let _loop = env.memo.loops.enter(items.left(), env.meter)?;
    let capacity = if condition.is_none() { items.left() } else { 0 };
    let mut results = ListBuilder::new(capacity, "A list comprehension", env.meter)?;
    for item in items {
        put(row, slot, item);
        if condition.map_or(Ok(Some(true)), |condition| truth(condition, row, env))? == Some(true) {
            results.push(evaluate(map.unwrap_or(&Expr::Slot(slot)), row, env)?)?;
        }
    }
    put(row, slot, Value::Null);
    results.finish()
}

pub(crate) fn quantifier(
    kind: Quantifier,
    slot: Slot,
    list: &Expr,
    condition: &Expr,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let Some(items) = Items::coerced(list, row, env)? else { return Ok(Value::Null) };
    let _loop = env.memo.loops.enter(items.left(), env.meter)?;
    let (mut hits, mut is_known) = (0, true);
    for item in items {
        put(row, slot, item);
        let decided = match (kind, truth(condition, row, env)?) {
            (Quantifier::All, Some(false)) => ControlFlow::Break(false),
            (Quantifier::Any, Some(true)) => ControlFlow::Break(true),
            (Quantifier::None, Some(true)) => ControlFlow::Break(false),
            (Quantifier::Single, Some(true)) if hits == 1 => ControlFlow::Break(false),
            (_, Some(is_hit)) => {
                hits += usize::from(is_hit);
                ControlFlow::Continue(())
            }
            (_, None) => {
                is_known = false;
                ControlFlow::Continue(())
            }
        };
        if let ControlFlow::Break(decided) = decided {
            return Ok(Value::Boolean(decided));
        }
    }
    Ok(truth_value(is_known.then_some(match kind {
        Quantifier::All | Quantifier::None => true,
        Quantifier::Any => false,
        Quantifier::Single => hits == 1,
    })))
}

pub(crate) fn reduce(
    (accumulator, start): (Slot, &Expr),
    (slot, list): (Slot, &Expr),
    step: &Expr,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let mut result = evaluate(start, row, env)?;
    let Some(items) = Items::coerced(list, row, env)? else { return Ok(Value::Null) };
    let _loop = env.memo.loops.enter(items.left(), env.meter)?;
    for item in items {
        let is_list = matches!(result, Value::List(_));
        put(row, accumulator, result);
        put(row, slot, item);
        result =
            if is_list { step_in_place(step, accumulator, row, env)? } else { evaluate(step, row, env)? };
    }
    put(row, accumulator, Value::Null);
    Ok(result)
}

/// Evaluates a step of `reduce()`. Where it ends in `accumulator + ..`, the list leaves the row, and so is extended without a copy.
fn step_in_place(
    step: &Expr,
    accumulator: Slot,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    match step {
        Expr::Case { subject, branches, other } => {
            let chosen = choose(subject.as_deref(), branches, row, env)?.or(other.as_deref());
            chosen.map_or(Ok(Value::Null), |chosen| step_in_place(chosen, accumulator, row, env))
        }
        Expr::Arithmetic(first, rest) if **first == Expr::Slot(accumulator) => {
            let operands =
                rest.iter().map(|(_, operand)| evaluate(operand, row, env)).collect::<Result<Vec<_>, _>>()?;
            let list = std::mem::replace(&mut row[accumulator], Value::Null);
            rest.iter().zip(operands).try_fold(list, |list, ((operator, _), operand)| {
                arithmetic::apply(*operator, list, operand, env.meter)
            })
        }
        _ => evaluate(step, row, env),
    }
}
