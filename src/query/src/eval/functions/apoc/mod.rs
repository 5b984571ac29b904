//! The functions of APOC that libraries and common statements use.

pub(super) mod collections;
pub(super) mod json;
pub(super) mod strings;

use std::sync::Arc;

use super::{
    Environment, Function, Kind, mismatch,
    string::{text, uuid},
};
use crate::{
    Error, Node, NodeId, Relationship, RelationshipId, Value, Zone,
    eval::{label_names, show, value_type::simple_name},
    excerpt::excerpt,
    procedures::KERNEL_VERSION,
    temporal,
};

pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("apoc.any.property", (2, 2), |a, env| {
        Ok(env.properties(&a[0])?.get(text("apoc.any.property", &a[1])?).cloned().unwrap_or(Value::Null))
    }),
    Function::new("apoc.create.uuid", (0, 0), |_, env| Ok(Value::String(uuid(env).into())))
        .gives(Kind::STRING)
        .volatile(),
    Function::new("apoc.create.vNode", (2, 2), |a, env| {
        let (labels, properties) =
            (label_names(&a[0])?.into_iter().collect(), env.properties(&a[1])?.clone());
        Ok(Value::Node(Node { id: NodeId(virtual_id(env)), labels, properties }.into()))
    })
    .gives(Kind::NODE)
    .volatile(),
    Function::new("apoc.create.vRelationship", (4, 4), |a, env| {
        let end = |value: &Value| {
            if let Value::Node(node) = value {
                Ok(node.id)
            } else {
                Err(mismatch("apoc.create.vRelationship", "nodes", value))
            }
        };
        let (kind, properties) =
            (text("apoc.create.vRelationship", &a[1])?.into(), env.properties(&a[2])?.clone());
        Ok(Value::Relationship(
            Relationship {
                id: RelationshipId(virtual_id(env)),
                kind,
                start: end(&a[0])?,
                end: end(&a[3])?,
                properties,
            }
            .into(),
        ))
    })
    .gives(Kind::RELATIONSHIP)
    .volatile(),
    Function::new("apoc.date.convertFormat", (3, 3), convert_format).gives(Kind::STRING),
    Function::new("apoc.meta.cypher.type", (1, 1), |a, _| Ok(type_of(&a[0]))).gives(Kind::STRING).with_null(),
    Function::new("apoc.meta.cypher.types", (1, 1), |a, env| {
        Ok(Value::Map(Arc::new(
            env.properties(&a[0])?.iter().map(|(key, value)| (Arc::clone(key), type_of(value))).collect(),
        )))
    })
    .gives(Kind::MAP),
    // Volatile, so that it runs for just the rows that reach it.
    Function::new("apoc.util.validatePredicate", (3, 3), |a, _| validate(a))
        .gives(Kind::BOOLEAN)
        .with_null()
        .volatile(),
    Function::new("apoc.version", (0, 0), |_, _| Ok(Value::String(KERNEL_VERSION.into())))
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

/// An id for an entity that is in no graph.
fn virtual_id(env: &Environment<'_>) -> [u8; 32] {
    let mut id = [0; 32];
    id.as_chunks_mut().0.fill_with(|| env.draw().to_be_bytes());
    id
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
    let common = items.first().filter(|first| {
        items.iter().all(|item| std::mem::discriminant(item) == std::mem::discriminant(*first))
    });
    Value::String(format!("LIST OF {}", common.map_or_else(|| "ANY".to_owned(), name)).into())
}

/// Reads any ISO 8601 form, and writes one of those that APOC names or a pattern of `format()`.
fn convert_format(arguments: &[Value], env: &Environment<'_>) -> Result<Value, Error> {
    let (from, to) =
        (text("apoc.date.convertFormat", &arguments[1])?, text("apoc.date.convertFormat", &arguments[2])?);
    let reader = match from {
        "iso_zoned_date_time" | "iso_offset_date_time" | "iso_date_time" | "iso_instant" => "datetime",
        "iso_local_date_time" => "localdatetime",
        "iso_local_date" | "iso_date" | "date" | "basic_date" | "yyyy-MM-dd" => "date",
        _ => {
            return Err(Error::argument(format!(
                "apoc.date.convertFormat() reads only ISO formats, such as iso_zoned_date_time, not {}",
                excerpt(from)
            )));
        }
    };
    let mut moment =
        temporal::call(reader, &arguments[..1], &env.context.now).transpose()?.unwrap_or(Value::Null);
    let pattern = match to {
        "iso_zoned_date_time" | "iso_date_time" => None,
        "iso_offset_date_time" => {
            if let Value::DateTime(moment) = &mut moment
                && let Zone::Named(_, offset) = moment.zone
            {
                moment.zone = Zone::Offset(offset);
            }
            None
        }
        "iso_local_date" | "iso_date" | "date" => Some("yyyy-MM-dd"),
        "basic_date" => Some("yyyyMMdd"),
        pattern => Some(pattern),
    };
    Ok(Value::String(temporal::format(&moment, pattern)?.into()))
}
