//! A few sorted rows in one piece of memory.
//!
//! A search, a copy and a flush wait for memory more than they compute. So keys and small values lie side by side, and a row
//! needs no allocation of its own.

use std::ops::Range;

use bytes::Bytes;

/// Rows of one leaf: few enough that copying it costs less than what made the copy necessary.
const ROWS_MAX: usize = 64;
/// Larger values are shared, not copied.
const SMALL_VALUE_BYTES: usize = 512;

/// A record begins with its flags, the length of its key, and that of its value or the value's place among the large ones.
const HEADER_BYTES: usize = 7;
const FRESH: u8 = 1;
const REMOVED: u8 = 2;
const LARGE: u8 = 4;

/// A changed row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Row<'l> {
    pub(super) key: &'l [u8],
    /// `None`: it is removed.
    pub(super) value: Option<Value<'l>>,
    /// Whether nothing that is older holds it.
    pub(super) fresh: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Value<'l> {
    Small(&'l [u8]),
    Large(&'l Bytes),
}

impl<'l> Value<'l> {
    pub(super) fn of(value: &'l Bytes) -> Self {
        if value.len() <= SMALL_VALUE_BYTES { Self::Small(value) } else { Self::Large(value) }
    }

    pub(super) fn as_slice(self) -> &'l [u8] {
        match self {
            Self::Small(value) => value,
            Self::Large(value) => value,
        }
    }

    pub(super) fn to_bytes(self) -> Bytes {
        match self {
            Self::Small(value) => Bytes::copy_from_slice(value),
            Self::Large(value) => value.clone(),
        }
    }
}

impl Row<'_> {
    /// What it takes of memory, in a leaf that is two thirds full as the average one is.
    pub(super) fn cost(&self) -> usize {
        let large = match self.value {
            Some(Value::Large(value)) => 2 * size_of::<Bytes>() + value.len(),
            Some(Value::Small(_)) | None => 0,
        };
        (size_of::<Slot>() + self.record_bytes()) * 3 / 2 + large
    }

    fn record_bytes(&self) -> usize {
        let small = if let Some(Value::Small(value)) = self.value { value.len() } else { 0 };
        HEADER_BYTES + self.key.len() + small
    }
}

/// The first bytes of a key, which sort like it: where they differ nobody has to look at the rest.
pub(super) fn head<const N: usize>(key: &[u8]) -> [u8; N] {
    key.first_chunk().copied().unwrap_or_else(|| {
        let mut head = [0; N];
        head[..key.len()].copy_from_slice(key);
        head
    })
}

#[derive(Clone, Copy, Default)]
struct Slot {
    head: u32,
    record: u32,
}

#[derive(Clone)]
pub(super) struct Leaf {
    len: usize,
    /// In order of their keys.
    slots: [Slot; ROWS_MAX],
    /// In the order in which they came, with those of rows that have gone.
    records: Vec<u8>,
    /// Bytes of the others.
    used: usize,
    large: Vec<Bytes>,
}

impl Leaf {
    /// Has room for as much again.
    pub(super) fn of<'r>(rows: impl Iterator<Item = Row<'r>> + Clone) -> Self {
        let records = Vec::with_capacity(2 * rows.clone().map(|row| row.record_bytes()).sum::<usize>());
        let mut leaf =
            Self { len: 0, slots: [Slot::default(); ROWS_MAX], records, used: 0, large: Vec::new() };
        rows.for_each(|row| leaf.insert(leaf.len, row));
        leaf
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Whether it is to be split before it takes a row. To grow would copy just as much.
    pub(super) fn is_full_for(&self, row: &Row<'_>) -> bool {
        self.len == ROWS_MAX || (self.len >= ROWS_MAX * 3 / 4 && !self.has_room_for(row))
    }

    fn has_room_for(&self, row: &Row<'_>) -> bool {
        self.records.len() + row.record_bytes() <= self.records.capacity()
    }

    /// Where a key is, or where it would have to stand.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let (slots, head) = (&self.slots[..self.len], u32::from_be_bytes(head(key)));
        // Unlike a binary search this asks for all cache lines at once.
        let first = slots.iter().filter(|slot| slot.head < head).count();
        let alike = slots[first..].iter().take_while(|slot| slot.head == head).count();
        let found = slots[first..][..alike].binary_search_by(|&slot| self.read(slot).0.key.cmp(key));
        found.map(|at| first + at).map_err(|at| first + at)
    }

    pub(super) fn row(&self, at: usize) -> Row<'_> {
        self.read(self.slots[at]).0
    }

    pub(super) fn rows(&self, range: Range<usize>) -> impl DoubleEndedIterator<Item = Row<'_>> + Clone {
        range.map(|at| self.row(at))
    }

    /// A row, and where its value is if that is a large one.
    #[inline]
    fn read(&self, slot: Slot) -> (Row<'_>, usize) {
        let record = self.records[slot.record as usize..].split_first_chunk::<HEADER_BYTES>();
        let (&[flags, key @ .., low, high], rest) = record.expect("a slot leads to a record");
        let (key, rest) = rest.split_at(u32::from_le_bytes(key) as usize);
        let number = usize::from(u16::from_le_bytes([low, high]));
        let value = match flags & !FRESH {
            REMOVED => None,
            LARGE => Some(Value::Large(&self.large[number])),
            _ => Some(Value::Small(&rest[..number])),
        };
        (Row { key, value, fresh: flags & FRESH != 0 }, number)
    }

    pub(super) fn insert(&mut self, at: usize, row: Row<'_>) {
        if !self.has_room_for(&row) || self.large.len() == 2 * ROWS_MAX {
            self.tidy();
        }
        let (kind, number, small): (_, _, &[u8]) = match row.value {
            None => (REMOVED, 0, &[]),
            Some(Value::Small(value)) => (0, value.len(), value),
            Some(Value::Large(value)) => {
                self.large.push(value.clone());
                (LARGE, self.large.len() - 1, &[])
            }
        };
        let short = |bytes| u32::try_from(bytes).expect("keys are far smaller");
        self.slots.copy_within(at..self.len, at + 1);
        self.slots[at] = Slot { head: u32::from_be_bytes(head(row.key)), record: short(self.records.len()) };
        self.records.push(if row.fresh { kind | FRESH } else { kind });
        self.records.extend_from_slice(&short(row.key.len()).to_le_bytes());
        self.records.extend_from_slice(&u16::try_from(number).expect("both are bounded").to_le_bytes());
        self.records.extend_from_slice(row.key);
        self.records.extend_from_slice(small);
        self.len += 1;
        self.used += row.record_bytes();
    }

    /// Puts a row in the place of the one that has its key.
    pub(super) fn replace(&mut self, at: usize, row: Row<'_>) {
        let before = self.row(at);
        if let (Some(Value::Small(old)), Some(Value::Small(new))) = (before.value, row.value)
            && (old.len(), before.fresh) == (new.len(), row.fresh)
        {
            let value = self.slots[at].record as usize + HEADER_BYTES + row.key.len();
            return self.records[value..][..new.len()].copy_from_slice(new);
        }
        self.remove(at);
        self.insert(at, row);
    }

    pub(super) fn remove(&mut self, at: usize) {
        let (row, place) = self.read(self.slots[at]);
        let (bytes, is_large) = (row.record_bytes(), matches!(row.value, Some(Value::Large(_))));
        if is_large {
            self.large[place] = Bytes::new();
        }
        self.slots.copy_within(at + 1..self.len, at);
        self.len -= 1;
        self.used -= bytes;
        if self.used < self.records.capacity() / 6 {
            self.tidy();
        }
    }

    fn tidy(&mut self) {
        *self = Self::of(self.rows(0..self.len));
    }
}
