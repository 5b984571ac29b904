//! Evaluates expressions. Evaluation is synchronous: earlier operators have done all graph reads.

mod aggregate;
mod arithmetic;
mod bounds;
pub(crate) mod comparison;
mod environment;
pub(super) mod functions;
mod items;
mod labels;
mod list_builder;
mod lists;
mod membership;
mod overlay;
mod regex;

use std::sync::Arc;

pub(crate) use self::{
    aggregate::{Accumulator, Aggregate, AggregateKind},
    arithmetic::apply as apply_arithmetic,
    comparison::{holds, test as test_text},
    environment::{Environment, Memo},
    functions::{Function, Kind, function},
    items::Items,
    labels::{label_names, matches_labels},
    list_builder::ListBuilder,
    overlay::Overlay,
};
use crate::{
    model::{
        compare::equal,
        error::Error,
        excerpt::excerpt,
        temporal,
        text::{self, kind_name},
        value::{Map, Value},
    },
    parser::ast::Comparison,
    plan::{Expr, ProjectedEntry, Slot},
};

/// The values of a row, by slot.
pub(crate) type Values = Vec<Value>;

/// Sets a slot, and extends the row if necessary.
pub(crate) fn put(row: &mut Values, slot: Slot, value: Value) {
    if slot >= row.len() {
        row.resize_with(slot, || Value::Null);
        row.push(value);
    } else {
        row[slot] = value;
    }
}

/// The value of an expression. The row is only changed where the expression has variables of its own.
pub(crate) fn evaluate(expr: &Expr, row: &mut Values, env: &Environment<'_>) -> Result<Value, Error> {
    env.meter.tick(1)?;
    match expr {
        Expr::Constant(value) => Ok(value.clone()),
        Expr::Slot(slot) => Ok(row.get(*slot).cloned().unwrap_or(Value::Null)),
        Expr::Parameter(name) => env.parameter(name),
        Expr::Property(inner, name) => property(inner, name, row, env),
        Expr::Comparison(first, rest) => comparison(first, rest, row, env),
        Expr::And(items) => connective(items, false, row, env),
        Expr::Or(items) => connective(items, true, row, env),
        Expr::Xor(items) => exclusive_or(items, row, env),
        Expr::Not(inner) => Ok(truth_value(truth(inner, row, env)?.map(|is_true| !is_true))),
        Expr::IsNull(inner) => Ok(Value::Boolean(evaluate(inner, row, env)? == Value::Null)),
        Expr::Arithmetic(first, rest) => {
            let mut result = evaluate(first, row, env)?;
            for (operator, operand) in rest {
                result = arithmetic::apply(*operator, result, evaluate(operand, row, env)?, env.meter)?;
            }
            Ok(result)
        }
        Expr::Negate(inner) => arithmetic::negate(evaluate(inner, row, env)?, env.meter),
        Expr::Plus(inner) => arithmetic::plus(evaluate(inner, row, env)?),
        Expr::Speculative(inner, fallback) => speculate(inner, *fallback, row, env),
        Expr::Recheck(inner) if env.memo.has_failed_speculation.get() => evaluate(inner, row, env),
        Expr::Recheck(_) => Ok(Value::Boolean(true)),
        Expr::List(items) => lists::literal(items, row, env),
        Expr::IsNode(slot) => is_node(row.get(*slot).unwrap_or(&Value::Null), env),
        Expr::Map(entries) => map(entries, row, env),
        Expr::MapProjection(base, entries) => map_projection(base, entries, row, env),
        Expr::Index(list, index) => {
            let list = evaluate(list, row, env)?;
            lists::index(&list, &evaluate(index, row, env)?, env)
        }
        Expr::Slice(list, from, to) => slice(list, from.as_deref(), to.as_deref(), row, env),
        Expr::Labels(inner, labels) => labels::has_labels(&evaluate(inner, row, env)?, labels, env),
        Expr::DynamicLabels { entity, names, is_any } => {
            labels::has_dynamic_labels(entity, names, *is_any, row, env)
        }
        Expr::IsType(inner, types) => types.test(&evaluate(inner, row, env)?, env.meter),
        Expr::Text(test, left, right) => {
            let left = evaluate(left, row, env)?;
            let right = evaluate(right, row, env)?;
            env.meter.tick(env.meter.cost(&left) + env.meter.cost(&right))?;
            test_text(*test, &left, &right, env)
        }
        Expr::In(item, list) => {
            let item = evaluate(item, row, env)?;
            membership::contains(&item, &evaluate(list, row, env)?, env)
        }
        Expr::Case { subject, branches, other } => {
            let chosen = choose(subject.as_deref(), branches, row, env)?.or(other.as_deref());
            chosen.map_or(Ok(Value::Null), |chosen| evaluate(chosen, row, env))
        }
        Expr::Call(function, arguments) if function.name == "coalesce" => {
            let mut values = arguments.iter().map(|argument| evaluate(argument, row, env));
            values.find(|value| !matches!(value, Ok(Value::Null))).unwrap_or(Ok(Value::Null))
        }
        Expr::Call(function, arguments) => function.call(all(arguments, row, env)?, env),
        Expr::Temporal(name, arguments) => {
            let arguments = all(arguments, row, env)?;
            env.meter.tick(arguments.iter().map(|argument| 16 + env.meter.cost(argument)).sum())?;
            let unknown = || Err(Error::type_mismatch(format!("{name}() does not take these arguments")));
            temporal::call(name, &arguments, &env.context.now).map_or_else(unknown, |result| Ok(result?))
        }
        Expr::Comprehension { slot, list, condition, map } => {
            lists::comprehension(*slot, list, condition.as_deref(), map.as_deref(), row, env)
        }
        Expr::Quantifier { kind, slot, list, condition } => {
            lists::quantifier(*kind, *slot, list, condition, row, env)
        }
        Expr::Reduce { accumulator, start, slot, list, step } => {
            lists::reduce((*accumulator, start), (*slot, list), step, row, env)
        }
    }
}

pub(crate) fn all(items: &[Expr], row: &mut Values, env: &Environment<'_>) -> Result<Vec<Value>, Error> {
    items.iter().map(|item| evaluate(item, row, env)).collect()
}

/// The truth of a condition. `None`: it is not known.
pub(crate) fn truth(expr: &Expr, row: &mut Values, env: &Environment<'_>) -> Result<Option<bool>, Error> {
    truth_of(&evaluate(expr, row, env)?)
}

pub(crate) fn truth_of(value: &Value) -> Result<Option<bool>, Error> {
    match value {
        Value::Boolean(is_true) => Ok(Some(*is_true)),
        Value::Null => Ok(None),
        other => Err(Error::type_mismatch(format!("A condition is true or false, not {}", kind_name(other)))),
    }
}

fn speculate(
    inner: &Expr,
    fallback: Option<bool>,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    match if fallback.is_some() { truth(inner, row, env).map(truth_value) } else { evaluate(inner, row, env) }
    {
        Err(error) if error.is_of_value() => {
            env.memo.has_failed_speculation.set(true);
            Ok(truth_value(fallback))
        }
        outcome => outcome,
    }
}

fn truth_value(truth: Option<bool>) -> Value {
    truth.map_or(Value::Null, Value::Boolean)
}

/// AND and OR: one operand may decide, whatever the others are.
fn connective(
    items: &[Expr],
    decisive: bool,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let mut is_known = true;
    for item in items {
        match truth(item, row, env)? {
            Some(truth) if truth == decisive => return Ok(Value::Boolean(decisive)),
            Some(_) => {}
            None => is_known = false,
        }
    }
    Ok(truth_value(is_known.then_some(!decisive)))
}

fn exclusive_or(items: &[Expr], row: &mut Values, env: &Environment<'_>) -> Result<Value, Error> {
    let mut result = Some(false);
    for item in items {
        let truth = truth(item, row, env)?;
        result = result.zip(truth).map(|(left, right)| left != right);
    }
    Ok(truth_value(result))
}

fn comparison(
    first: &Expr,
    rest: &[(Comparison, Expr)],
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let mut left = evaluate(first, row, env)?;
    let mut is_known = true;
    for (operator, operand) in rest {
        let right = evaluate(operand, row, env)?;
        env.meter.tick_comparison(&left, &right)?;
        match holds(*operator, &left, &right) {
            Some(false) => return Ok(Value::Boolean(false)),
            Some(true) => {}
            None => is_known = false,
        }
        left = right;
    }
    Ok(truth_value(is_known.then_some(true)))
}

fn property(inner: &Expr, name: &Arc<str>, row: &mut Values, env: &Environment<'_>) -> Result<Value, Error> {
    if let Expr::Slot(slot) = inner {
        return row.get(*slot).map_or(Ok(Value::Null), |value| property_of(value, name, env));
    }
    property_of(&evaluate(inner, row, env)?, name, env)
}

fn property_of(value: &Value, name: &str, env: &Environment<'_>) -> Result<Value, Error> {
    let properties = match value {
        Value::Null => return Ok(Value::Null),
        Value::Node(_) | Value::Relationship(_) => env.named_properties(value)?,
        Value::Map(map) => map,
        Value::Point(point) => return text::coordinate(point, name),
        other => {
            return temporal::property(other, name).ok_or_else(|| {
                Error::run(
                    Error::TYPE,
                    "InvalidArgumentType",
                    format!("There is no .{} in {}", excerpt(name), kind_name(other)),
                )
            });
        }
    };
    Ok(properties.get(name).cloned().unwrap_or(Value::Null))
}

fn map(entries: &[(Arc<str>, Expr)], row: &mut Values, env: &Environment<'_>) -> Result<Value, Error> {
    let mut map = Map::new();
    for (name, value) in entries {
        map.insert(Arc::clone(name), evaluate(value, row, env)?);
    }
    env.meter.adopt(Value::Map(Arc::new(map)), "A map")
}

fn map_projection(
    base: &Expr,
    entries: &[ProjectedEntry],
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let base = evaluate(base, row, env)?;
    if base == Value::Null {
        return Ok(Value::Null);
    }
    let mut map = Map::new();
    for entry in entries {
        match entry {
            ProjectedEntry::Entry(name, value) => {
                map.insert(Arc::clone(name), evaluate(value, row, env)?);
            }
            ProjectedEntry::All => {
                let all = env.properties(&base)?;
                env.meter.tick(8 * all.len())?;
                map.extend(all.iter().map(|(name, value)| (Arc::clone(name), value.clone())));
            }
        }
    }
    env.meter.adopt(Value::Map(Arc::new(map)), "A map")
}

fn slice(
    list: &Expr,
    from: Option<&Expr>,
    to: Option<&Expr>,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let list = evaluate(list, row, env)?;
    let from = from.map(|from| evaluate(from, row, env)).transpose()?;
    let to = to.map(|to| evaluate(to, row, env)).transpose()?;
    lists::slice(&list, from.as_ref(), to.as_ref(), env)
}

fn is_node(value: &Value, env: &Environment<'_>) -> Result<Value, Error> {
    match value {
        Value::Null => Ok(Value::Boolean(false)),
        Value::Node(_) => Ok(Value::Boolean(!env.overlay.is_deleted(value))),
        other => Err(Error::type_mismatch(format!("A pattern matches nodes, not {}", kind_name(other)))),
    }
}

/// The value of the first branch of a CASE that applies.
fn choose<'e>(
    subject: Option<&Expr>,
    branches: &'e [(Expr, Expr)],
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Option<&'e Expr>, Error> {
    let subject = subject.map(|subject| evaluate(subject, row, env)).transpose()?;
    for (condition, value) in branches {
        let is_chosen = match &subject {
            None => truth(condition, row, env)? == Some(true),
            Some(subject) => {
                let candidate = evaluate(condition, row, env)?;
                env.meter.tick_comparison(subject, &candidate)?;
                equal(subject, &candidate) == Some(true)
            }
        };
        if is_chosen {
            return Ok(Some(value));
        }
    }
    Ok(None)
}
