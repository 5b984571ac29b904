//! The codec for query values that travel between nodes.

use std::sync::Arc;

use kotoba_query::{
    Date, DateTime, Duration, LocalDateTime, LocalTime, Map, Node, NodeId, Point, Time, Value, Zone,
};
use serde::{Deserialize, Serialize};

/// The deepest nesting of lists and maps.
const DEPTH_MAX: usize = 64;

/// Values as a flat list, so that reading it takes no deeper stack than [`WireValues::into_values`] allows.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireValues(Vec<Piece>);

/// One element of the flat list. The contents of a list, map or node follow it.
#[derive(Debug, Serialize, Deserialize)]
enum Piece {
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f64),
    String(String),
    Bytes(Vec<u8>),
    List(usize),
    Map(Vec<String>),
    Node([u8; 32], Vec<String>, Vec<String>),
    Date(i64),
    LocalTime(i64),
    Time(i64, i32),
    LocalDateTime(i64, u32),
    DateTime(i64, u32, i32, Option<String>),
    Duration(i64, i64, i64, u32),
    Point(u32, f64, f64, Option<f64>),
}

impl WireValues {
    /// `None` if the values contain a relationship or path.
    pub(crate) fn of(values: &[Value]) -> Option<Self> {
        let mut sent = Self(Vec::with_capacity(values.len()));
        values.iter().try_for_each(|value| sent.add(value))?;
        Some(sent)
    }

    fn add(&mut self, value: &Value) -> Option<()> {
        let names = |map: &Map| map.keys().map(ToString::to_string).collect();
        self.0.push(match value {
            Value::Null => Piece::Null,
            Value::Boolean(truth) => Piece::Boolean(*truth),
            Value::Integer(number) => Piece::Integer(*number),
            Value::Float(number) => Piece::Float(*number),
            Value::String(text) => Piece::String(text.to_string()),
            Value::Bytes(bytes) => Piece::Bytes(bytes.to_vec()),
            Value::List(items) => Piece::List(items.len()),
            Value::Map(map) => Piece::Map(names(map)),
            Value::Node(node) => Piece::Node(
                node.id.0,
                node.labels.iter().map(ToString::to_string).collect(),
                names(&node.properties),
            ),
            Value::Date(date) => Piece::Date(date.days),
            Value::LocalTime(time) => Piece::LocalTime(time.nanoseconds),
            Value::Time(time) => Piece::Time(time.nanoseconds, time.offset_seconds),
            Value::LocalDateTime(instant) => Piece::LocalDateTime(instant.seconds, instant.nanoseconds),
            Value::DateTime(DateTime { seconds, nanoseconds, zone }) => match zone {
                Zone::Offset(offset) => Piece::DateTime(*seconds, *nanoseconds, *offset, None),
                Zone::Named(name, offset) => {
                    Piece::DateTime(*seconds, *nanoseconds, *offset, Some(name.to_string()))
                }
            },
            Value::Duration(length) => {
                Piece::Duration(length.months, length.days, length.seconds, length.nanoseconds)
            }
            Value::Point(point) => Piece::Point(point.srid, point.x, point.y, point.z),
            Value::Relationship(_) | Value::Path(_) => return None,
        });
        match value {
            Value::List(items) => items.iter().try_for_each(|item| self.add(item)),
            Value::Map(map) => map.values().try_for_each(|item| self.add(item)),
            Value::Node(node) => node.properties.values().try_for_each(|item| self.add(item)),
            _ => Some(()),
        }
    }

    /// `None` if the values are incomplete, or nested too deeply.
    pub(crate) fn into_values(self) -> Option<Vec<Value>> {
        let (mut pieces, mut values) = (self.0.into_iter(), Vec::new());
        while pieces.len() > 0 {
            values.push(take(&mut pieces, DEPTH_MAX)?);
        }
        Some(values)
    }
}

fn take(pieces: &mut std::vec::IntoIter<Piece>, depth: usize) -> Option<Value> {
    let piece = pieces.next()?;
    let mut inner = || take(pieces, depth.checked_sub(1)?);
    let mut map = |names: Vec<String>| {
        names.into_iter().map(|name| Some((name.into(), inner()?))).collect::<Option<Map>>()
    };
    Some(match piece {
        Piece::Null => Value::Null,
        Piece::Boolean(truth) => Value::Boolean(truth),
        Piece::Integer(number) => Value::Integer(number),
        Piece::Float(number) => Value::Float(number),
        Piece::String(text) => Value::String(text.into()),
        Piece::Bytes(bytes) => Value::Bytes(bytes.into()),
        Piece::List(count) => Value::List(Arc::new((0..count).map(|_| inner()).collect::<Option<_>>()?)),
        Piece::Map(names) => Value::Map(Arc::new(map(names)?)),
        Piece::Node(id, labels, names) => {
            let labels = labels.into_iter().map(Arc::from).collect();
            Value::Node(Arc::new(Node { id: NodeId(id), labels, properties: map(names)? }))
        }
        Piece::Date(days) => Value::Date(Date { days }),
        Piece::LocalTime(nanoseconds) => Value::LocalTime(LocalTime { nanoseconds }),
        Piece::Time(nanoseconds, offset_seconds) => Value::Time(Time { nanoseconds, offset_seconds }),
        Piece::LocalDateTime(seconds, nanoseconds) => {
            Value::LocalDateTime(LocalDateTime { seconds, nanoseconds })
        }
        Piece::DateTime(seconds, nanoseconds, offset, name) => {
            let zone = name.map_or(Zone::Offset(offset), |name| Zone::Named(name.into(), offset));
            Value::DateTime(DateTime { seconds, nanoseconds, zone })
        }
        Piece::Duration(months, days, seconds, nanoseconds) => {
            Value::Duration(Duration { months, days, seconds, nanoseconds })
        }
        Piece::Point(srid, x, y, z) => Value::Point(Point { srid, x, y, z }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_too_deep_or_incomplete_is_not_read() {
        let nested = |depth| WireValues((0..depth).map(|_| Piece::List(1)).chain([Piece::Null]).collect());
        assert!(nested(DEPTH_MAX).into_values().is_some());
        assert_eq!(nested(100_000).into_values(), None);
        assert_eq!(WireValues(vec![Piece::List(usize::MAX), Piece::Null]).into_values(), None);
    }
}
