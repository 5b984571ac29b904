//! The PackStream encoder. A marker byte gives a value's type, and holds small values itself.

use std::sync::Arc;

use kotoba_query::{DateTime, Map, Node, NumericIds, Path, Point, Relationship, Value, Zone, temporal};

use super::{chunks::Chunker, tag, version::Version};

/// The encoding of structures, which depends on the version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Dialect {
    pub(super) version: Version,
    /// Date-times are encoded in UTC, not in local time.
    pub(super) has_utc: bool,
}

impl Dialect {
    /// The dialect of a version, without patches.
    pub(super) fn of(version: Version) -> Self {
        Self { version, has_utc: version.major >= 5 }
    }
}

/// The markers of a sized type, for lengths below 16, 256, 65,536 and above.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    tiny: Option<u8>,
    /// The markers for 16-bit and 32-bit lengths follow this one.
    small: u8,
}

const BYTES: Sizes = Sizes { tiny: None, small: 0xCC };
const STRING: Sizes = Sizes { tiny: Some(0x80), small: 0xD0 };
const LIST: Sizes = Sizes { tiny: Some(0x90), small: 0xD4 };
const MAP: Sizes = Sizes { tiny: Some(0xA0), small: 0xD8 };

/// PackStream's core types.
impl Chunker {
    pub(super) fn null(&mut self) {
        self.put(&[0xC0]);
    }

    pub(super) fn boolean(&mut self, value: bool) {
        self.put(&[0xC2 + u8::from(value)]);
    }

    #[inline]
    pub(super) fn integer(&mut self, value: i64) {
        let [a, b, c, d, e, f, g, h] = value.to_be_bytes();
        match value {
            -0x10..=0x7F => self.put(&[h]),
            -0x80..=-0x11 => self.put(&[0xC8, h]),
            -0x8000..=0x7FFF => self.put(&[0xC9, g, h]),
            -0x8000_0000..=0x7FFF_FFFF => self.put(&[0xCA, e, f, g, h]),
            _ => self.put(&[0xCB, a, b, c, d, e, f, g, h]),
        }
    }

    pub(super) fn float(&mut self, value: f64) {
        let [a, b, c, d, e, f, g, h] = value.to_be_bytes();
        self.put(&[0xC1, a, b, c, d, e, f, g, h]);
    }

    #[inline]
    pub(super) fn string(&mut self, value: &str) {
        self.size(STRING, value.len());
        self.put(value.as_bytes());
    }

    pub(super) fn bytes(&mut self, value: &[u8]) {
        self.size(BYTES, value.len());
        self.put(value);
    }

    /// Writes a list header.
    #[inline]
    pub(super) fn list(&mut self, length: usize) {
        self.size(LIST, length);
    }

    /// Writes a map header.
    pub(super) fn map(&mut self, length: usize) {
        self.size(MAP, length);
    }

    /// Writes a structure header.
    pub(super) fn structure(&mut self, tag: u8, fields: u8) {
        assert!(fields < 0x10, "a structure has at most 15 fields");
        self.put(&[0xB0 | fields, tag]);
    }

    #[inline]
    fn size(&mut self, sizes: Sizes, length: usize) {
        let length = u32::try_from(length).expect("nothing in a query's memory has 2^32 parts");
        let [a, b, c, d] = length.to_be_bytes();
        match (sizes.tiny, length) {
            (Some(tiny), ..0x10) => self.put(&[tiny | d]),
            (_, ..0x100) => self.put(&[sizes.small, d]),
            (_, ..0x1_0000) => self.put(&[sizes.small + 1, c, d]),
            (_, _) => self.put(&[sizes.small + 2, a, b, c, d]),
        }
    }
}

/// Appends the `elementId()` of a node's or relationship's identity to a string.
pub(super) type ElementId = fn(&[u8; 32], &mut String);

/// Writes the values of queries.
#[derive(Debug)]
pub(super) struct Packer<'a> {
    pub(super) output: &'a mut Chunker,
    pub(super) dialect: Dialect,
    pub(super) element_id: ElementId,
    pub(super) ids: &'a NumericIds,
    /// A scratch buffer for element ids.
    pub(super) text: &'a mut String,
}

impl Packer<'_> {
    pub(super) fn value(&mut self, value: &Value) {
        match value {
            Value::Null => self.output.null(),
            Value::Boolean(value) => self.output.boolean(*value),
            Value::Integer(value) => self.output.integer(*value),
            Value::Float(value) => self.output.float(*value),
            Value::String(value) => self.output.string(value),
            Value::Bytes(value) => self.output.bytes(value),
            Value::List(values) => self.values(values),
            Value::Map(map) => self.map(map),
            Value::Date(date) => self.numbers(tag::DATE, &[date.days]),
            Value::LocalTime(time) => self.numbers(tag::LOCAL_TIME, &[time.nanoseconds]),
            Value::Time(time) => {
                self.numbers(tag::TIME, &[time.nanoseconds, time.offset_seconds.into()]);
            }
            Value::LocalDateTime(time) => {
                self.numbers(tag::LOCAL_DATE_TIME, &[time.seconds, time.nanoseconds.into()]);
            }
            Value::DateTime(time) => self.date_time(time),
            Value::Duration(length) => self.numbers(
                tag::DURATION,
                &[length.months, length.days, length.seconds, length.nanoseconds.into()],
            ),
            Value::Point(point) => self.point(point),
            Value::Node(node) => self.node(node),
            Value::Relationship(relationship) => self.relationship(relationship),
            Value::Path(path) => self.path(path),
        }
    }

    pub(super) fn values(&mut self, values: &[Value]) {
        self.output.list(values.len());
        for value in values {
            self.value(value);
        }
    }

    pub(super) fn map(&mut self, map: &Map) {
        self.output.map(map.len());
        for (name, value) in map {
            self.output.string(name);
            self.value(value);
        }
    }

    fn numbers<const FIELDS: usize>(&mut self, tag: u8, numbers: &[i64; FIELDS]) {
        self.output.structure(tag, FIELDS as u8);
        for number in numbers {
            self.output.integer(*number);
        }
    }

    fn date_time(&mut self, time: &DateTime) {
        let (Zone::Offset(offset) | Zone::Named(_, offset)) = &time.zone;
        let (seconds, with_offset, with_zone) = if self.dialect.has_utc {
            (time.seconds, tag::DATE_TIME, tag::DATE_TIME_ZONE)
        } else {
            let local = time.seconds.saturating_add(i64::from(*offset));
            (local, tag::LEGACY_DATE_TIME, tag::LEGACY_DATE_TIME_ZONE)
        };
        match &time.zone {
            Zone::Named(zone, _) if temporal::follows_zone_rules(time) => {
                self.output.structure(with_zone, 3);
                self.output.integer(seconds);
                self.output.integer(time.nanoseconds.into());
                self.output.string(zone);
            }
            // A value stored under other zone rules keeps its instant.
            Zone::Offset(_) | Zone::Named(..) => {
                self.numbers(with_offset, &[seconds, time.nanoseconds.into(), (*offset).into()]);
            }
        }
    }

    fn point(&mut self, point: &Point) {
        let (tag, fields) = match point.z {
            None => (tag::POINT_2D, 3),
            Some(_) => (tag::POINT_3D, 4),
        };
        self.output.structure(tag, fields);
        self.output.integer(point.srid.into());
        for coordinate in [Some(point.x), Some(point.y), point.z].into_iter().flatten() {
            self.output.float(coordinate);
        }
    }

    fn node(&mut self, node: &Node) {
        let id = &node.id.0;
        self.output.structure(tag::NODE, if self.dialect.version.has_element_ids() { 4 } else { 3 });
        self.output.integer(self.ids.of(id));
        self.output.list(node.labels.len());
        for label in &node.labels {
            self.output.string(label);
        }
        self.map(&node.properties);
        self.element_ids(&[id]);
    }

    fn relationship(&mut self, relationship: &Relationship) {
        let ids = [&relationship.id.0, &relationship.start.0, &relationship.end.0];
        self.output.structure(tag::RELATIONSHIP, if self.dialect.version.has_element_ids() { 8 } else { 5 });
        for id in ids {
            self.output.integer(self.ids.of(id));
        }
        self.output.string(&relationship.kind);
        self.map(&relationship.properties);
        self.element_ids(&ids);
    }

    /// A relationship without its endpoints, which its path provides.
    fn unbound_relationship(&mut self, relationship: &Relationship) {
        let id = &relationship.id.0;
        self.output
            .structure(tag::UNBOUND_RELATIONSHIP, if self.dialect.version.has_element_ids() { 4 } else { 3 });
        self.output.integer(self.ids.of(id));
        self.output.string(&relationship.kind);
        self.map(&relationship.properties);
        self.element_ids(&[id]);
    }

    /// Bolt specifies deduplicated nodes, but clients only follow indexes. Most paths have no repeats, and finding them costs more than
    /// sending them.
    fn path(&mut self, path: &Path) {
        self.output.structure(tag::PATH, 3);
        self.output.list(path.nodes.len());
        for node in &path.nodes {
            self.node(node);
        }
        self.output.list(path.relationships.len());
        for relationship in &path.relationships {
            self.unbound_relationship(relationship);
        }
        // Each step has the relationship's index, from 1 and negative if it is traversed backwards, and the next node's.
        self.output.list(2 * path.relationships.len());
        for ((place, relationship), node) in (1..).zip(&path.relationships).zip(&path.nodes) {
            self.output.integer(if relationship.start == node.id { place } else { -place });
            self.output.integer(place);
        }
    }

    fn element_ids(&mut self, names: &[&[u8; 32]]) {
        if self.dialect.version.has_element_ids() {
            for name in names {
                self.text.clear();
                (self.element_id)(name, self.text);
                self.output.string(self.text);
            }
        }
    }
}

pub(super) fn strings(output: &mut Chunker, strings: &[Arc<str>]) {
    output.list(strings.len());
    for string in strings {
        output.string(string);
    }
}
