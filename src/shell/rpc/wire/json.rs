//! The values of statements as JSON, for the command line and the web console.

use std::sync::Arc;

use kotoba_graph::Cid;
use kotoba_query::{Map, Value, temporal};
use serde_json::{Value as Json, json};

pub fn from_json(json: Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(truth) => Value::Boolean(truth),
        Json::Number(number) => match number.as_i64() {
            Some(number) => Value::Integer(number),
            None => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
        },
        Json::String(text) => Value::String(text.into()),
        Json::Array(items) => Value::List(Arc::new(items.into_iter().map(from_json).collect())),
        Json::Object(entries) => {
            let entry = |(name, value): (String, Json)| (name.into(), from_json(value));
            Value::Map(Arc::new(entries.into_iter().map(entry).collect()))
        }
    }
}

pub fn to_json(value: &Value) -> Json {
    let cid = |digest| Json::from(Cid::from_digest(digest).to_string());
    match value {
        Value::Null => Json::Null,
        Value::Boolean(truth) => (*truth).into(),
        Value::Integer(number) => (*number).into(),
        // JSON has only finite numbers.
        Value::Float(number) if number.is_finite() => (*number).into(),
        Value::Float(number) => number.to_string().into(),
        Value::String(text) => text.as_ref().into(),
        Value::Bytes(bytes) => data_encoding::BASE64.encode(bytes).into(),
        Value::List(items) => items.iter().map(to_json).collect(),
        Value::Map(entries) => map(entries),
        Value::Point(point) => json!({ "srid": point.srid, "x": point.x, "y": point.y, "z": point.z }),
        Value::Node(node) => json!({
            "cid": cid(node.id.0),
            "labels": node.labels.iter().map(Arc::as_ref).collect::<Vec<&str>>(),
            "properties": map(&node.properties),
        }),
        Value::Relationship(relationship) => json!({
            "cid": cid(relationship.id.0),
            "type": relationship.kind.as_ref(),
            "start": cid(relationship.start.0),
            "end": cid(relationship.end.0),
            "properties": map(&relationship.properties),
        }),
        Value::Path(path) => {
            let nodes = path.nodes.iter().map(|node| to_json(&Value::Node(Arc::clone(node))));
            let steps = path.relationships.iter().map(|step| to_json(&Value::Relationship(Arc::clone(step))));
            json!({ "nodes": nodes.collect::<Vec<_>>(), "relationships": steps.collect::<Vec<_>>() })
        }
        value => temporal::to_text(value).into(),
    }
}

fn map(entries: &Map) -> Json {
    entries
        .iter()
        .map(|(name, value)| (name.to_string(), to_json(value)))
        .collect::<serde_json::Map<_, _>>()
        .into()
}
