//! A memtable row and its in-memory encoding.
//!
//! Searches, copies and flushes are bound by memory latency. So keys and small values are stored inline, and a row needs no
//! allocation of its own.

use bytes::Bytes;

/// Larger values are shared, not copied.
pub(crate) const SMALL_VALUE_BYTES: usize = 512;

/// A record begins with its flags, the length of its key, and that of its value or the value's index among the large ones.
const HEADER_BYTES: usize = 7;
/// The size of the slot that points to a record.
const SLOT_BYTES: usize = 8;
const FRESH: u8 = 1;
const REMOVED: u8 = 2;
const LARGE: u8 = 4;

/// A changed row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row<'l> {
    pub key: &'l [u8],
    /// `None` is a tombstone.
    pub value: Option<Value<'l>>,
    /// Whether no older memtable or table holds the key.
    pub fresh: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'l> {
    Small(&'l [u8]),
    Large(&'l Bytes),
}

impl<'l> Value<'l> {
    pub fn of(value: &'l Bytes) -> Self {
        if value.len() <= SMALL_VALUE_BYTES { Self::Small(value) } else { Self::Large(value) }
    }

    pub fn as_slice(self) -> &'l [u8] {
        match self {
            Self::Small(value) => value,
            Self::Large(value) => value,
        }
    }

    pub fn to_bytes(self) -> Bytes {
        match self {
            Self::Small(value) => Bytes::copy_from_slice(value),
            Self::Large(value) => value.clone(),
        }
    }
}

impl<'l> Row<'l> {
    /// The row's memory cost in a leaf of average fill, which is two thirds.
    pub fn cost(&self) -> usize {
        let large = match self.value {
            Some(Value::Large(value)) => 2 * size_of::<Bytes>() + value.len(),
            Some(Value::Small(_)) | None => 0,
        };
        (SLOT_BYTES + self.record_bytes()) * 3 / 2 + large
    }

    pub(crate) fn record_bytes(&self) -> usize {
        let small = if let Some(Value::Small(value)) = self.value { value.len() } else { 0 };
        HEADER_BYTES + self.key.len() + small
    }

    /// Passes the encoded record to `put` in pieces. A large value is pushed onto `large`.
    #[inline]
    pub(crate) fn write(&self, large: &mut Vec<Bytes>, mut put: impl FnMut(&[u8])) {
        let (kind, number, small): (_, _, &[u8]) = match self.value {
            None => (REMOVED, 0, &[]),
            Some(Value::Small(value)) => (0, value.len(), value),
            Some(Value::Large(value)) => {
                large.push(value.clone());
                (LARGE, large.len() - 1, &[])
            }
        };
        let [a, b, c, d] = u32::try_from(self.key.len()).expect("a key is shorter than 4 GiB").to_le_bytes();
        let [low, high] = u16::try_from(number).expect("both are bounded").to_le_bytes();
        put(&[if self.fresh { kind | FRESH } else { kind }, a, b, c, d, low, high]);
        put(self.key);
        put(small);
    }

    /// Overwrites the record at the start of `records`, which must have the same length.
    pub(crate) fn overwrite(&self, large: &mut Vec<Bytes>, records: &mut [u8]) {
        let mut at = 0;
        self.write(large, |piece| {
            records[at..][..piece.len()].copy_from_slice(piece);
            at += piece.len();
        });
    }

    /// Decodes the row at the start of `records`, with its value's index in `large` if it has one.
    #[inline]
    pub(crate) fn read(records: &'l [u8], large: &'l [Bytes]) -> (Self, Option<usize>) {
        let record = records.split_first_chunk::<HEADER_BYTES>();
        let (&[flags, key @ .., low, high], rest) = record.expect("a record begins here");
        let (key, rest) = rest.split_at(u32::from_le_bytes(key) as usize);
        let number = usize::from(u16::from_le_bytes([low, high]));
        let (value, place) = match flags & !FRESH {
            REMOVED => (None, None),
            LARGE => (Some(Value::Large(&large[number])), Some(number)),
            _ => (Some(Value::Small(&rest[..number])), None),
        };
        (Self { key, value, fresh: flags & FRESH != 0 }, place)
    }

    /// Merges this change with an earlier one of the same key. Deleting a fresh row needs no tombstone, and gives `None`.
    pub(crate) fn after(self, before: Option<Row<'_>>) -> Option<Self> {
        let fresh = before.map_or(self.fresh, |before| before.fresh);
        (self.value.is_some() || !fresh).then_some(Self { fresh, ..self })
    }
}

/// A zero-padded key prefix. If two prefixes differ, they order the keys without reading the rest.
pub(crate) fn head<const N: usize>(key: &[u8]) -> [u8; N] {
    key.first_chunk().copied().unwrap_or_else(|| {
        let mut head = [0; N];
        head[..key.len()].copy_from_slice(key);
        head
    })
}

/// The change in a row's memory cost.
pub(crate) fn cost_delta(before: Option<Row<'_>>, now: Option<Row<'_>>) -> isize {
    let cost = |row: Option<Row<'_>>| row.map_or(0, |row| row.cost().cast_signed());
    cost(now) - cost(before)
}
