//! `apoc.coll`. Each function has its own rule for null.

use std::collections::BTreeSet;

use crate::{
    Error, Value,
    eval::{
        ListBuilder,
        environment::Environment,
        functions::{Body, Function, Kind, collections, list::items, mismatch},
        holds,
    },
    model::compare::{Key, equal},
    parser::ast::Comparison,
    procedures::values::{as_float, count, list},
};

/// A function that gives a list, and sees null.
const fn of_lists(signature: &'static str, description: &'static str, body: Body) -> Function {
    Function::new(signature, description, body).gives(Kind::LIST).with_null()
}

const EXTREME: &str = "an extreme by `<`, which passes over null items";
const TOTAL: &str = "a float; null for an empty list";

pub(in super::super) const FUNCTIONS: &[Function] = &[
    Function::new("apoc.coll.avg(list)", TOTAL, |a, _| {
        let count = items("apoc.coll.avg", &a[0])?.len() as f64;
        Ok(sum("apoc.coll.avg", &a[0])?.map_or(Value::Null, |sum| Value::Float(sum / count)))
    })
    .gives(Kind::FLOAT),
    Function::new("apoc.coll.sum(list)", TOTAL, |a, _| {
        Ok(sum("apoc.coll.sum", &a[0])?.map_or(Value::Null, Value::Float))
    })
    .gives(Kind::FLOAT),
    Function::new("apoc.coll.contains(list, x)", "whether an item equals `x`; false for null", |a, _| {
        Ok(Value::Boolean(position("apoc.coll.contains", a)?.is_some()))
    })
    .gives(Kind::BOOLEAN)
    .with_null(),
    Function::new("apoc.coll.indexOf(list, x)", "the first position of `x`, or -1, also for null", |a, _| {
        Ok(position("apoc.coll.indexOf", a)?.map_or(Value::Integer(-1), count))
    })
    .gives(Kind::INTEGER)
    .with_null(),
    Function::new("apoc.coll.max(list)", EXTREME, |a, _| {
        extreme("apoc.coll.max", &a[0], Comparison::Greater)
    }),
    Function::new("apoc.coll.min(list)", EXTREME, |a, _| extreme("apoc.coll.min", &a[0], Comparison::Less)),
    of_lists(
        "apoc.coll.flatten(list, [recursive])",
        "with inner lists spliced in; `[]` for null",
        |a, env| match a {
            [Value::Null, ..] => Ok(list([])),
            [list, Value::Boolean(true)] => collections::flatten(list, usize::MAX, env),
            _ => collections::flatten(&a[0], 1, env),
        },
    )
    .metered(),
    of_lists("apoc.coll.sort(list)", "in the order of `ORDER BY`; `[]` for null", |a, env| {
        if a[0] == Value::Null { Ok(list([])) } else { collections::sort(a, env) }
    }),
    Function::new("apoc.coll.toSet(list)", "the list without repeats", collections::distinct)
        .gives(Kind::LIST),
    of_lists("apoc.coll.union(a, b)", "the items of both, once; beside null, the other list", |a, env| {
        if let [Value::Null, other] | [other, Value::Null] = a {
            return Ok(other.clone());
        }
        let (mut seen, all) = (
            BTreeSet::new(),
            items("apoc.coll.union", &a[0])?.iter().chain(items("apoc.coll.union", &a[1])?),
        );
        ListBuilder::collect(
            all.filter(|item| seen.insert(key(item))).cloned(),
            "apoc.coll.union()",
            env.meter,
        )
    }),
    of_lists("apoc.coll.intersection(a, b)", "the common items, once; `[]` for null", |a, env| {
        if a.contains(&Value::Null) {
            Ok(list([]))
        } else {
            filter("apoc.coll.intersection", a, env, |second, key| second.remove(&key))
        }
    }),
    of_lists("apoc.coll.subtract(a, b)", "the items that `b` lacks, once; `a` if `b` is null", |a, env| {
        filter("apoc.coll.subtract", a, env, BTreeSet::insert)
    }),
    of_lists(
        "apoc.coll.removeAll(a, b)",
        "the items that `b` lacks, with repeats; `a` if `b` is null",
        |a, env| filter("apoc.coll.removeAll", a, env, |second, key| !second.contains(&key)),
    ),
    Function::new("apoc.coll.zip(a, b)", "a pair for each item of `a`; `[]` if `b` is empty", |a, env| {
        let (firsts, seconds) = (items("apoc.coll.zip", &a[0])?, items("apoc.coll.zip", &a[1])?);
        let pairs = firsts
            .iter()
            .zip(seconds.iter().chain(std::iter::repeat(&Value::Null)))
            .filter(|_| !seconds.is_empty());
        ListBuilder::collect(
            pairs.map(|(first, second)| list([first.clone(), second.clone()])),
            "apoc.coll.zip()",
            env.meter,
        )
    })
    .gives(Kind::LIST),
    Function::new("apoc.coll.pairsMin(list)", "the pairs of consecutive items", |a, env| {
        let pairs = items("apoc.coll.pairsMin", &a[0])?.windows(2).map(|pair| list(pair.to_vec()));
        ListBuilder::collect(pairs, "apoc.coll.pairsMin()", env.meter)
    })
    .gives(Kind::LIST),
];

fn key(item: &Value) -> Key {
    Key([item.clone()].into())
}

/// The items of the first list that pass a test against the set of the second. With null, the first argument.
fn filter(
    function: &str,
    lists: &[Value],
    env: &Environment<'_>,
    passes: fn(&mut BTreeSet<Key>, Key) -> bool,
) -> Result<Value, Error> {
    if lists.contains(&Value::Null) {
        return Ok(lists[0].clone());
    }
    let mut second = items(function, &lists[1])?.iter().map(key).collect();
    ListBuilder::collect(
        items(function, &lists[0])?.iter().filter(|item| passes(&mut second, key(item))).cloned(),
        function,
        env.meter,
    )
}

/// Null equals nothing, but inside a list or a map it equals null.
fn position(function: &str, arguments: &[Value]) -> Result<Option<usize>, Error> {
    if arguments.contains(&Value::Null) {
        return Ok(None);
    }
    let is_wanted =
        |item: &Value| equal(item, &arguments[1]).unwrap_or_else(|| key(item) == key(&arguments[1]));
    Ok(items(function, &arguments[0])?.iter().position(is_wanted))
}

fn extreme(function: &str, list: &Value, better: Comparison) -> Result<Value, Error> {
    let choose = |best, item| {
        if best == &Value::Null || holds(better, item, best) == Some(true) { item } else { best }
    };
    Ok(items(function, list)?.iter().fold(&Value::Null, choose).clone())
}

/// `None` for an empty list.
fn sum(function: &str, list: &Value) -> Result<Option<f64>, Error> {
    items(function, list)?.iter().try_fold(None, |sum, item| {
        Ok(Some(
            sum.unwrap_or(0.0)
                + as_float(item).ok_or_else(|| mismatch(function, "a list of numbers", item))?,
        ))
    })
}
