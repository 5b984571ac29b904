//! A changed row, and the record that it is in memory.
//!
//! A search, a copy and a flush wait for memory more than they compute. So keys and small values lie side by side, and a row
//! needs no allocation of its own.

use bytes::Bytes;

/// Larger values are shared, not copied.
pub(crate) const SMALL_VALUE_BYTES: usize = 512;

/// A record begins with its flags, the length of its key, and that of its value or the value's place among the large ones.
const HEADER_BYTES: usize = 7;
/// What leads to a record.
const SLOT_BYTES: usize = 8;
const FRESH: u8 = 1;
const REMOVED: u8 = 2;
const LARGE: u8 = 4;

/// A changed row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row<'l> {
    pub key: &'l [u8],
    /// `None`: it is removed.
    pub value: Option<Value<'l>>,
    /// Whether nothing that is older holds it.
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
    /// What it takes of memory, in a leaf that is two thirds full as the average one is.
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

    /// Hands out its record, piece by piece. A large value joins the others.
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
        let [a, b, c, d] = u32::try_from(self.key.len()).expect("keys are far smaller").to_le_bytes();
        let [low, high] = u16::try_from(number).expect("both are bounded").to_le_bytes();
        put(&[if self.fresh { kind | FRESH } else { kind }, a, b, c, d, low, high]);
        put(self.key);
        put(small);
    }

    /// Writes its record over one of the same length, which `records` begin with.
    pub(crate) fn overwrite(&self, large: &mut Vec<Bytes>, records: &mut [u8]) {
        let mut at = 0;
        self.write(large, |piece| {
            records[at..][..piece.len()].copy_from_slice(piece);
            at += piece.len();
        });
    }

    /// The row that `records` begin with, and where its value is if that is a large one.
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

    /// What stays of it where it follows another change of the same row. What is absent below and removed here needs no trace.
    pub(crate) fn after(self, before: Option<Row<'_>>) -> Option<Self> {
        let fresh = before.map_or(self.fresh, |before| before.fresh);
        (self.value.is_some() || !fresh).then_some(Self { fresh, ..self })
    }
}

/// The first bytes of a key, which sort like it: where they differ nobody has to look at the rest.
pub(crate) fn head<const N: usize>(key: &[u8]) -> [u8; N] {
    key.first_chunk().copied().unwrap_or_else(|| {
        let mut head = [0; N];
        head[..key.len()].copy_from_slice(key);
        head
    })
}

/// What a row costs more than it did.
pub(crate) fn more_cost(before: Option<Row<'_>>, now: Option<Row<'_>>) -> isize {
    let cost = |row: Option<Row<'_>>| row.map_or(0, |row| row.cost().cast_signed());
    cost(now) - cost(before)
}
