//! A memtable in insertion order, indexed by the hashes of its keys.
//!
//! A sorted insert costs several cache misses, and most rows are not scanned before they are flushed. Here a row is
//! appended, and the first scan sorts all of them.

use std::{collections::hash_map::Entry, fmt, sync::OnceLock};

use bytes::Bytes;
use kotoba_base::hashed::HashMap;

use super::row::{Row, cost_delta, head};

/// These two bound the conversion to a sorted memtable, which holds the store's write lock.
const BYTES_MAX: usize = 8 << 20;
const ROWS_MAX: usize = 48 << 10;
const CHUNK_BYTES_MIN: usize = 256;
const CHUNK_BYTES_MAX: usize = 16 << 10;
/// Bytes that dead records may take, in addition to a quarter of the total.
const WASTE_BYTES: usize = 1 << 10;
/// Keys with a common prefix of this length are compared in full.
const RADIX_BYTES_MAX: usize = 64;

/// Where a record begins.
#[derive(Clone, Copy)]
struct Place {
    chunk: u16,
    offset: u16,
}

/// An unsorted memtable. No two of its keys have the same hash.
#[derive(Default)]
pub(super) struct HashMemtable {
    places: HashMap<u32, Place>,
    records: Records,
    sorted: OnceLock<Vec<Place>>,
}

#[derive(Default)]
struct Records {
    /// A chunk is never reallocated.
    chunks: Vec<Vec<u8>>,
    large: Vec<Bytes>,
    /// The free list: dead records and their lengths. A request's outcome usually reuses the record of an earlier one.
    free: Vec<(Place, usize)>,
    bytes: usize,
    wasted: usize,
}

impl fmt::Debug for HashMemtable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HashMemtable of {} rows", self.places.len())
    }
}

pub(super) fn hash(key: &[u8]) -> u32 {
    xxhash_rust::xxh3::xxh3_64(key) as u32
}

impl HashMemtable {
    pub(super) fn get(&self, key: &[u8]) -> Option<Row<'_>> {
        Some(self.records.row(*self.places.get(&hash(key))?)).filter(|row| row.key == key)
    }

    /// Applies a change on top of any earlier one of the same key, and returns the change in memory cost. `None` means that the
    /// change was not applied, and that the caller should convert to a sorted memtable.
    pub(super) fn change(&mut self, row: Row<'_>) -> Option<isize> {
        let Self { places, records, sorted } = self;
        if sorted.get().is_some()
            || records.bytes > BYTES_MAX
            || places.len().max(records.large.len()) >= bound!(ROWS_MAX, 8)
            || records.wasted > WASTE_BYTES + records.bytes / 4
        {
            return None;
        }
        match places.entry(hash(row.key)) {
            Entry::Vacant(vacant) => {
                let Some(row) = row.after(None) else { return Some(0) };
                vacant.insert(records.add(row));
                Some(cost_delta(None, Some(row)))
            }
            Entry::Occupied(mut place) => {
                let before = Some(records.row(*place.get())).filter(|before| before.key == row.key)?;
                let row = row.after(Some(before));
                let delta = cost_delta(Some(before), row);
                records.remove(*place.get());
                match row {
                    Some(row) => place.insert(records.add(row)),
                    None => place.remove(),
                };
                Some(delta)
            }
        }
    }

    /// The rows in `start..end`. An `end` of `None` means unbounded.
    pub(super) fn range<'p>(
        &'p self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Row<'p>> + use<'p> {
        let sorted = self.sorted.get_or_init(|| self.sort());
        let before = |key: &[u8]| sorted.partition_point(|&place| self.records.row(place).key < key);
        let rows = sorted.get(before(start)..end.map_or(sorted.len(), before)).unwrap_or_default();
        rows.iter().map(|&place| self.records.row(place))
    }

    /// Sorts by eight bytes of the keys at a time, so that a comparison reads no record. Index keys have long common prefixes.
    fn sort(&self) -> Vec<Place> {
        let key_at = |place| self.records.row(place).key;
        let mut rows = Vec::from_iter(self.places.values().map(|&place| (0, place)));
        // Reading the records in hash order would cost a cache miss for each.
        rows.sort_unstable_by_key(|(_, place)| (place.chunk, place.offset));
        let mut unsorted = vec![(0..rows.len(), 0)];
        while let Some((range, depth)) = unsorted.pop() {
            let (mut start, rows) = (range.start, &mut rows[range]);
            if rows.len() < 8 || depth == RADIX_BYTES_MAX {
                rows.sort_unstable_by_key(|(_, place)| key_at(*place));
                continue;
            }
            for (digit, place) in &mut *rows {
                *digit = u64::from_be_bytes(head(key_at(*place).get(depth..).unwrap_or_default()));
            }
            rows.sort_unstable_by_key(|(digit, _)| *digit);
            for same_digit in rows.chunk_by(|one, next| one.0 == next.0) {
                unsorted.extend(
                    (same_digit.len() > 1)
                        .then(|| (start..start + same_digit.len(), depth + size_of::<u64>())),
                );
                start += same_digit.len();
            }
        }
        rows.iter().map(|(_, place)| *place).collect()
    }
}

impl Records {
    #[inline]
    fn read(&self, Place { chunk, offset }: Place) -> (Row<'_>, Option<usize>) {
        Row::read(&self.chunks[usize::from(chunk)][usize::from(offset)..], &self.large)
    }

    #[inline]
    fn row(&self, place: Place) -> Row<'_> {
        self.read(place).0
    }

    fn add(&mut self, row: Row<'_>) -> Place {
        let (bytes, large) = (row.record_bytes(), self.large.len());
        let place = if let Some((place, _)) = self.free.pop_if(|(_, free)| *free == bytes) {
            let record = &mut self.chunks[usize::from(place.chunk)][usize::from(place.offset)..];
            row.overwrite(&mut self.large, record);
            self.wasted -= bytes;
            place
        } else {
            self.append(row, bytes)
        };
        self.bytes += (self.large.len() - large) * size_of::<Bytes>();
        place
    }

    fn append(&mut self, row: Row<'_>, bytes: usize) -> Place {
        if self.chunks.last().is_none_or(|last| last.len() + bytes > last.capacity().min(CHUNK_BYTES_MAX)) {
            let room = (self.bytes / 4).next_power_of_two().clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
            self.chunks.push(Vec::with_capacity(room.max(bytes)));
        }
        let short = |number| u16::try_from(number).expect("chunks are few and small");
        let chunk = self.chunks.len() - 1;
        let records = &mut self.chunks[chunk];
        let place = Place { chunk: short(chunk), offset: short(records.len()) };
        row.write(&mut self.large, |piece| records.extend_from_slice(piece));
        self.bytes += bytes;
        place
    }

    fn remove(&mut self, place: Place) {
        let (row, large) = self.read(place);
        let bytes = row.record_bytes();
        if let Some(at) = large {
            self.large[at] = Bytes::new();
            self.wasted += size_of::<Bytes>();
        }
        self.free.push((place, bytes));
        self.wasted += bytes;
    }
}
