//! The PackStream decoder. Input is untrusted: no memory is allocated for a length until its bytes have arrived.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_query::{
    Date, DateTime, Duration, Failure, LocalDateTime, LocalTime, Map, Point, Time, Value, Zone,
    temporal::{self, Problem},
};

use super::{limits::Limits, pack::Dialect, tag};

/// The message is malformed.
pub(super) const INVALID_FORMAT: &str = "Neo.ClientError.Request.InvalidFormat";
/// The request is invalid.
pub(super) const INVALID: &str = "Neo.ClientError.Request.Invalid";

const NANOSECONDS_PER_SECOND: i64 = 1_000_000_000;
const SECONDS_PER_DAY: i64 = 86_400;
/// 1 January of the year -999,999,999 and 31 December of 999,999,999.
const DAYS: std::ops::RangeInclusive<i64> = -365_243_219_162..=365_241_780_471;
const OFFSET_SECONDS_MAX: i64 = 18 * 3_600;
/// The size of a B-tree node, which holds eleven entries.
const MAP_NODE_BYTES: usize = 11 * (size_of::<Arc<str>>() + size_of::<Value>());
/// The overhead of an `Arc`.
const SHARED_BYTES: usize = 16;

pub(super) fn invalid(message: impl Into<String>) -> Failure {
    Failure { code: INVALID, message: message.into() }
}

fn malformed(message: &str) -> Failure {
    Failure { code: INVALID_FORMAT, message: format!("This is not PackStream: {message}") }
}

fn truncated() -> Failure {
    malformed("the message ends within a value")
}

/// Reads the values of one message.
#[derive(Debug)]
pub(super) struct Unpacker<'a> {
    rest: &'a [u8],
    dialect: Dialect,
    /// The remaining memory budget.
    bytes_left: usize,
    /// The remaining nesting depth.
    depth_left: usize,
    /// Interns property names, which repeat in every row that a client sends.
    names: BTreeSet<Arc<str>>,
}

impl<'a> Unpacker<'a> {
    pub(super) fn new(message: &'a [u8], dialect: Dialect, limits: &Limits) -> Self {
        let Limits { value_bytes_max: bytes_left, depth_max: depth_left, .. } = *limits;
        Self { rest: message, dialect, bytes_left, depth_left, names: BTreeSet::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// A structure's tag and how many fields follow.
    pub(super) fn structure(&mut self) -> Result<(u8, usize), Failure> {
        match self.array()? {
            [marker @ 0xB0..=0xBF, tag] => Ok((tag, usize::from(marker & 0x0F))),
            _ => Err(malformed("a structure is missing")),
        }
    }

    pub(super) fn value(&mut self) -> Result<Value, Failure> {
        let [marker] = self.array()?;
        Ok(match marker {
            0x00..=0x7F | 0xC8..=0xCB | 0xF0..=0xFF => Value::Integer(self.integer_after(marker)?),
            0x80..=0x8F | 0xD0..=0xD2 => {
                let text = self.text_after(marker)?;
                self.charge(SHARED_BYTES + text.len())?;
                Value::String(text.into())
            }
            0x90..=0x9F | 0xD4..=0xD6 => {
                let length = self.length_after(marker, 0xD4)?;
                self.nested(|nested| nested.list(length))?
            }
            0xA0..=0xAF | 0xD8..=0xDA => {
                let length = self.length_after(marker, 0xD8)?;
                self.nested(|nested| nested.map(length))?
            }
            0xB0..=0xBF => {
                let [tag] = self.array()?;
                self.structured(tag, marker & 0x0F)?
            }
            0xC0 => Value::Null,
            0xC1 => Value::Float(f64::from_be_bytes(self.array()?)),
            0xC2 => Value::Boolean(false),
            0xC3 => Value::Boolean(true),
            0xCC..=0xCE => {
                let length = self.length_after(marker, 0xCC)?;
                let bytes = self.take(length)?;
                self.charge(SHARED_BYTES + length)?;
                Value::Bytes(bytes.into())
            }
            0xC4..=0xC7 | 0xCF | 0xD3 | 0xD7 | 0xDB..=0xEF => {
                return Err(malformed("a value begins with a byte that has no meaning"));
            }
        })
    }

    fn list(&mut self, length: usize) -> Result<Value, Failure> {
        // Each value takes at least one byte, which bounds the allocation.
        if length > self.rest.len() {
            return Err(truncated());
        }
        self.charge(SHARED_BYTES + size_of::<Vec<Value>>() + length.saturating_mul(size_of::<Value>()))?;
        let mut values = Vec::with_capacity(length);
        for _ in 0..length {
            values.push(self.value()?);
        }
        Ok(Value::List(Arc::new(values)))
    }

    fn map(&mut self, length: usize) -> Result<Value, Failure> {
        let mut map = Map::new();
        self.charge(SHARED_BYTES + size_of::<Map>())?;
        for place in 0..length {
            // A full B-tree node splits into two half-full ones.
            match place {
                0 => self.charge(MAP_NODE_BYTES)?,
                _ if place % 11 == 0 => self.charge(2 * MAP_NODE_BYTES)?,
                _ => {}
            }
            let name = self.name()?;
            let value = self.value()?;
            map.insert(name, value);
        }
        Ok(Value::Map(Arc::new(map)))
    }

    fn name(&mut self) -> Result<Arc<str>, Failure> {
        let text = self.text()?;
        if let Some(name) = self.names.get(text) {
            return Ok(Arc::clone(name));
        }
        // One reference is in the map, and one in the interner.
        self.charge(SHARED_BYTES + text.len() + 2 * size_of::<Arc<str>>())?;
        let name = Arc::<str>::from(text);
        self.names.insert(Arc::clone(&name));
        Ok(name)
    }

    fn structured(&mut self, tag: u8, fields: u8) -> Result<Value, Failure> {
        let has_utc = self.dialect.has_utc;
        Ok(match (tag, fields) {
            (tag::DATE, 1) => Value::Date(Date { days: self.within(DAYS)? }),
            (tag::LOCAL_TIME, 1) => Value::LocalTime(LocalTime { nanoseconds: self.time_of_day()? }),
            (tag::TIME, 2) => {
                Value::Time(Time { nanoseconds: self.time_of_day()?, offset_seconds: self.offset()? })
            }
            (tag::LOCAL_DATE_TIME, 2) => {
                let (seconds, nanoseconds) = self.seconds()?;
                Value::LocalDateTime(LocalDateTime { seconds, nanoseconds })
            }
            (tag::DATE_TIME, 3) if has_utc => {
                let (seconds, nanoseconds) = self.seconds()?;
                Value::DateTime(DateTime { seconds, nanoseconds, zone: Zone::Offset(self.offset()?) })
            }
            (tag::LEGACY_DATE_TIME, 3) if !has_utc => {
                let (local, nanoseconds) = self.seconds()?;
                let offset = self.offset()?;
                let seconds = local - i64::from(offset);
                Value::DateTime(DateTime { seconds, nanoseconds, zone: Zone::Offset(offset) })
            }
            (tag::DATE_TIME_ZONE, 3) if has_utc => {
                let (seconds, nanoseconds) = self.seconds()?;
                self.in_zone(Value::DateTime(DateTime { seconds, nanoseconds, zone: Zone::Offset(0) }))?
            }
            (tag::LEGACY_DATE_TIME_ZONE, 3) if !has_utc => {
                let (seconds, nanoseconds) = self.seconds()?;
                self.in_zone(Value::LocalDateTime(LocalDateTime { seconds, nanoseconds }))?
            }
            (tag::DURATION, 4) => self.duration()?,
            (tag::POINT_2D, 3) => self.point(&[4326, 7203], false)?,
            (tag::POINT_3D, 4) => self.point(&[4979, 9157], true)?,
            (tag::NODE | tag::RELATIONSHIP | tag::UNBOUND_RELATIONSHIP | tag::PATH, _) => {
                return Err(invalid(
                    "Nodes, relationships and paths cannot be parameters: pass their elementId().",
                ));
            }
            _ => {
                return Err(invalid(format!("A value has an unknown type ({tag:#04X}, {fields} fields).")));
            }
        })
    }

    fn duration(&mut self) -> Result<Value, Failure> {
        let [months, days, seconds, nanoseconds] =
            [self.integer()?, self.integer()?, self.integer()?, self.integer()?];
        let seconds = seconds
            .checked_add(nanoseconds.div_euclid(NANOSECONDS_PER_SECOND))
            .ok_or_else(|| invalid("A duration is too long."))?;
        let nanoseconds = nanoseconds.rem_euclid(NANOSECONDS_PER_SECOND) as u32;
        Ok(Value::Duration(Duration { months, days, seconds, nanoseconds }))
    }

    fn point(&mut self, systems: &[u32], has_z: bool) -> Result<Value, Failure> {
        let srid = self.integer()?;
        let srid = systems.iter().copied().find(|system| i64::from(*system) == srid).ok_or_else(|| {
            invalid(format!(
                "A point is in the coordinate system {srid}. There are 4326 and 4979 (WGS 84), 7203 and 9157 (Cartesian)."
            ))
        })?;
        let (x, y) = (self.float()?, self.float()?);
        let z = if has_z { Some(self.float()?) } else { None };
        Ok(Value::Point(Point { srid, x, y, z }))
    }

    /// Epoch seconds within the calendar's range, and nanoseconds.
    fn seconds(&mut self) -> Result<(i64, u32), Failure> {
        let seconds = DAYS.start() * SECONDS_PER_DAY..=DAYS.end() * SECONDS_PER_DAY + SECONDS_PER_DAY - 1;
        Ok((self.within(seconds)?, self.within(0..=NANOSECONDS_PER_SECOND - 1)? as u32))
    }

    fn time_of_day(&mut self) -> Result<i64, Failure> {
        self.within(0..=SECONDS_PER_DAY * NANOSECONDS_PER_SECOND - 1)
    }

    fn offset(&mut self) -> Result<i32, Failure> {
        Ok(self.within(-OFFSET_SECONDS_MAX..=OFFSET_SECONDS_MAX)? as i32)
    }

    /// Reads a zone name, and converts an instant to that zone or interprets a local time in it.
    fn in_zone(&mut self, date_time: Value) -> Result<Value, Failure> {
        let zone = self.text()?;
        self.charge(SHARED_BYTES + zone.len())?;
        let parts =
            Map::from([("datetime".into(), date_time), ("timezone".into(), Value::String(zone.into()))]);
        let epoch = DateTime { seconds: 0, nanoseconds: 0, zone: Zone::Offset(0) };
        let date_time = temporal::call("datetime", &[Value::Map(Arc::new(parts))], &epoch);
        date_time
            .expect("the function is there")
            .map_err(|(Problem::Type(message) | Problem::Argument(message))| invalid(message))
    }

    fn within(&mut self, range: std::ops::RangeInclusive<i64>) -> Result<i64, Failure> {
        let number = self.integer()?;
        if range.contains(&number) {
            return Ok(number);
        }
        Err(invalid(format!(
            "A part of a date or time is {number}, and must be from {} to {}.",
            range.start(),
            range.end()
        )))
    }

    fn integer(&mut self) -> Result<i64, Failure> {
        let [marker] = self.array()?;
        self.integer_after(marker)
    }

    fn integer_after(&mut self, marker: u8) -> Result<i64, Failure> {
        Ok(match marker {
            0x00..=0x7F | 0xF0..=0xFF => i8::from_be_bytes([marker]).into(),
            0xC8 => i8::from_be_bytes(self.array()?).into(),
            0xC9 => i16::from_be_bytes(self.array()?).into(),
            0xCA => i32::from_be_bytes(self.array()?).into(),
            0xCB => i64::from_be_bytes(self.array()?),
            _ => return Err(malformed("a whole number is missing")),
        })
    }

    fn float(&mut self) -> Result<f64, Failure> {
        match self.array()? {
            [0xC1] => Ok(f64::from_be_bytes(self.array()?)),
            _ => Err(malformed("a float is missing")),
        }
    }

    fn text(&mut self) -> Result<&'a str, Failure> {
        let [marker] = self.array()?;
        self.text_after(marker)
    }

    fn text_after(&mut self, marker: u8) -> Result<&'a str, Failure> {
        if !matches!(marker, 0x80..=0x8F | 0xD0..=0xD2) {
            return Err(malformed("a string is missing"));
        }
        let length = self.length_after(marker, 0xD0)?;
        std::str::from_utf8(self.take(length)?).map_err(|_| malformed("a string is not UTF-8"))
    }

    /// The length within a marker, or after it in 1, 2 or 4 bytes. `small` is the marker for 1 byte.
    fn length_after(&mut self, marker: u8, small: u8) -> Result<usize, Failure> {
        Ok(match marker.checked_sub(small) {
            None => usize::from(marker & 0x0F),
            Some(0) => usize::from(u8::from_be_bytes(self.array()?)),
            Some(1) => usize::from(u16::from_be_bytes(self.array()?)),
            Some(_) => u32::from_be_bytes(self.array()?) as usize,
        })
    }

    fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], Failure> {
        let (array, rest) = self.rest.split_first_chunk().ok_or_else(truncated)?;
        self.rest = rest;
        Ok(*array)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Failure> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or_else(truncated)?;
        self.rest = rest;
        Ok(taken)
    }

    fn nested(&mut self, read: impl FnOnce(&mut Self) -> Result<Value, Failure>) -> Result<Value, Failure> {
        self.depth_left = self
            .depth_left
            .checked_sub(1)
            .ok_or_else(|| invalid("Lists and maps are nested too deeply in each other."))?;
        let value = read(self);
        self.depth_left += 1;
        value
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Failure> {
        self.bytes_left = self
            .bytes_left
            .checked_sub(bytes)
            .ok_or_else(|| invalid("The parameters take too much memory: send fewer rows at a time."))?;
        Ok(())
    }
}
