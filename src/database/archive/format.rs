//! The names and contents of objects.

use std::{
    fmt,
    str::FromStr,
    time::{Duration, UNIX_EPOCH},
};

use kotoba_placement::{
    Registers, TimeAnchors,
    database::{DatabaseId, DatabaseOptions},
};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::Tick;

const MAGIC: &[u8] = b"KDBARCH\x01";
const PAYLOAD_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Changes,
    /// Changes with erasures, which a restore to any earlier time reads too.
    Erasures,
    Full,
    /// A range without changes, at the end of a chain. Its head has only the link to the previous segment.
    Idle,
}

const KINDS: [(Kind, &str); 4] =
    [(Kind::Changes, "changes"), (Kind::Erasures, "erasures"), (Kind::Full, "full"), (Kind::Idle, "idle")];

/// The name of the versions in a range of timestamps. It tells all that listing and expiry need, so those need no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Segment {
    /// Exclusive, and issued for this segment alone.
    pub end: Timestamp,
    pub start: Timestamp,
    pub unix_seconds: u32,
    pub kind: Kind,
}

impl Segment {
    pub fn time(self) -> impl fmt::Display {
        time(self.unix_seconds)
    }

    pub(crate) fn tick(self) -> Tick {
        Tick { timestamp: self.end, unix_seconds: self.unix_seconds }
    }
}

fn time(unix_seconds: u32) -> impl fmt::Display {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(unix_seconds.into()))
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{}-{}.{}", self.end.0, self.start.0, self.unix_seconds, KINDS[self.kind as usize].1)
    }
}

impl FromStr for Segment {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let [end, start, time, kind] = Vec::from_iter(name.split(['-', '.']))[..] else { return None };
            Some(Self {
                end: Timestamp(end.parse().ok()?),
                start: Timestamp(start.parse().ok()?),
                unix_seconds: time.parse().ok()?,
                kind: KINDS.iter().find(|(_, name)| *name == kind)?.0,
            })
        };
        parse().ok_or("not the name of a segment")
    }
}

impl From<Segment> for String {
    fn from(segment: Segment) -> Self {
        segment.to_string()
    }
}

impl TryFrom<String> for Segment {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        name.parse()
    }
}

/// An object with records of the segment that ends at a timestamp.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Part(pub(crate) Timestamp, pub(crate) u32);

impl Part {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (end, number) = name.strip_suffix(".part")?.split_once('-')?;
        Some(Self(Timestamp(end.parse().ok()?), number.parse().ok()?))
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{}.part", self.0.0, self.1)
    }
}

/// An empty object that tells how many parts a segment has. The head does too, but a node has no key to read that.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartCount(pub(crate) Timestamp, pub(crate) u32);

impl PartCount {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (end, count) = name.strip_suffix(".count")?.split_once('-')?;
        Some(Self(Timestamp(end.parse().ok()?), count.parse().ok()?))
    }
}

impl fmt::Display for PartCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{}.count", self.0.0, self.1)
    }
}

/// An empty object: the database was destroyed before this tick of the default database.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tombstone(pub(crate) Tick);

impl Tombstone {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (timestamp, time) = name.strip_suffix(".destroyed")?.split_once('-')?;
        Some(Self(Tick { timestamp: Timestamp(timestamp.parse().ok()?), unix_seconds: time.parse().ok()? }))
    }
}

impl fmt::Display for Tombstone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{}.destroyed", self.0.timestamp.0, self.0.unix_seconds)
    }
}

/// An empty object: all that end at or below this timestamp have expired, whether or not they are deleted yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ExpiryMarker(pub(crate) Timestamp);

impl ExpiryMarker {
    /// It covers every object but itself.
    pub(crate) const ALL: Self = Self(Timestamp(u64::MAX - 1));

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Some(Self(Timestamp(name.strip_suffix(".expired")?.parse().ok()?)))
    }
}

impl fmt::Display for ExpiryMarker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}.expired", self.0.0)
    }
}

/// What a database has beside its graph.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    pub cluster_id: String,
    pub partitions: u32,
    pub replication_factor: u32,
    pub registers: Registers,
    pub anchors: TimeAnchors,
    /// In the default database: the others.
    pub databases: Vec<(DatabaseId, String, DatabaseOptions)>,
    /// The branches among those, each with its nearest ancestor that is archived with it. They follow the head's other fields.
    #[serde(skip)]
    pub branches: Vec<(DatabaseId, DatabaseId)>,
}

/// The object that has a segment's name. It is written last.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) metadata: Metadata,
    /// A full backup links to the full backup before it. Other segments link to their predecessor, also across a gap.
    pub(crate) previous: Option<Segment>,
    pub(crate) previous_erasures: Option<Segment>,
    /// A node that is created in this segment has no edge below this timestamp.
    pub(crate) floor: Timestamp,
    /// The highest horizon that a page has met.
    pub(crate) horizon: Timestamp,
    pub(crate) parts: u32,
    /// Those behind the last part.
    #[serde(with = "serde_bytes")]
    pub(crate) records: Vec<u8>,
}

/// Where an archiver resumes. It is the only object that is overwritten, and any earlier one is as valid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub database: String,
    /// Nothing was written between the last segment and this timestamp.
    pub through: Timestamp,
    pub unix_seconds: u32,
    /// A timestamp that was closed before `through` was issued.
    pub(crate) floor: Timestamp,
    /// The segments have no gap from here on.
    pub(crate) chain_start: Timestamp,
    pub(crate) last: Option<Segment>,
    pub(crate) last_erasures: Option<Segment>,
    pub(crate) last_full: Option<Segment>,
}

impl Checkpoint {
    pub fn time(&self) -> impl fmt::Display + use<> {
        time(self.unix_seconds)
    }

    /// The range after the last segment.
    pub(crate) fn idle(&self) -> Option<Segment> {
        let start = self.last?.end;
        (start < self.through).then_some(Segment {
            start,
            end: self.through,
            unix_seconds: self.unix_seconds,
            kind: Kind::Idle,
        })
    }
}

/// It covers the key, so an object under another name is damaged.
pub(crate) fn checksum(key: &str, bytes: &[u8]) -> blake3::Hash {
    blake3::keyed_hash(blake3::hash(key.as_bytes()).as_bytes(), bytes)
}

/// The object with a payload.
pub fn pack(key: &str, payload: &[u8]) -> Vec<u8> {
    let compressed = lz4_flex::block::compress_prepend_size(payload);
    [MAGIC, checksum(key, &compressed).as_bytes(), &compressed].concat()
}

/// The payload of an object, unless that is damaged.
pub fn unpack(key: &str, object: &[u8]) -> Option<Vec<u8>> {
    let (sum, compressed) = object.strip_prefix(MAGIC)?.split_first_chunk::<32>()?;
    let size = u32::from_le_bytes(*compressed.first_chunk()?) as usize;
    (checksum(key, compressed) == *sum && size <= PAYLOAD_BYTES_MAX)
        .then(|| lz4_flex::block::decompress_size_prepended(compressed).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_change_of_an_object_or_its_name_is_noticed() {
        let object = pack("a/0/x", b"some records, some records");
        assert_eq!(unpack("a/0/x", &object).unwrap(), b"some records, some records");
        assert_eq!(unpack("a/1/x", &object), None);
        for at in 0..object.len() {
            let mut flipped = object.clone();
            flipped[at] ^= 1;
            assert_eq!((unpack("a/0/x", &flipped), unpack("a/0/x", &object[..at])), (None, None));
        }
    }
}
