//! `apoc.convert`: between values and JSON.

use std::sync::Arc;

use serde_json::Value as Json;

use crate::{
    Error, Value,
    eval::{
        bounds,
        environment::Environment,
        functions::{Function, Kind, mismatch, string::text},
    },
    model::{meter::ScopedReservation, text::to_text},
};

/// Memory while JSON is parsed and converted: a map allocates at least one tree node in each form.
const MAP_BYTES: usize = 1536;
/// Likewise for an item of a list or an entry of a map.
const ITEM_BYTES: usize = 256;

pub(in super::super) const FUNCTIONS: &[Function] = &[
    Function::new("apoc.convert.fromJsonList(text)", "the parsed value", |a, env| {
        parse("apoc.convert.fromJsonList", &a[0], Json::is_array, env)
    })
    .gives(Kind::LIST),
    Function::new("apoc.convert.fromJsonMap(text)", "the parsed value", |a, env| {
        parse("apoc.convert.fromJsonMap", &a[0], Json::is_object, env)
    })
    .gives(Kind::MAP),
    Function::new(
        "apoc.convert.toJson(x)",
        "JSON text; times become strings. Takes no entities or points: use `properties()`",
        |a, env| {
            let mut writer =
                Writer { json: String::new(), memory: ScopedReservation::new(env.meter, TO_JSON), env };
            writer.value(&a[0])?;
            let Writer { json, memory, .. } = writer;
            drop(memory);
            bounds::build_text(TO_JSON, json.len(), env.meter, || json)
        },
    )
    .gives(Kind::STRING)
    .with_null(),
];

const TO_JSON: &str = "apoc.convert.toJson()";

fn parse(
    function: &str,
    source: &Value,
    is_expected: fn(&Json) -> bool,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let source = text(function, source)?;
    let _memory = env.meter.reserve(parsed_bytes(source), function)?;
    match serde_json::from_str(source) {
        Ok(Json::Null) => Ok(Value::Null),
        Ok(json) if is_expected(&json) => Ok(from_json(json)),
        Ok(_) => Err(Error::argument(format!("{function}() was given JSON of another type"))),
        Err(_) if source.is_empty() => Ok(Value::Null),
        Err(error) => Err(Error::argument(format!("{function}() was given invalid JSON: {error}"))),
    }
}

/// The memory that parsing a text takes, at most.
pub(crate) fn parsed_bytes(source: &str) -> usize {
    let bytes = source.bytes().map(|byte| match byte {
        b'{' => MAP_BYTES,
        b'[' | b',' => ITEM_BYTES,
        _ => 2,
    });
    bytes.fold(0, usize::saturating_add)
}

pub(crate) fn from_json(json: Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(truth) => Value::Boolean(truth),
        Json::Number(number) => {
            number.as_i64().map(Value::Integer).or(number.as_f64().map(Value::Float)).unwrap_or(Value::Null)
        }
        Json::String(text) => Value::String(text.into()),
        Json::Array(items) => Value::List(Vec::from_iter(items.into_iter().map(from_json)).into()),
        Json::Object(entries) => Value::Map(Arc::new(
            entries.into_iter().map(|(key, value)| (key.into(), from_json(value))).collect(),
        )),
    }
}

/// Charges the text as it grows: a value whose parts are shared can be far smaller than its JSON.
struct Writer<'a, 'e> {
    json: String,
    memory: ScopedReservation<'a>,
    env: &'a Environment<'e>,
}

impl Writer<'_, '_> {
    fn value(&mut self, value: &Value) -> Result<(), Error> {
        match value {
            Value::Null => self.push("null"),
            Value::Boolean(truth) => self.push(&truth.to_string()),
            Value::Integer(number) => self.push(&number.to_string()),
            Value::Float(number) if number.is_finite() => self.push(&Json::from(*number).to_string()),
            Value::List(items) => {
                self.push("[")?;
                for (place, item) in items.iter().enumerate() {
                    self.push(if place == 0 { "" } else { "," })?;
                    self.value(item)?;
                }
                self.push("]")
            }
            Value::Map(map) => {
                self.push("{")?;
                for (place, (key, item)) in map.iter().enumerate() {
                    self.push(if place == 0 { "" } else { "," })?;
                    self.string(key)?;
                    self.push(":")?;
                    self.value(item)?;
                }
                self.push("}")
            }
            other => match to_text(other).filter(|_| !matches!(other, Value::Point(_))) {
                Some(text) => self.string(&text),
                None => Err(mismatch(
                    "apoc.convert.toJson",
                    "maps, lists, numbers, booleans, strings and times",
                    other,
                )),
            },
        }
    }

    fn string(&mut self, text: &str) -> Result<(), Error> {
        // An escape takes up to six bytes.
        let _memory = self.env.meter.reserve(7 * text.len(), TO_JSON)?;
        self.push(&Json::from(text).to_string())
    }

    fn push(&mut self, part: &str) -> Result<(), Error> {
        self.env.meter.tick(1)?;
        self.memory.grow(2 * part.len())?;
        self.json.push_str(part);
        Ok(())
    }
}
