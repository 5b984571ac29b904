//! Cypher's values.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

/// Named values.
pub type Map = BTreeMap<Arc<str>, Value>;

/// A Cypher value. `==` is structural, not Cypher's `=`: `NaN` differs from itself, and `1` from `1.0`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Value {
    /// A missing or unknown value.
    Null,
    /// True or false.
    Boolean(bool),
    /// A whole number.
    Integer(i64),
    /// A floating-point number.
    Float(f64),
    /// Text.
    String(Arc<str>),
    /// A byte string.
    Bytes(Arc<[u8]>),
    /// A list.
    List(Arc<Vec<Value>>),
    /// Named values.
    Map(Arc<Map>),
    /// A day.
    Date(Date),
    /// A time of day.
    LocalTime(LocalTime),
    /// A time of day at an offset.
    Time(Time),
    /// A day and a time of day.
    LocalDateTime(LocalDateTime),
    /// An instant, in a time zone.
    DateTime(DateTime),
    /// A length of time.
    Duration(Duration),
    /// A spatial point.
    Point(Point),
    /// A node.
    Node(Arc<Node>),
    /// A relationship.
    Relationship(Arc<Relationship>),
    /// A path.
    Path(Arc<Path>),
}

/// An opaque node id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub [u8; 32]);

/// An opaque relationship id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RelationshipId(pub [u8; 32]);

/// A node as it was when it was read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// Its id.
    pub id: NodeId,
    /// Its labels.
    pub labels: BTreeSet<Arc<str>>,
    /// Its properties. None is null.
    pub properties: Map,
}

impl Node {
    /// Stands for a node whose contents nothing reads.
    #[doc(hidden)]
    pub fn bare(id: NodeId) -> Arc<Self> {
        Arc::new(Self { id, labels: BTreeSet::new(), properties: Map::new() })
    }
}

/// A relationship as it was when it was read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Relationship {
    /// Its id.
    pub id: RelationshipId,
    /// Its type.
    pub kind: Arc<str>,
    /// Its start node.
    pub start: NodeId,
    /// Its end node.
    pub end: NodeId,
    /// Its properties. None is null.
    pub properties: Map,
}

/// Alternating nodes and relationships.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Path {
    /// One more than relationships.
    pub nodes: Vec<Arc<Node>>,
    /// Relationship `i` connects nodes `i` and `i + 1`, in either direction.
    pub relationships: Vec<Arc<Relationship>>,
}

/// A day of the proleptic Gregorian calendar.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Date {
    /// Since 1970-01-01.
    pub days: i64,
}

/// A time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LocalTime {
    /// Since midnight.
    pub nanoseconds: i64,
}

/// A time of day at an offset from UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Time {
    /// Since local midnight.
    pub nanoseconds: i64,
    /// East of Greenwich.
    pub offset_seconds: i32,
}

/// A date and a time of day, without a time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LocalDateTime {
    /// Since 1970-01-01T00:00:00.
    pub seconds: i64,
    /// Beyond those, less than a second.
    pub nanoseconds: u32,
}

/// An instant.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DateTime {
    /// Since 1970-01-01T00:00:00Z.
    pub seconds: i64,
    /// Beyond those, less than a second.
    pub nanoseconds: u32,
    /// The time zone.
    pub zone: Zone,
}

/// The time zone of an instant.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Zone {
    /// At an offset from UTC, in seconds east of Greenwich.
    Offset(i32),
    /// In a zone of the time zone database, and the offset that holds there at the instant.
    Named(Arc<str>, i32),
}

/// A length of time. Months, days and seconds have no fixed relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Duration {
    /// Whole months.
    pub months: i64,
    /// Whole days.
    pub days: i64,
    /// Whole seconds.
    pub seconds: i64,
    /// Beyond those, less than a second: never negative.
    pub nanoseconds: u32,
}

/// A point in a coordinate system.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Point {
    /// The system: 4326 and 4979 are WGS 84, 7203 and 9157 are Cartesian.
    pub srid: u32,
    /// The first coordinate.
    pub x: f64,
    /// The second.
    pub y: f64,
    /// The third, where the system has one.
    pub z: Option<f64>,
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a float has fewer digits than an integer: that is what floats are"
)]
pub(crate) fn to_float(integer: i64) -> f64 {
    integer as f64
}
