//! The functions of APOC that libraries and common statements use.

pub(super) mod collections;
pub(super) mod dates;
pub(crate) mod json;
pub(super) mod maps;
pub(super) mod strings;

use std::sync::Arc;

use crate::{
    Error, Map, Node, NodeId, Relationship, RelationshipId, Value,
    eval::{
        environment::Environment,
        functions::{
            Function, Kind, mismatch,
            string::{text, uuid},
        },
        label_names,
    },
    model::{excerpt::excerpt, text::show, value_type::simple_name},
    procedures::{KERNEL_VERSION, options::names_of, values::map},
};

const VIRTUAL: &str = "an entity that is in no graph, to be returned";

pub(super) const FUNCTIONS: &[Function] = &[
    Function::new(
        "apoc.any.property(x, key)",
        "a property of an entity or map; null for other values",
        |a, env| {
            let key = text("apoc.any.property", &a[1])?;
            Ok(properties(&a[0], env)?.and_then(|all| all.get(key)).cloned().unwrap_or(Value::Null))
        },
    ),
    Function::new(
        "apoc.any.properties(x, [keys])",
        "all or some properties of an entity or map",
        |a, env| {
            let Some(all) = properties(&a[0], env)? else { return Ok(Value::Null) };
            let Some(keys) = a.get(1).filter(|keys| **keys != Value::Null) else {
                return Ok(map(all.clone()));
            };
            let keys =
                names_of(keys).ok_or_else(|| mismatch("apoc.any.properties", "strings for keys", keys))?;
            Ok(map(keys.into_iter().filter_map(|key| all.get(&key).map(|value| (key, value.clone())))))
        },
    )
    .gives(Kind::MAP)
    .with_null(),
    Function::new("apoc.create.uuid()", "a version 4 UUID from a cryptographic generator", |_, env| {
        Ok(Value::String(uuid(env).into()))
    })
    .gives(Kind::STRING)
    .volatile(),
    Function::new("apoc.create.vNode(labels, [map])", VIRTUAL, virtual_node)
        .gives(Kind::NODE)
        .volatile()
        .with_null(),
    Function::new("apoc.create.vRelationship(from, type, map, to)", VIRTUAL, virtual_relationship)
        .gives(Kind::RELATIONSHIP)
        .volatile()
        .with_null(),
    Function::new("apoc.meta.cypher.type(x)", "APOC's name of a type, such as `LIST OF STRING`", |a, _| {
        Ok(type_of(&a[0]))
    })
    .gives(Kind::STRING)
    .with_null(),
    Function::new(
        "apoc.meta.cypher.types(map)",
        "the type of each property; empty for other values",
        |a, env| {
            Ok(map(properties(&a[0], env)?
                .into_iter()
                .flatten()
                .map(|(key, value)| (Arc::clone(key), type_of(value)))))
        },
    )
    .gives(Kind::MAP)
    .with_null(),
    // Volatile, so that it runs for just the rows that reach it.
    Function::new(
        "apoc.util.validatePredicate(p, message, list)",
        "true, or an error if `p` is true",
        |a, _| validate(a),
    )
    .gives(Kind::BOOLEAN)
    .with_null()
    .volatile(),
    Function::new("apoc.version()", "the version of Neo4j that is followed", |_, _| {
        Ok(Value::String(KERNEL_VERSION.into()))
    })
    .gives(Kind::STRING),
];

/// Fails if the first argument is true. Libraries find their own message behind the name of Java's exception.
pub(crate) fn validate(arguments: &[Value]) -> Result<Value, Error> {
    if arguments[0] != Value::Boolean(true) {
        return Ok(Value::Boolean(true));
    }
    let mut values = if let Value::List(values) = &arguments[2] { &values[..] } else { &[] }.iter();
    let mut parts = text("apoc.util.validate", &arguments[1])?.split('%');
    let mut message = format!(
        "A validation has failed. Caused by: java.lang.RuntimeException: {}",
        parts.next().unwrap_or_default()
    );
    for part in parts {
        match part.strip_prefix(['s', 'd', 'f']).and_then(|rest| Some((values.next()?, rest))) {
            Some((Value::String(value), rest)) => message.extend([&*excerpt(value), rest]),
            Some((value, rest)) => message.extend([&*excerpt(&show(value)), rest]),
            None => message.extend(["%", part]),
        }
    }
    Err(Error::run(Error::PROCEDURE_FAILED, "", message))
}

/// `None` for a value that has none.
fn properties<'v>(value: &'v Value, env: &Environment<'v>) -> Result<Option<&'v Map>, Error> {
    matches!(value, Value::Node(_) | Value::Relationship(_) | Value::Map(_))
        .then(|| env.properties(value))
        .transpose()
}

/// The entries of a map or entity, or none for null.
fn entries(value: &Value, env: &Environment<'_>) -> Result<Map, Error> {
    if *value == Value::Null { Ok(Map::new()) } else { env.properties(value).cloned() }
}

fn virtual_node(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    let labels = if arguments[0] == Value::Null { Vec::new() } else { label_names(&arguments[0])? };
    let properties = entries(arguments.get(1).unwrap_or(&Value::Null), env)?;
    Ok(Value::Node(
        Node { id: NodeId(env.virtual_id()), labels: labels.into_iter().collect(), properties }.into(),
    ))
}

fn virtual_relationship(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    const NAME: &str = "apoc.create.vRelationship";
    if [0, 1, 3].iter().any(|index| arguments[*index] == Value::Null) {
        return Ok(Value::Null);
    }
    let end = |value: &Value| match value {
        Value::Node(node) => env.keep_if_virtual(node).map(|()| node.id),
        other => Err(mismatch(NAME, "nodes", other)),
    };
    let (kind, properties) = (text(NAME, &arguments[1])?.into(), entries(&arguments[2], env)?);
    let (start, end) = (end(&arguments[0])?, end(&arguments[3])?);
    Ok(Value::Relationship(
        Relationship { id: RelationshipId(env.virtual_id()), kind, start, end, properties }.into(),
    ))
}

fn type_of(value: &Value) -> Value {
    let name = |value: &Value| match (simple_name(value), value) {
        (Some(name), _) => {
            name.trim_start_matches("ZONED ").replace("DATETIME", "DATE TIME").replace(' ', "_")
        }
        (None, Value::Null) => "NULL".to_owned(),
        (None, _) => "LIST".to_owned(),
    };
    let Value::List(items) = value else { return Value::String(name(value).into()) };
    // APOC looks at ten items.
    let common = items.first().filter(|first| {
        items.iter().take(10).all(|item| std::mem::discriminant(item) == std::mem::discriminant(*first))
    });
    Value::String(format!("LIST OF {}", common.map_or_else(|| "ANY".to_owned(), name)).into())
}
