//! What expressions are worth. Nothing here waits: whatever asks the graph was done by operators before.

mod aggregate;
mod arithmetic;
mod bounds;
mod compare;
mod environment;
pub(super) mod functions;
mod lists;
#[cfg(test)]
mod reference_tests;
mod regex;
mod text;
mod value_type;

use std::sync::Arc;

pub use self::compare::equal;
pub(crate) use self::{
    aggregate::{Accumulator, Aggregate, AggregateKind},
    compare::{Key, Same, order},
    environment::{Environment, Gone, Memo},
    functions::{Function, Kind, function},
    lists::nest,
    text::{kind_name, show, truncate},
};
use super::{
    error::Error,
    plan::{Expr, ProjectedEntry, Slot},
    syntax::ast::{Comparison, LabelExpression},
    temporal,
    value::{Map, Value},
};

/// The values of a row, by slot.
pub(crate) type Values = Vec<Value>;

/// Puts a value into a slot, which may be behind the last one.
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
                result = arithmetic::apply(*operator, result, evaluate(operand, row, env)?)?;
            }
            Ok(result)
        }
        Expr::Negate(inner) => arithmetic::negate(evaluate(inner, row, env)?),
        Expr::Plus(inner) => arithmetic::plus(evaluate(inner, row, env)?),
        Expr::List(items) => nest(all(items, row, env)?),
        Expr::Map(entries) => map(entries, row, env),
        Expr::MapProjection(base, entries) => map_projection(base, entries, row, env),
        Expr::Index(list, index) => {
            let list = evaluate(list, row, env)?;
            lists::index(&list, &evaluate(index, row, env)?, env)
        }
        Expr::Slice(list, from, to) => slice(list, from.as_deref(), to.as_deref(), row, env),
        Expr::Labels(inner, labels) => has_labels(&evaluate(inner, row, env)?, labels, env),
        Expr::Text(test, left, right) => {
            let left = evaluate(left, row, env)?;
            text::test(*test, &left, &evaluate(right, row, env)?, env)
        }
        Expr::In(item, list) => {
            let item = evaluate(item, row, env)?;
            lists::contains(&item, &evaluate(list, row, env)?)
        }
        Expr::Case { subject, branches, other } => {
            case(subject.as_deref(), branches, other.as_deref(), row, env)
        }
        Expr::Call(function, arguments) if function.name == "coalesce" => {
            let mut values = arguments.iter().map(|argument| evaluate(argument, row, env));
            values.find(|value| !matches!(value, Ok(Value::Null))).unwrap_or(Ok(Value::Null))
        }
        Expr::Call(function, arguments) => function.call(&all(arguments, row, env)?, env),
        Expr::Temporal(name, arguments) => {
            let arguments = all(arguments, row, env)?;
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
    match evaluate(expr, row, env)? {
        Value::Boolean(is_true) => Ok(Some(is_true)),
        Value::Null => Ok(None),
        other => {
            Err(Error::type_mismatch(format!("A condition is true or false, not {}", kind_name(&other))))
        }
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
        match compare::holds(*operator, &left, &right) {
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

pub(crate) fn property_of(value: &Value, name: &str, env: &Environment<'_>) -> Result<Value, Error> {
    let properties = match value {
        Value::Null => return Ok(Value::Null),
        Value::Node(_) | Value::Relationship(_) => env.properties(value)?,
        Value::Map(map) => map,
        Value::Point(point) => return text::coordinate(point, name),
        other => {
            return temporal::property(other, name).ok_or_else(|| {
                Error::run(
                    Error::TYPE,
                    "InvalidArgumentType",
                    format!("There is no .{name} in {}", kind_name(other)),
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
    lists::nest_map(map)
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
        match (entry, &base) {
            (ProjectedEntry::Entry(name, value), _) => {
                map.insert(Arc::clone(name), evaluate(value, row, env)?);
            }
            (ProjectedEntry::All, Value::Map(all)) => {
                map.extend(all.iter().map(|(k, v)| (Arc::clone(k), v.clone())));
            }
            (ProjectedEntry::All, _) => {
                map.extend(env.properties(&base)?.iter().map(|(k, v)| (Arc::clone(k), v.clone())));
            }
        }
    }
    lists::nest_map(map)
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
    lists::slice(&list, from.as_ref(), to.as_ref())
}

fn has_labels(value: &Value, labels: &LabelExpression, env: &Environment<'_>) -> Result<Value, Error> {
    match value {
        Value::Null => Ok(Value::Null),
        Value::Node(node) => {
            env.check(value)?;
            Ok(Value::Boolean(matches_labels(
                labels,
                &|label| node.labels.contains(label),
                !node.labels.is_empty(),
            )))
        }
        Value::Relationship(relationship) => {
            Ok(Value::Boolean(matches_labels(labels, &|label| *relationship.kind == *label, true)))
        }
        other => Err(Error::type_mismatch(format!("Nodes have labels, {} has none", kind_name(other)))),
    }
}

fn matches_labels(expression: &LabelExpression, has: &dyn Fn(&str) -> bool, has_any: bool) -> bool {
    match expression {
        LabelExpression::Label(label) => has(label),
        LabelExpression::Any => has_any,
        LabelExpression::Not(inner) => !matches_labels(inner, has, has_any),
        LabelExpression::And(items) => items.iter().all(|item| matches_labels(item, has, has_any)),
        LabelExpression::Or(items) => items.iter().any(|item| matches_labels(item, has, has_any)),
    }
}

fn case(
    subject: Option<&Expr>,
    branches: &[(Expr, Expr)],
    other: Option<&Expr>,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let subject = subject.map(|subject| evaluate(subject, row, env)).transpose()?;
    for (condition, value) in branches {
        let is_chosen = match &subject {
            None => truth(condition, row, env)? == Some(true),
            Some(subject) => equal(subject, &evaluate(condition, row, env)?) == Some(true),
        };
        if is_chosen {
            return evaluate(value, row, env);
        }
    }
    other.map_or(Ok(Value::Null), |other| evaluate(other, row, env))
}
