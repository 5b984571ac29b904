//! `apoc.coll` and `apoc.map`.

use std::{collections::BTreeSet, sync::Arc};

use super::super::{Environment, Function, Kind, collections, list::items, mismatch, string::text};
use crate::{
    Error, Map, Value,
    eval::{Key, ListBuilder, equal},
};

pub(in super::super) const FUNCTIONS: &[Function] = &[
    Function::new("apoc.coll.avg", (1, 1), |a, _| {
        let count = items("apoc.coll.avg", &a[0])?.iter().fold(0.0, |count, _| count + 1.0);
        Ok(sum("apoc.coll.avg", &a[0])?.map_or(Value::Null, |sum| Value::Float(sum / count)))
    })
    .gives(Kind::FLOAT),
    Function::new("apoc.coll.contains", (2, 2), |a, _| {
        let list = items("apoc.coll.contains", &a[0])?;
        Ok(Value::Boolean(list.iter().any(|item| equal(item, &a[1]) == Some(true))))
    })
    .gives(Kind::BOOLEAN),
    Function::new("apoc.coll.flatten", (1, 2), |a, env| {
        collections::flatten(&a[0], if a.get(1) == Some(&Value::Boolean(true)) { usize::MAX } else { 1 }, env)
    })
    .gives(Kind::LIST)
    .metered(),
    Function::new("apoc.coll.indexOf", (2, 2), collections::index_of).gives(Kind::INTEGER),
    Function::new("apoc.coll.intersection", (2, 2), |a, env| {
        let mut wanted = keys(items("apoc.coll.intersection", &a[1])?);
        let both = items("apoc.coll.intersection", &a[0])?.iter().filter(|item| wanted.remove(&key(item)));
        ListBuilder::collect(both.cloned(), "apoc.coll.intersection()", env.meter)
    })
    .gives(Kind::LIST),
    Function::new("apoc.coll.max", (1, 1), collections::max),
    Function::new("apoc.coll.min", (1, 1), collections::min),
    Function::new("apoc.coll.sort", (1, 1), collections::sort).gives(Kind::LIST),
    Function::new("apoc.coll.subtract", (2, 2), |a, env| {
        let mut seen = keys(items("apoc.coll.subtract", &a[1])?);
        let rest = items("apoc.coll.subtract", &a[0])?.iter().filter(|item| seen.insert(key(item)));
        ListBuilder::collect(rest.cloned(), "apoc.coll.subtract()", env.meter)
    })
    .gives(Kind::LIST),
    Function::new("apoc.coll.sum", (1, 1), |a, _| {
        Ok(sum("apoc.coll.sum", &a[0])?.map_or(Value::Null, Value::Float))
    })
    .gives(Kind::FLOAT),
    Function::new("apoc.coll.toSet", (1, 1), collections::distinct).gives(Kind::LIST),
    Function::new("apoc.coll.union", (2, 2), |a, env| {
        let mut seen = BTreeSet::new();
        let all = items("apoc.coll.union", &a[0])?.iter().chain(items("apoc.coll.union", &a[1])?);
        ListBuilder::collect(
            all.filter(|item| seen.insert(key(item))).cloned(),
            "apoc.coll.union()",
            env.meter,
        )
    })
    .gives(Kind::LIST),
    Function::new("apoc.coll.zip", (2, 2), |a, env| {
        let seconds = items("apoc.coll.zip", &a[1])?.iter().chain(std::iter::repeat(&Value::Null));
        let pairs = items("apoc.coll.zip", &a[0])?.iter().zip(seconds);
        let pairs = pairs.map(|(first, second)| Value::List(vec![first.clone(), second.clone()].into()));
        ListBuilder::collect(pairs, "apoc.coll.zip()", env.meter)
    })
    .gives(Kind::LIST),
    Function::new("apoc.map.clean", (3, 3), |a, env| {
        let (keys, values) = (items("apoc.map.clean", &a[1])?, items("apoc.map.clean", &a[2])?);
        let mut map = env.properties(&a[0])?.clone();
        env.meter.tick(map.len().saturating_mul(keys.len() + values.len()))?;
        map.retain(|key, value| {
            *value != Value::Null
                && !keys.contains(&Value::String(Arc::clone(key)))
                && values.iter().all(|unwanted| equal(unwanted, value) != Some(true))
        });
        Ok(Value::Map(map.into()))
    })
    .gives(Kind::MAP),
    Function::new("apoc.map.fromLists", (2, 2), |a, _| {
        let (keys, values) = (items("apoc.map.fromLists", &a[0])?, items("apoc.map.fromLists", &a[1])?);
        if keys.len() != values.len() {
            return Err(Error::argument("apoc.map.fromLists() takes as many values as keys"));
        }
        let entry = |(key, value): (_, &Value)| Ok((text("apoc.map.fromLists", key)?.into(), value.clone()));
        Ok(Value::Map(keys.iter().zip(values).map(entry).collect::<Result<Map, Error>>()?.into()))
    })
    .gives(Kind::MAP),
    Function::new("apoc.map.fromPairs", (1, 1), |a, _| {
        let entry = |pair| match items("apoc.map.fromPairs", pair)? {
            [Value::String(key), value] => Ok((Arc::clone(key), value.clone())),
            _ => Err(Error::argument("apoc.map.fromPairs() takes pairs of a string and a value")),
        };
        Ok(Value::Map(
            items("apoc.map.fromPairs", &a[0])?.iter().map(entry).collect::<Result<Map, _>>()?.into(),
        ))
    })
    .gives(Kind::MAP),
    Function::new("apoc.map.merge", (2, 2), |a, env| {
        let mut merged = Map::new();
        for map in a.iter().filter(|map| **map != Value::Null) {
            merged.extend(env.properties(map)?.clone());
        }
        Ok(Value::Map(merged.into()))
    })
    .gives(Kind::MAP)
    .with_null(),
    Function::new("apoc.map.removeKey", (2, 2), |a, env| without("apoc.map.removeKey", &a[0], &a[1..], env))
        .gives(Kind::MAP),
    Function::new("apoc.map.removeKeys", (2, 2), |a, env| {
        without("apoc.map.removeKeys", &a[0], items("apoc.map.removeKeys", &a[1])?, env)
    })
    .gives(Kind::MAP),
    Function::new("apoc.map.setKey", (3, 3), |a, env| {
        if a[..2].contains(&Value::Null) {
            return Ok(Value::Null);
        }
        let mut map = env.properties(&a[0])?.clone();
        map.insert(text("apoc.map.setKey", &a[1])?.into(), a[2].clone());
        Ok(Value::Map(map.into()))
    })
    .gives(Kind::MAP)
    .with_null(),
];

fn key(item: &Value) -> Key {
    Key([item.clone()].into())
}

fn keys(items: &[Value]) -> BTreeSet<Key> {
    items.iter().map(key).collect()
}

/// `None` for an empty list.
fn sum(function: &str, list: &Value) -> Result<Option<f64>, Error> {
    items(function, list)?.iter().try_fold(None, |sum, item| {
        #[expect(clippy::cast_precision_loss, reason = "APOC sums as floats")]
        let number = match item {
            Value::Integer(number) => *number as f64,
            Value::Float(number) => *number,
            other => return Err(mismatch(function, "a list of numbers", other)),
        };
        Ok(Some(sum.unwrap_or(0.0) + number))
    })
}

fn without(function: &str, map: &Value, keys: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    let mut map = env.properties(map)?.clone();
    for key in keys {
        map.remove(text(function, key)?);
    }
    Ok(Value::Map(map.into()))
}
