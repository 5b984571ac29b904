//! A client and an embedder to test with.

mod conversation;
mod random;
mod values;

use std::sync::Arc;

use kotoba_query::Value;

use super::{
    chunks::{Chunker, Dechunker, Received},
    pack::{Dialect, Packer},
    tag,
    unpack::Unpacker,
    *,
};

/// The identity of a node or relationship with this `id()`.
fn name(id: u8) -> [u8; 32] {
    std::array::from_fn(|place| if place == 7 { 2 * id } else { 0 })
}

/// Its `elementId()`.
fn element_id(name: &[u8; 32], text: &mut String) {
    text.push_str(&format!("e{}", name[7] / 2));
}

fn text(text: &str) -> Value {
    Value::String(text.into())
}

fn map<const LENGTH: usize>(entries: [(&str, Value); LENGTH]) -> Value {
    Value::Map(Arc::new(entries.into_iter().map(|(name, value)| (name.into(), value)).collect()))
}

/// A message as a client sends it.
fn message(tag: u8, fields: &[Value]) -> Vec<u8> {
    let mut output = Chunker::default();
    output.begin_message();
    output.structure(tag, u8::try_from(fields.len()).unwrap());
    let dialect = Dialect::of(Version::NEWEST);
    let mut packer = Packer {
        output: &mut output,
        dialect,
        element_id,
        ids: &Default::default(),
        text: &mut String::new(),
    };
    for field in fields {
        packer.value(field);
    }
    output.end_message();
    output.take().to_vec()
}

/// What the server has sent since the last time, as text.
fn sent(connection: &mut Connection) -> Vec<String> {
    let output = connection.take_output();
    let mut bytes = &*output;
    let mut dechunker = Dechunker::default();
    let mut messages = Vec::new();
    while let Some(received) = dechunker.next(&mut bytes, usize::MAX) {
        let Received::Whole(message) = received else { panic!("{received:?}") };
        let dialect = Dialect::of(Version::NEWEST);
        let mut unpacker = Unpacker::new(&message, dialect, &Limits::default());
        let (tag, fields) = unpacker.structure().unwrap();
        let name = match tag {
            tag::SUCCESS => "SUCCESS",
            tag::RECORD => "RECORD",
            tag::IGNORED => "IGNORED",
            tag::FAILURE => "FAILURE",
            _ => panic!("{tag}"),
        };
        let fields = (0..fields).map(|_| show(&unpacker.value().unwrap()));
        messages.push(std::iter::once(name.to_owned()).chain(fields).collect::<Vec<_>>().join(" "));
        assert!(unpacker.is_empty());
    }
    messages
}

fn show(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Boolean(value) => value.to_string(),
        Value::Integer(value) => value.to_string(),
        Value::String(value) => value.to_string(),
        Value::List(values) => format!("[{}]", values.iter().map(show).collect::<Vec<_>>().join(", ")),
        Value::Map(map) => {
            let entries = map.iter().map(|(name, value)| format!("{name}: {}", show(value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
        }
        _ => format!("{value:?}"),
    }
}

fn settings() -> Settings {
    Settings {
        server: "Neo4j/5.4".into(),
        connection_id: "c".into(),
        silence_max: None,
        element_id,
        limits: Limits::default(),
    }
}
