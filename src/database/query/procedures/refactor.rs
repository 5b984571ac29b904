//! The options of `apoc.refactor.mergeNodes`, and how it merges properties.

use std::{collections::BTreeSet, mem::discriminant, sync::Arc};

use super::{
    handler::{Call, CallResult, rows},
    options::Options,
    values::{items_of, list, map, text},
};
use crate::{
    Error, Key, Map, Value,
    eval::{Environment, Function},
    executor::DynContext,
    model::text::to_text,
    show,
};

pub(crate) const FUNCTIONS: &[Function] =
    &[Function::new("internal.mergedProperties(target, source, options)", "", merged_properties)];

const ANY_KEY: &str = ".*";

/// The options with their defaults. `properties` is null, or a map from patterns of keys to policies.
pub(super) async fn merge_options(call: Call<'_>, _: &mut DynContext<'_>) -> CallResult {
    let mut options = Options::of_apoc("apoc.refactor.mergeNodes", &call.arguments[0])?;
    for (key, default) in [
        ("mergeRels", false),
        ("produceSelfRel", true),
        ("preserveExistingSelfRels", true),
        ("singleElementAsArray", false),
    ] {
        options.boolean(key, default)?;
    }
    let is_policy = |value: &Value| ["overwrite", "override", "discard", "combine"].map(text).contains(value);
    let policies = options.get(
        "properties",
        "overwrite, discard or combine, or a map of those",
        |value| match value {
            Value::Map(policies) => policies.values().all(is_policy).then(|| value.clone()),
            policy => is_policy(policy).then(|| map([(ANY_KEY, policy.clone())])),
        },
    )?;
    options.set("properties", policies.unwrap_or(Value::Null));
    rows([vec![options.finish()?]])
}

/// What to set on a target for the properties of a source.
fn merged_properties(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    let (target, options, mut changes) =
        (env.properties(&arguments[0])?, env.properties(&arguments[2])?, Map::new());
    for (key, new) in env.properties(&arguments[1])? {
        let policy = match &options["properties"] {
            Value::Map(policies) => policy_of(key, policies, env)?,
            _ if matches!(arguments[0], Value::Relationship(_)) => "combine",
            _ => "overwrite",
        };
        let value = match (policy, target.get(key)) {
            ("discard", Some(_)) => continue,
            ("combine", Some(old)) => {
                combine(old, new, options["singleElementAsArray"] == Value::Boolean(true))
            }
            _ => new.clone(),
        };
        changes.insert(Arc::clone(key), value);
    }
    Ok(Value::Map(changes.into()))
}

fn policy_of<'a>(key: &str, policies: &'a Map, env: &Environment<'_>) -> Result<&'a str, Error> {
    let mut found = policies.get(key);
    for (pattern, policy) in policies {
        if found.is_none() && **pattern != *ANY_KEY && env.matches(pattern, key)? {
            found = Some(policy);
        }
    }
    Ok(if let Some(Value::String(policy)) = found.or_else(|| policies.get(ANY_KEY)) {
        policy
    } else {
        "overwrite"
    })
}

/// The different items of both. Those of several types become strings.
fn combine(old: &Value, new: &Value, keeps_list: bool) -> Value {
    let mut seen = BTreeSet::new();
    let items = Vec::from_iter(
        items_of(old).iter().chain(items_of(new)).filter(|item| seen.insert(Key([(*item).clone()].into()))),
    );
    match items[..] {
        [only] if !keeps_list => only.clone(),
        _ if items.iter().all(|item| discriminant(*item) == discriminant(items[0])) => {
            list(items.into_iter().cloned())
        }
        _ => list(items.into_iter().map(|item| text(&to_text(item).unwrap_or_else(|| show(item))))),
    }
}
