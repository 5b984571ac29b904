//! Values as bytes, in each version.

use std::{pin::pin, sync::Arc, task};

use kotoba_query::{
    Context, Date, DateTime, Duration, LocalDateTime, LocalTime, Map, MemoryGraph, Node, NodeId, Path, Point,
    Relationship, RelationshipId, Statement, Time, Value, Zone,
};
use proptest::prelude::*;

use super::{element_id, map, name, text};
use crate::{
    Limits, Version,
    chunks::{Chunker, Dechunker, Received},
    pack::{Dialect, Packer},
    unpack::Unpacker,
};

const OLD: Dialect = Dialect { version: Version { major: 4, minor: 4 }, has_utc: false };
const PATCHED: Dialect = Dialect { has_utc: true, ..OLD };
const NEW: Dialect = Dialect { version: Version::NEWEST, has_utc: true };

fn pack(value: &Value, dialect: Dialect) -> Vec<u8> {
    let mut output = Chunker::default();
    output.begin_message();
    Packer { output: &mut output, dialect, element_id, ids: &Default::default(), text: &mut String::new() }
        .value(value);
    output.end_message();
    let sent = output.take();
    let Some(Received::Whole(bytes)) = Dechunker::default().next(&mut &*sent, usize::MAX) else {
        panic!("a value is a whole message")
    };
    bytes
}

fn unpack(bytes: &[u8], dialect: Dialect) -> Result<Value, String> {
    let mut unpacker = Unpacker::new(bytes, dialect, &Limits::default());
    let value = unpacker.value().map_err(|failure| failure.message)?;
    assert!(unpacker.is_empty());
    Ok(value)
}

/// Text stands for itself, numbers for bytes.
fn bytes(parts: &str) -> Vec<u8> {
    parts
        .split_whitespace()
        .flat_map(|part| match part.strip_prefix('\'') {
            Some(text) => text.as_bytes().to_vec(),
            None => vec![u8::from_str_radix(part, 16).unwrap()],
        })
        .collect()
}

#[track_caller]
fn check(value: Value, dialect: Dialect, expected: &str) {
    assert_eq!(pack(&value, dialect), bytes(expected), "{value:?}");
    assert_eq!(unpack(&bytes(expected), dialect), Ok(value));
}

#[test]
fn plain_values() {
    let cases = [
        (Value::Null, "C0"),
        (Value::Boolean(false), "C2"),
        (Value::Boolean(true), "C3"),
        (Value::Integer(-16), "F0"),
        (Value::Integer(127), "7F"),
        (Value::Integer(-17), "C8 EF"),
        (Value::Integer(-129), "C9 FF 7F"),
        (Value::Integer(128), "C9 00 80"),
        (Value::Integer(32_768), "CA 00 00 80 00"),
        (Value::Integer(1 << 31), "CB 00 00 00 00 80 00 00 00"),
        (Value::Float(1.5), "C1 3F F8 00 00 00 00 00 00"),
        (text("aé"), "83 'aé"),
        (text(&"x".repeat(16)), "D0 10 'xxxxxxxxxxxxxxxx"),
        (Value::Bytes([1, 2].into()), "CC 02 01 02"),
        (Value::List(Arc::new(vec![Value::Null, text("a")])), "92 C0 81 'a"),
        (map([("a", Value::Integer(1)), ("b", map([]))]), "A2 81 'a 01 81 'b A0"),
    ];
    for (value, expected) in cases {
        check(value, NEW, expected);
    }
}

#[test]
fn times_and_places() {
    let cases = [
        (Value::Date(Date { days: 1 }), "B1 'D 01"),
        (Value::LocalTime(LocalTime { nanoseconds: 2 }), "B1 't 02"),
        (Value::Time(Time { nanoseconds: 2, offset_seconds: -1 }), "B2 'T 02 FF"),
        (Value::LocalDateTime(LocalDateTime { seconds: 1, nanoseconds: 2 }), "B2 'd 01 02"),
        (Value::Duration(Duration { months: 1, days: 2, seconds: -3, nanoseconds: 4 }), "B4 'E 01 02 FD 04"),
        (
            Value::Point(Point { srid: 7203, x: 0.0, y: 1.5, z: None }),
            "B3 'X C9 1C 23 C1 00 00 00 00 00 00 00 00 C1 3F F8 00 00 00 00 00 00",
        ),
        (
            Value::Point(Point { srid: 4979, x: 0.0, y: 0.0, z: Some(0.0) }),
            "B4 'Y C9 13 73 C1 00 00 00 00 00 00 00 00 C1 00 00 00 00 00 00 00 00 C1 00 00 00 00 00 00 00 00",
        ),
    ];
    for (value, expected) in cases {
        for dialect in [OLD, NEW] {
            check(value.clone(), dialect, expected);
        }
    }
}

#[test]
fn date_times_are_local_in_old_versions() {
    let at = |seconds, zone| Value::DateTime(DateTime { seconds, nanoseconds: 5, zone });
    let offset = at(0, Zone::Offset(60));
    check(offset.clone(), NEW, "B3 'I 00 05 3C");
    check(offset.clone(), PATCHED, "B3 'I 00 05 3C");
    check(offset, OLD, "B3 'F 3C 05 3C");
    let summer = at(1_720_000_000, Zone::Named("Europe/Berlin".into(), 7_200));
    check(summer.clone(), NEW, "B3 'i CA 66 85 1E 00 05 8D 'Europe/Berlin");
    check(summer, OLD, "B3 'f CA 66 85 3A 20 05 8D 'Europe/Berlin");
}

#[test]
fn elements_have_string_ids_from_5_0_on() {
    let node =
        |id| Arc::new(Node { id: NodeId(name(id)), labels: ["L".into()].into(), properties: [].into() });
    let relationship = |id, start, end| {
        Arc::new(Relationship {
            id: RelationshipId(name(id)),
            kind: "T".into(),
            start: NodeId(name(start)),
            end: NodeId(name(end)),
            properties: [("p".into(), Value::Null)].into(),
        })
    };
    let path = Path {
        nodes: vec![node(1), node(2), node(1)],
        relationships: vec![relationship(7, 1, 2), relationship(8, 1, 2)],
    };
    let cases = [
        (Value::Node(node(1)), "B3 'N 01 91 81 'L A0", "B4 'N 01 91 81 'L A0 82 'e1"),
        (
            Value::Relationship(relationship(7, 1, 2)),
            "B5 'R 07 01 02 81 'T A1 81 'p C0",
            "B8 'R 07 01 02 81 'T A1 81 'p C0 82 'e7 82 'e1 82 'e2",
        ),
        (
            Value::Path(Arc::new(path)),
            "B3 'P 93 B3 'N 01 91 81 'L A0 B3 'N 02 91 81 'L A0 B3 'N 01 91 81 'L A0
             92 B3 'r 07 81 'T A1 81 'p C0 B3 'r 08 81 'T A1 81 'p C0 94 01 01 FE 02",
            "B3 'P 93 B4 'N 01 91 81 'L A0 82 'e1 B4 'N 02 91 81 'L A0 82 'e2 B4 'N 01 91 81 'L A0 82 'e1
             92 B4 'r 07 81 'T A1 81 'p C0 82 'e7 B4 'r 08 81 'T A1 81 'p C0 82 'e8 94 01 01 FE 02",
        ),
    ];
    for (value, old, new) in cases {
        assert_eq!(pack(&value, OLD), bytes(old));
        assert_eq!(pack(&value, NEW), bytes(new));
        assert!(unpack(&bytes(new), NEW).unwrap_err().contains("elementId()"));
    }
}

/// Polls a future that only yields and never waits.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let task::Poll::Ready(value) =
            future.as_mut().poll(&mut task::Context::from_waker(task::Waker::noop()))
        {
            return value;
        }
    }
}

#[test]
fn numeric_ids_equal_those_of_statements() {
    let statement = Statement::parse("CREATE (n) RETURN n, id(n)").unwrap();
    let cursor = block_on(statement.run(MemoryGraph::new(), Map::new(), Context::default()));
    let rows = block_on(cursor.unwrap().next(1)).unwrap();
    let [node, id] = &rows[0][..] else { panic!("{rows:?}") };
    let id = pack(id, OLD);
    assert_eq!(pack(node, OLD)[2..2 + id.len()], id);
}

#[test]
fn invalid_values_are_refused() {
    let cases = [
        ("", "ends within"),
        ("C7", "no meaning"),
        ("82 'a", "ends within"),
        ("81 FF", "UTF-8"),
        ("D6 FF FF FF FF C0", "ends within"),
        ("DA FF FF FF FF 81 'a C0", "ends within"),
        ("CE FF FF FF FF", "ends within"),
        ("A1 01 01", "a string is missing"),
        ("B1 'D CB 7F FF FF FF FF FF FF FF", "part of a date"),
        ("B2 'd 00 CA 3B 9A CA 00", "part of a date"),
        ("B2 'T 00 CA 00 00 FD 21", "part of a date"),
        ("B4 'E 00 00 CB 7F FF FF FF FF FF FF FF CA 7F FF FF FF", "too long"),
        ("B3 'i 00 00 81 'X", "'X' is no time zone"),
        ("B3 'F 00 00 00", "unknown type"),
        ("B2 'D 00 00", "unknown type"),
        ("B3 'X 01 01 01", "coordinate system 1"),
    ];
    for (sent, expected) in cases {
        let message = unpack(&bytes(sent), NEW).unwrap_err();
        assert!(message.contains(expected), "{sent}: {message}");
    }
    let deep = [vec![0x91; 101], vec![0xC0]].concat();
    assert!(unpack(&deep, NEW).unwrap_err().contains("too deeply"));
    assert!(unpack(&deep[1..], NEW).is_ok());
}

#[test]
fn nanoseconds_are_never_negative() {
    let half_before = Duration { months: 0, days: 0, seconds: -1, nanoseconds: 500_000_000 };
    assert_eq!(unpack(&bytes("B4 'E 00 00 00 CA E2 32 9B 00"), NEW), Ok(Value::Duration(half_before)));
}

fn any_value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Boolean),
        any::<i64>().prop_map(Value::Integer),
        any::<i16>().prop_map(|value| Value::Integer(value.into())),
        (-1e300..1e300).prop_map(Value::Float),
        ".{0,20}".prop_map(|value| Value::String(value.into())),
        // Some messages are longer than a chunk.
        (0..5_000_usize).prop_map(|length| Value::Bytes(vec![7; length].into())),
    ];
    leaf.prop_recursive(4, 60, 20, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..20).prop_map(|values| Value::List(Arc::new(values))),
            prop::collection::btree_map("[a-z]{0,20}".prop_map(Arc::from), inner, 0..20)
                .prop_map(|map| Value::Map(Arc::new(map))),
        ]
    })
}

proptest! {
    #[test]
    fn values_round_trip(value in any_value()) {
        prop_assert_eq!(unpack(&pack(&value, NEW), NEW), Ok(value));
    }
}
