//! Lists: access, comprehensions, quantifiers.

use std::{ops::ControlFlow, sync::Arc};

use super::{
    super::{
        error::Error,
        plan::{Expr, Slot},
        syntax::ast::Quantifier,
        value::{Map, Value},
    },
    Environment, Values, compare, evaluate, property_of, put, text, truth, truth_value,
};

/// Lists and maps inside one another. Whoever walks over a value recurses that deep.
const VALUE_DEPTH_MAX: usize = 100;

/// A list that is not too deep.
pub(crate) fn nest(items: Vec<Value>) -> Result<Value, Error> {
    items.iter().try_for_each(check_depth)?;
    Ok(Value::List(Arc::new(items)))
}

pub(super) fn nest_map(map: Map) -> Result<Value, Error> {
    map.values().try_for_each(check_depth)?;
    Ok(Value::Map(Arc::new(map)))
}

/// Whether a value can go into another one.
pub(super) fn check_depth(value: &Value) -> Result<(), Error> {
    if is_within(value, VALUE_DEPTH_MAX - 1) {
        return Ok(());
    }
    let message =
        format!("More than {VALUE_DEPTH_MAX} lists and maps are nested: keep nodes or rows instead");
    Err(Error::run(Error::ARGUMENT, "InvalidArgumentValue", message))
}

fn is_within(value: &Value, depth: usize) -> bool {
    match value {
        Value::List(items) => depth > 0 && items.iter().all(|item| is_within(item, depth - 1)),
        Value::Map(map) => depth > 0 && map.values().all(|item| is_within(item, depth - 1)),
        _ => true,
    }
}

/// The place that an index means: negative ones count from the end.
fn place(index: i64, length: usize) -> i128 {
    i128::from(index) + if index < 0 { length as i128 } else { 0 }
}

pub(super) fn index(list: &Value, index: &Value, env: &Environment<'_>) -> Result<Value, Error> {
    match (list, index) {
        (Value::Null, _) | (_, Value::Null) => Ok(Value::Null),
        (Value::List(items), Value::Integer(index)) => {
            let item = usize::try_from(place(*index, items.len())).ok().and_then(|place| items.get(place));
            Ok(item.cloned().unwrap_or(Value::Null))
        }
        (Value::Map(_) | Value::Node(_) | Value::Relationship(_), Value::String(name)) => {
            property_of(list, name, env)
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

pub(super) fn slice(list: &Value, from: Option<&Value>, to: Option<&Value>) -> Result<Value, Error> {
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
        (Some(from), Some(to)) => Value::List(Arc::new(items.get(from..to).unwrap_or_default().to_vec())),
        _ => Value::Null,
    })
}

pub(super) fn contains(item: &Value, list: &Value) -> Result<Value, Error> {
    let items = match list {
        Value::Null => return Ok(Value::Null),
        Value::List(items) => items,
        other => {
            return Err(Error::type_mismatch(format!(
                "IN looks into a list, not into {}",
                text::kind_name(other)
            )));
        }
    };
    let mut is_known = true;
    for candidate in items.iter() {
        match compare::equal(item, candidate) {
            Some(true) => return Ok(Value::Boolean(true)),
            Some(false) => {}
            None => is_known = false,
        }
    }
    Ok(truth_value(is_known.then_some(false)))
}

/// The items of a list. `None`: there is no list.
fn items(list: &Expr, row: &mut Values, env: &Environment<'_>) -> Result<Option<Arc<Vec<Value>>>, Error> {
    match evaluate(list, row, env)? {
        Value::Null => Ok(None),
        Value::List(items) => Ok(Some(items)),
        other => Err(Error::type_mismatch(format!("Expected a list, got {}", text::kind_name(&other)))),
    }
}

pub(super) fn comprehension(
    slot: Slot,
    list: &Expr,
    condition: Option<&Expr>,
    map: Option<&Expr>,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let Some(items) = items(list, row, env)? else { return Ok(Value::Null) };
    let _loop = env.memo.loops.enter(items.len())?;
    let mut results = Vec::new();
    for item in items.iter() {
        put(row, slot, item.clone());
        if condition.map_or(Ok(Some(true)), |condition| truth(condition, row, env))? == Some(true) {
            results.push(map.map_or(Ok(item.clone()), |map| evaluate(map, row, env))?);
        }
    }
    nest(results)
}

pub(super) fn quantifier(
    kind: Quantifier,
    slot: Slot,
    list: &Expr,
    condition: &Expr,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let Some(items) = items(list, row, env)? else { return Ok(Value::Null) };
    let _loop = env.memo.loops.enter(items.len())?;
    let (mut hits, mut unknown) = (0, 0);
    for item in items.iter() {
        put(row, slot, item.clone());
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
                unknown += 1;
                ControlFlow::Continue(())
            }
        };
        if let ControlFlow::Break(decided) = decided {
            return Ok(Value::Boolean(decided));
        }
    }
    Ok(truth_value((unknown == 0).then_some(match kind {
        Quantifier::All | Quantifier::None => true,
        Quantifier::Any => false,
        Quantifier::Single => hits == 1,
    })))
}

pub(super) fn reduce(
    (accumulator, start): (Slot, &Expr),
    (slot, list): (Slot, &Expr),
    step: &Expr,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let mut result = evaluate(start, row, env)?;
    let Some(items) = items(list, row, env)? else { return Ok(Value::Null) };
    let _loop = env.memo.loops.enter(items.len())?;
    for item in items.iter() {
        put(row, accumulator, result);
        put(row, slot, item.clone());
        result = evaluate(step, row, env)?;
    }
    Ok(result)
}
