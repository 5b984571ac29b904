//! Bloom filters over the newest tables.
//!
//! Most rows that a state machine looks for are in none of them, or in one. A few memory accesses tell which, where
//! each table's own filter would first need a lookup in the block cache.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// Flushes whose rows share one filter.
const FLUSHES: usize = 4;
const BITS_PER_ROW: u32 = 6;

/// A bloom filter that looks into one cache line for a key. Rows are only ever added, and by one flush at a time.
struct TableFilter(Box<[Line]>);

#[derive(Default)]
#[repr(align(64))]
struct Line([AtomicU64; 8]);

impl TableFilter {
    fn new(bytes: usize) -> Self {
        Self((0..(bytes / size_of::<Line>()).max(1)).map(|_| Line::default()).collect())
    }

    fn bits(&self, hash: u64) -> impl Iterator<Item = (&AtomicU64, u64)> {
        let line = (u128::from(hash) * self.0.len() as u128) >> 64;
        let Line(words) = &self.0[line as usize];
        // The line took the upper bits of the hash.
        let spread = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (0..BITS_PER_ROW).map(move |bit| {
            let at = (spread >> (9 * bit)) & 511;
            (&words[at as usize / 64], 1 << (at % 64))
        })
    }

    fn add(&self, hash: u64) {
        for (word, bit) in self.bits(hash) {
            word.store(word.load(Relaxed) | bit, Relaxed);
        }
    }

    fn may_hold(&self, hash: u64) -> bool {
        self.bits(hash).all(|(word, bit)| word.load(Relaxed) & bit != 0)
    }
}

/// The rows of a few flushes, and the tables that they became.
pub(super) struct Part {
    rows: TableFilter,
    tables: Mutex<(usize, BTreeSet<u64>)>,
}

impl Part {
    /// Notes a row that is about to be written. It may be read only after that.
    pub(super) fn add(&self, hash: u64) {
        self.rows.add(hash);
    }

    /// The rows of a flush are in these tables.
    pub(super) fn became(&self, tables: impl Iterator<Item = u64>) {
        let (flushes, ids) = &mut *self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        *flushes += 1;
        ids.extend(tables);
    }
}

/// What is known of the newest tables.
pub(super) struct Newest {
    parts: Mutex<Vec<Arc<Part>>>,
    part_bytes: usize,
}

impl Newest {
    pub(super) fn new(part_bytes: usize) -> Self {
        Self { parts: Mutex::default(), part_bytes }
    }

    /// Where the rows of the next flush go.
    pub(super) fn part(&self) -> Arc<Part> {
        let mut parts = self.parts.lock().unwrap_or_else(PoisonError::into_inner);
        let has_room =
            |part: &&Arc<Part>| part.tables.lock().unwrap_or_else(PoisonError::into_inner).0 < FLUSHES;
        if let Some(part) = parts.last().filter(has_room) {
            return Arc::clone(part);
        }
        let part = Arc::new(Part { rows: TableFilter::new(self.part_bytes), tables: Mutex::default() });
        parts.push(Arc::clone(&part));
        part
    }

    /// What is known of these tables, which are all that are newest.
    pub(super) fn sift(&self, tables: &BTreeSet<u64>) -> FilteredTables {
        let mut parts = self.parts.lock().unwrap_or_else(PoisonError::into_inner);
        let mut known = BTreeMap::new();
        let last = parts.last().cloned();
        parts.retain(|part| {
            let (_, ids) = &mut *part.tables.lock().unwrap_or_else(PoisonError::into_inner);
            ids.retain(|id| tables.contains(id));
            known.extend(ids.iter().map(|&id| (id, Arc::clone(part))));
            // The last one may be of use to a flush that is under way.
            !ids.is_empty() || last.as_ref().is_some_and(|last| Arc::ptr_eq(last, part))
        });
        FilteredTables(known)
    }
}

/// The newest tables that were flushed since the store was opened, with their rows.
pub(super) struct FilteredTables(BTreeMap<u64, Arc<Part>>);

impl FilteredTables {
    /// Gives runs of tables their filters. The order stays.
    pub(super) fn sort<R>(&self, runs: impl Iterator<Item = (impl Iterator<Item = u64>, R)>) -> Runs<R> {
        let same = |one: Option<&Arc<Part>>, other: Option<&Arc<Part>>| {
            one.map(Arc::as_ptr) == other.map(Arc::as_ptr)
        };
        let mut sorted = Runs(Vec::new());
        for (tables, run) in runs {
            let mut parts = tables.map(|table| self.0.get(&table));
            let first = parts.next().flatten();
            let part = first.filter(|_| parts.all(|part| same(first, part)));
            match sorted.0.last_mut() {
                Some((last, runs)) if same(last.as_ref(), part) => runs.push(run),
                _ => sorted.0.push((part.cloned(), vec![run])),
            }
        }
        sorted
    }
}

/// Runs of tables; neighbours that share a filter stand together, so that it is asked once.
pub(super) struct Runs<R>(Vec<(Option<Arc<Part>>, Vec<R>)>);

impl<R> Runs<R> {
    /// Those that may hold a key with this hash. One with a table that nobody knows may hold everything.
    pub(super) fn that_may_hold(&self, hash: u64) -> impl Iterator<Item = &R> {
        let open =
            self.0.iter().filter(move |(part, _)| part.as_ref().is_none_or(|part| part.rows.may_hold(hash)));
        open.flat_map(|(_, runs)| runs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(number: u64) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&number.to_le_bytes())
    }

    impl FilteredTables {
        fn may_hold(&self, run: &[u64], hash: u64) -> bool {
            self.sort([(run.iter().copied(), ())].into_iter()).that_may_hold(hash).next().is_some()
        }
    }

    #[test]
    fn what_was_added_is_found_and_hardly_anything_else() {
        let table_filter = TableFilter::new(16 << 10);
        (0..10_000).map(hash).for_each(|hash| table_filter.add(hash));
        assert!((0..10_000).map(hash).all(|hash| table_filter.may_hold(hash)));
        let wrong = (10_000..20_000).map(hash).filter(|&hash| table_filter.may_hold(hash)).count();
        assert!(wrong < 500, "{wrong} of 10,000");
    }

    #[test]
    fn a_table_that_nobody_knows_may_hold_everything() {
        let newest = Newest::new(4096);
        let part = newest.part();
        part.add(hash(2));
        part.became([2].into_iter());
        let sifted = newest.sift(&BTreeSet::from([1, 2]));
        assert!(sifted.may_hold(&[1], hash(1)), "it was there before");
        assert!(sifted.may_hold(&[2, 1], hash(1)), "also behind another one in a run");
        assert!(sifted.may_hold(&[2], hash(2)) && !sifted.may_hold(&[2], hash(1)));
    }

    #[test]
    fn rows_of_merged_tables_are_forgotten() {
        let newest = Newest::new(4096);
        for table in 0..3 * FLUSHES as u64 {
            let part = newest.part();
            part.add(hash(table));
            part.became([table].into_iter());
        }
        let last = 3 * FLUSHES as u64 - 1;
        let sifted = newest.sift(&BTreeSet::from([last]));
        assert!(sifted.may_hold(&[last], hash(last)) && !sifted.may_hold(&[last], hash(0)));
        assert_eq!(newest.parts.lock().unwrap().len(), 1);
    }
}
