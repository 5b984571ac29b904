//! The values of statements as JSON, for the command line and the web console.

use std::sync::Arc;

use kotoba_graph::Cid;
use kotoba_query::{Map, Node, Relationship, Value, temporal};
use serde::{Serialize, Serializer, ser::SerializeMap as _};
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
    serde_json::to_value(AsJson(value)).expect("every value has a JSON form")
}

/// Appends an object with these members, and a line feed.
pub fn write_line<'v>(out: &mut Vec<u8>, members: impl IntoIterator<Item = (&'v str, &'v Value)>) {
    let members = members.into_iter().map(|(name, value)| (name, AsJson(value)));
    serde_json::Serializer::new(&mut *out).collect_map(members).expect("every value has a JSON form");
    out.push(b'\n');
}

/// Serializes a value or a part of one like [`to_json`], with sorted keys, and without building a tree.
#[derive(Debug)]
pub struct AsJson<'v, T>(pub &'v T);

impl Serialize for AsJson<'_, Value> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Null => out.serialize_unit(),
            Value::Boolean(truth) => truth.serialize(out),
            Value::Integer(number) => number.serialize(out),
            // JSON has only finite numbers.
            Value::Float(number) if number.is_finite() => number.serialize(out),
            Value::Float(number) => out.collect_str(number),
            Value::String(text) => out.serialize_str(text),
            Value::Bytes(bytes) => data_encoding::BASE64.encode(bytes).serialize(out),
            Value::List(items) => out.collect_seq(items.iter().map(AsJson)),
            Value::Map(entries) => AsJson::<Map>(entries).serialize(out),
            Value::Point(point) => {
                json!({ "srid": point.srid, "x": point.x, "y": point.y, "z": point.z }).serialize(out)
            }
            Value::Node(node) => AsJson::<Node>(node).serialize(out),
            Value::Relationship(relationship) => AsJson::<Relationship>(relationship).serialize(out),
            Value::Path(path) => {
                let mut map = out.serialize_map(Some(2))?;
                map.serialize_entry(
                    "nodes",
                    &Vec::from_iter(path.nodes.iter().map(|node| AsJson::<Node>(node))),
                )?;
                let steps = path.relationships.iter().map(|step| AsJson::<Relationship>(step));
                map.serialize_entry("relationships", &Vec::from_iter(steps))?;
                map.end()
            }
            value => temporal::to_text(value).serialize(out),
        }
    }
}

impl Serialize for AsJson<'_, Map> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_map(self.0.iter().map(|(name, value)| (&**name, AsJson(value))))
    }
}

impl Serialize for AsJson<'_, Node> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(Some(3))?;
        map.serialize_entry("cid", &cid(self.0.id.0))?;
        map.serialize_entry("labels", &self.0.labels)?;
        map.serialize_entry("properties", &AsJson(&self.0.properties))?;
        map.end()
    }
}

impl Serialize for AsJson<'_, Relationship> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(Some(5))?;
        map.serialize_entry("cid", &cid(self.0.id.0))?;
        map.serialize_entry("end", &cid(self.0.end.0))?;
        map.serialize_entry("properties", &AsJson(&self.0.properties))?;
        map.serialize_entry("start", &cid(self.0.start.0))?;
        map.serialize_entry("type", &self.0.kind)?;
        map.end()
    }
}

fn cid(digest: [u8; 32]) -> String {
    Cid::from_digest(digest).to_string()
}
