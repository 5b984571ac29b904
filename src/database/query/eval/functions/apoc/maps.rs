//! `apoc.map`.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    Error, Map, Value,
    eval::{
        environment::Environment,
        functions::{Body, Function, Kind, apoc::entries, list::items, mismatch, string::text},
    },
    model::{meter::shallow_bytes, text::to_text},
    procedures::{
        options::Options,
        values::{list, map},
    },
};

const fn of_maps(signature: &'static str, description: &'static str, body: Body) -> Function {
    Function::new(signature, description, body).gives(Kind::MAP)
}

const REMOVE: &str =
    "a copy without keys. With `{recursive: true}` at any depth, and without what is then empty";

pub(in super::super) const FUNCTIONS: &[Function] = &[
    of_maps(
        "apoc.map.clean(map, keys, values)",
        "without nulls, those keys, and those values or their texts",
        clean,
    ),
    of_maps("apoc.map.fromLists(keys, values)", "a map; later entries win", |a, _| {
        let (keys, values) = (items("apoc.map.fromLists", &a[0])?, items("apoc.map.fromLists", &a[1])?);
        if keys.len() != values.len() {
            return Err(Error::argument("apoc.map.fromLists() takes as many values as keys"));
        }
        let entry = |(key, value): (_, &Value)| Ok((text("apoc.map.fromLists", key)?.into(), value.clone()));
        Ok(Value::Map(keys.iter().zip(values).map(entry).collect::<Result<Map, Error>>()?.into()))
    }),
    of_maps("apoc.map.fromPairs(pairs)", "a map, without the pairs whose key is null", from_pairs),
    of_maps("apoc.map.merge(a, b)", "one map, in which `b` wins; null counts as empty", |a, env| {
        Ok(map(entries(&a[0], env)?.into_iter().chain(entries(&a[1], env)?)))
    })
    .with_null(),
    of_maps("apoc.map.setKey(map, key, x)", "a copy with an entry; a null map counts as empty", |a, env| {
        let mut all = entries(&a[0], env)?;
        if a[1] != Value::Null {
            all.insert(text("apoc.map.setKey", &a[1])?.into(), a[2].clone());
        }
        Ok(Value::Map(all.into()))
    })
    .with_null(),
    of_maps("apoc.map.removeKey(map, key, [options])", REMOVE, |a, env| match (&a[0], &a[1]) {
        // APOC looks deeper only if the map itself has the key.
        (Value::Map(all), Value::String(key)) if !all.contains_key(key) => Ok(a[0].clone()),
        _ => remove("apoc.map.removeKey", a, &a[1..2], env),
    })
    .with_null(),
    of_maps("apoc.map.removeKeys(map, keys, [options])", REMOVE, |a, env| match &a[1] {
        Value::Null => Ok(Value::Null),
        keys => remove("apoc.map.removeKeys", a, items("apoc.map.removeKeys", keys)?, env),
    })
    .with_null(),
];

fn clean(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    let (keys, values) = (items("apoc.map.clean", &arguments[1])?, items("apoc.map.clean", &arguments[2])?);
    let mut all = entries(&arguments[0], env)?;
    env.meter.tick(all.len().saturating_mul(keys.len() + values.len()))?;
    // Java's equality, by which 0 is not 0.0.
    let is_unwanted = |value: &Value| {
        values.contains(value)
            || to_text(value).is_some_and(|text| values.contains(&Value::String(text.into())))
    };
    all.retain(|key, value| {
        *value != Value::Null && !keys.contains(&Value::String(Arc::clone(key))) && !is_unwanted(value)
    });
    Ok(Value::Map(all.into()))
}

fn from_pairs(arguments: &[Value], _: &Environment<'_>) -> Result<Value, Error> {
    const NAME: &str = "apoc.map.fromPairs";
    let mut all = Map::new();
    for pair in items(NAME, &arguments[0])? {
        if let [key, rest @ ..] = items(NAME, pair)?
            && *key != Value::Null
        {
            let key = to_text(key).ok_or_else(|| mismatch(NAME, "strings or numbers for keys", key))?;
            all.insert(key.into(), rest.first().cloned().unwrap_or(Value::Null));
        }
    }
    Ok(Value::Map(all.into()))
}

fn remove(
    function: &str,
    arguments: &[Value],
    keys: &[Value],
    env: &Environment<'_>,
) -> Result<Value, Error> {
    if arguments[0] == Value::Null {
        return Ok(Value::Null);
    }
    let mut options = Options::of_apoc(function, arguments.get(2).unwrap_or(&Value::Null))?;
    let (is_recursive, _) = (options.boolean("recursive", false)?, options.finish()?);
    let keys = keys
        .iter()
        .filter(|key| **key != Value::Null)
        .map(|key| text(function, key))
        .collect::<Result<BTreeSet<_>, _>>()?;
    let mut all = entries(&arguments[0], env)?;
    all.retain(|key, _| !keys.contains(&**key));
    let all = Value::Map(all.into());
    if is_recursive { Ok(prune(&all, &keys, env)?.unwrap_or(Value::Map(Arc::default()))) } else { Ok(all) }
}

/// `None` for a map or list that ends up empty.
fn prune(value: &Value, keys: &BTreeSet<&str>, env: &Environment<'_>) -> Result<Option<Value>, Error> {
    let _copy = env.meter.reserve(shallow_bytes(value), "apoc.map.removeKeys()")?;
    let copy = match value {
        Value::Map(all) => {
            let mut kept = Vec::new();
            for (key, value) in all.iter().filter(|(key, _)| !keys.contains(&***key)) {
                kept.extend(prune(value, keys, env)?.map(|value| (Arc::clone(key), value)));
            }
            (!kept.is_empty()).then(|| map(kept))
        }
        Value::List(items) => {
            let mut kept = Vec::new();
            for item in items.iter() {
                kept.extend(if let Value::Map(_) = item {
                    prune(item, keys, env)?
                } else {
                    Some(item.clone())
                });
            }
            (!kept.is_empty()).then(|| list(kept))
        }
        other => return Ok(Some(other.clone())),
    };
    copy.map(|copy| env.meter.adopt(copy, "apoc.map.removeKeys()")).transpose()
}
