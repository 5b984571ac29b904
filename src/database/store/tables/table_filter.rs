//! Bloom filters over the flushed tables, in memory.
//!
//! Most rows that a state machine looks for are in none of them, or in one. One memory access for each tells which, where
//! a table's own filter would first need a lookup in the block cache.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use super::lock;

/// Gives a false positive rate of about 1%.
const BITS_PER_ROW: usize = 10;

/// A split block Bloom filter: a key has one bit in each word of one cache line.
pub(super) struct TableFilter(Box<[Line]>);

#[derive(Clone, Default)]
#[repr(align(64))]
struct Line([u64; 8]);

/// The bits of a key, which are the same in all filters.
pub(super) struct Probe {
    hash: u64,
    bits: Line,
}

impl Probe {
    pub(super) fn new(hash: u64) -> Self {
        // The upper bits of the hash choose the line.
        Self { hash, bits: Line(std::array::from_fn(|word| 1 << (hash >> (6 * word) & 63))) }
    }
}

impl TableFilter {
    fn new(hashes: &[u64]) -> Self {
        let mut filter =
            Self(vec![Line::default(); 1 + hashes.len() * BITS_PER_ROW / (8 * size_of::<Line>())].into());
        for probe in hashes.iter().copied().map(Probe::new) {
            let line = filter.line_of(&probe);
            filter.0[line].0.iter_mut().zip(probe.bits.0).for_each(|(word, bit)| *word |= bit);
        }
        filter
    }

    fn line_of(&self, probe: &Probe) -> usize {
        ((u128::from(probe.hash) * self.0.len() as u128) >> 64) as usize
    }

    pub(super) fn may_hold(&self, probe: &Probe) -> bool {
        // Without a branch for each word, so that the cache misses of several filters overlap.
        self.0[self.line_of(probe)]
            .0
            .iter()
            .zip(probe.bits.0)
            .fold(0, |missing, (word, bit)| missing | bit & !word)
            == 0
    }
}

/// The filters of the tables of level 0 that were flushed since the store was opened.
#[derive(Default)]
pub(super) struct TableFilters(Mutex<BTreeMap<u64, Arc<TableFilter>>>);

impl TableFilters {
    /// A flush has written the keys with these hashes to some tables.
    pub(super) fn insert(&self, tables: impl Iterator<Item = u64>, hashes: &[u64]) {
        let filter = Arc::new(TableFilter::new(hashes));
        lock(&self.0).extend(tables.map(|table| (table, Arc::clone(&filter))));
    }

    pub(super) fn retain(&self, tables: &BTreeSet<u64>) {
        lock(&self.0).retain(|table, _| tables.contains(table));
    }

    /// The filter that covers all tables of a run.
    pub(super) fn of_run(&self, mut tables: impl Iterator<Item = u64>) -> Option<Arc<TableFilter>> {
        let filters = lock(&self.0);
        let first = filters.get(&tables.next()?)?;
        tables
            .all(|table| filters.get(&table).is_some_and(|own| Arc::ptr_eq(own, first)))
            .then(|| Arc::clone(first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(number: u64) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&number.to_le_bytes())
    }

    #[test]
    fn what_was_added_is_found_and_hardly_anything_else() {
        let filter = TableFilter::new(&Vec::from_iter((0..10_000).map(hash)));
        let passed =
            |keys: std::ops::Range<u64>| keys.filter(|key| filter.may_hold(&Probe::new(hash(*key)))).count();
        assert_eq!(passed(0..10_000), 10_000);
        assert!(passed(10_000..20_000) < 200);
    }

    #[test]
    fn a_run_has_a_filter_only_if_one_flush_has_written_all_its_tables() {
        let filters = TableFilters::default();
        let has_filter = |run: &[u64]| filters.of_run(run.iter().copied()).is_some();
        filters.insert(2..4, &[hash(2)]);
        filters.insert(4..5, &[hash(4)]);
        assert_eq!([&[1][..], &[2, 1], &[2, 3], &[3, 4]].map(has_filter), [false, false, true, false]);
        filters.retain(&[4].into());
        assert_eq!([&[2][..], &[4]].map(has_filter), [false, true]);
    }
}
