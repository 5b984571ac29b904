//! The `coll` and `vector` namespaces.

use std::collections::BTreeSet;

use crate::{
    Error, Similarity, Value,
    eval::{
        ListBuilder,
        environment::Environment,
        functions::{Function, Kind, list::items, string::count},
    },
    model::compare::{Key, equal, order},
};

/// A function from a list to a list.
const fn of_list(signature: &'static str, description: &'static str, body: super::Body) -> Function {
    Function::new(signature, description, body).of(Kind::LIST).gives(Kind::LIST)
}

pub(super) const FUNCTIONS: &[Function] = &[
    of_list("coll.distinct(list)", "the list without repeats", distinct),
    of_list(
        "coll.flatten(list, [depth])",
        "with inner lists spliced in, one level deep by default",
        |a, env| flatten(&a[0], a.get(1).map_or(Ok(1), |depth| count("coll.flatten", depth))?, env),
    )
    .metered(),
    of_list("coll.insert(list, index, x)", "with one more item", |a, env| {
        if a[..2].contains(&Value::Null) {
            return Ok(Value::Null);
        }
        let (before, after) = split("coll.insert", a, 0)?;
        ListBuilder::collect(before.iter().chain(&a[2..]).chain(after).cloned(), "coll.insert()", env.meter)
    })
    .with_null(),
    of_list("coll.remove(list, index)", "without an item", |a, env| {
        let (before, after) = split("coll.remove", a, 1)?;
        ListBuilder::collect(before.iter().chain(after).cloned(), "coll.remove()", env.meter)
    }),
    of_list("coll.sort(list)", "in the order of `ORDER BY`", sort),
    Function::new("coll.indexOf(list, x)", "the first position of `x`, or -1", index_of)
        .of(Kind::LIST)
        .gives(Kind::INTEGER),
    Function::new("coll.max(list)", "an extreme in the order of `ORDER BY`", max).of(Kind::LIST),
    Function::new("coll.min(list)", "an extreme in the order of `ORDER BY`", min).of(Kind::LIST),
    Function::new("vector.similarity.cosine(a, b)", "(1 + cosine) / 2", |a, _| {
        Similarity::Cosine.of(&a[0], &a[1])
    })
    .of(Kind::LIST)
    .gives(Kind::FLOAT),
    Function::new("vector.similarity.euclidean(a, b)", "1 / (1 + distance²)", |a, _| {
        Similarity::Euclidean.of(&a[0], &a[1])
    })
    .of(Kind::LIST)
    .gives(Kind::FLOAT),
];

pub(super) fn distinct(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    let mut seen = BTreeSet::new();
    let new = items("coll.distinct", &arguments[0])?
        .iter()
        .filter(|item| seen.insert(Key([(*item).clone()].into())));
    ListBuilder::collect(new.cloned(), "coll.distinct()", env.meter)
}

pub(super) fn sort(arguments: &[Value], _: &Environment<'_>) -> Result<Value, Error> {
    let mut sorted = items("coll.sort", &arguments[0])?.to_vec();
    sorted.sort_by(order);
    Ok(Value::List(sorted.into()))
}

fn index_of(arguments: &[Value], _: &Environment<'_>) -> Result<Value, Error> {
    let mut numbered = (0..).zip(items("coll.indexOf", &arguments[0])?);
    let found = numbered.find(|(_, item)| equal(item, &arguments[1]) == Some(true));
    Ok(Value::Integer(found.map_or(-1, |(index, _)| index)))
}

fn max(arguments: &[Value], _: &Environment<'_>) -> Result<Value, Error> {
    Ok(items("coll.max", &arguments[0])?.iter().max_by(|a, b| order(a, b)).cloned().unwrap_or(Value::Null))
}

fn min(arguments: &[Value], _: &Environment<'_>) -> Result<Value, Error> {
    Ok(items("coll.min", &arguments[0])?.iter().min_by(|a, b| order(a, b)).cloned().unwrap_or(Value::Null))
}

pub(super) fn flatten(list: &Value, depth: usize, env: &Environment<'_>) -> Result<Value, Error> {
    let (mut flat, mut open) =
        (ListBuilder::new(0, "coll.flatten()", env.meter)?, vec![items("coll.flatten", list)?.iter()]);
    while let Some(innermost) = open.last_mut() {
        env.meter.tick(1)?;
        match innermost.next() {
            Some(Value::List(items)) if open.len() <= depth => open.push(items.iter()),
            Some(item) => flat.push(item.clone())?,
            None => _ = open.pop(),
        }
    }
    flat.finish()
}

/// The items before an index, and those behind it but for the first few.
fn split<'v>(
    function: &str,
    arguments: &'v [Value],
    skipped: usize,
) -> Result<(&'v [Value], &'v [Value]), Error> {
    let (list, index) = (items(function, &arguments[0])?, count(function, &arguments[1])?);
    let parts = list.get(..index).zip(list.get(index.saturating_add(skipped)..));
    parts.ok_or_else(|| {
        Error::argument(format!("{function}() has no place {index} in a list of {} items", list.len()))
    })
}
