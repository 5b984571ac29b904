//! List functions.

use crate::{
    eval::{
        Items, ListBuilder, bounds,
        environment::Environment,
        functions::{Function, Kind, mismatch},
    },
    model::{error::Error, value::Value},
};

const SIZED: Kind = Kind::LIST.or(Kind::STRING).or(Kind::MAP);

pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("size(x)", "the length of a list, string or map", |a, env| size(&a[0], env))
        .of(SIZED)
        .gives(Kind::INTEGER)
        .metered(),
    Function::new("isEmpty(x)", "whether a list, string or map is empty", |a, env| {
        Ok(Value::Boolean(size(&a[0], env)? == Value::Integer(0)))
    })
    .of(SIZED)
    .gives(Kind::BOOLEAN)
    .metered(),
    Function::new("head(list)", "the first item", |a, _| {
        Ok(items("head", &a[0])?.first().cloned().unwrap_or(Value::Null))
    })
    .of(Kind::LIST)
    .metered(),
    Function::new("last(list)", "the last item", |a, _| {
        Ok(items("last", &a[0])?.last().cloned().unwrap_or(Value::Null))
    })
    .of(Kind::LIST)
    .metered(),
    Function::new("tail(list)", "all items but the first", |a, env| {
        ListBuilder::collect(items("tail", &a[0])?.iter().skip(1).cloned(), "tail()", env.meter)
    })
    .of(Kind::LIST)
    .gives(Kind::LIST)
    .metered(),
    Function::new("reverse(x)", "a list or string backwards", |a, env| match &a[0] {
        Value::List(items) => ListBuilder::collect(items.iter().rev().cloned(), "reverse()", env.meter),
        Value::String(text) => {
            bounds::build_text("reverse()", text.len(), env.meter, || text.chars().rev().collect())
        }
        other => Err(mismatch("reverse", "a list or a string", other)),
    })
    .of(Kind::LIST.or(Kind::STRING))
    .metered(),
    Function::new("range(start, end, [step])", "integers, including `end`", |a, env| {
        ListBuilder::collect(Items::range(a)?, "range()", env.meter)
    })
    .gives(Kind::LIST)
    .metered(),
    Function::syntax("all(x IN list WHERE p)", "whether `p` holds for every item"),
    Function::syntax("any(x IN list WHERE p)", "whether `p` holds for some item"),
    Function::syntax("none(x IN list WHERE p)", "whether `p` holds for no item"),
    Function::syntax("single(x IN list WHERE p)", "whether `p` holds for exactly one item"),
    Function::syntax("reduce(a = first, x IN list | next)", "a left fold"),
    Function::syntax(
        "allReduce(a = first, x IN list | next, p)",
        "whether `p` holds after every step of a fold",
    ),
];

fn size(value: &Value, env: &Environment<'_>) -> Result<Value, Error> {
    let size = match value {
        Value::List(items) => items.len(),
        Value::String(text) => env.meter.tick(env.meter.cost(value)).map(|()| text.chars().count())?,
        Value::Map(map) => map.len(),
        other => return Err(mismatch("size", "a list, a string or a map", other)),
    };
    Ok(Value::Integer(i64::try_from(size).unwrap_or(i64::MAX)))
}

pub(super) fn items<'v>(function: &str, value: &'v Value) -> Result<&'v [Value], Error> {
    match value {
        Value::List(items) => Ok(items),
        other => Err(mismatch(function, "a list", other)),
    }
}
