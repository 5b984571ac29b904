//! A group's memtables. A clone is an O(1) immutable snapshot.
//!
//! Each column family has a memtable. It begins as a hash memtable, and is kept sorted once it is scanned, or
//! changed while a clone exists. Most of a graph's tables, such as those of its history, are not scanned before their flush.

use std::sync::Arc;

use super::{hash_memtable::HashMemtable, key::Family, row::Row};
use crate::shared_map::SharedMap;

/// A group's buffered rows, keyed without the group prefix.
#[derive(Clone, Debug, Default)]
pub(super) struct Rows {
    /// In ascending order.
    memtables: Arc<Vec<(Family, Memtable)>>,
    bytes: usize,
}

#[derive(Clone, Debug)]
enum Memtable {
    Hashed(Arc<HashMemtable>),
    Sorted(SharedMap),
}

fn find(memtables: &[(Family, Memtable)], key: &[u8]) -> Result<usize, usize> {
    memtables.binary_search_by_key(&key.first().copied(), |(prefix, _)| *prefix)
}

impl Rows {
    /// The rows' memory cost when sorted, since a hash memtable may be converted at any time.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Row<'_>> {
        match &self.memtables[find(&self.memtables, key).ok()?].1 {
            Memtable::Hashed(memtable) => memtable.get(key),
            Memtable::Sorted(map) => map.get(key),
        }
    }

    /// The rows in `start..end`. An `end` of `None` means unbounded.
    pub(super) fn range<'r>(
        &'r self,
        start: &'r [u8],
        end: Option<&'r [u8]>,
    ) -> impl DoubleEndedIterator<Item = Row<'r>> {
        let memtables = &self.memtables[find(&self.memtables, start).unwrap_or_else(|next| next)..];
        let count = memtables.partition_point(|(prefix, _)| end.is_none_or(|end| prefix.as_slice() < end));
        memtables[..count].iter().flat_map(move |(_, memtable)| memtable.range(start, end))
    }

    /// All rows, by column family.
    pub(super) fn families(&self) -> impl Iterator<Item = (Family, impl Iterator<Item = Row<'_>>)> {
        self.memtables.iter().map(|(family, memtable)| (*family, memtable.range(&[], None)))
    }

    /// Groups changes by memtable, to share the atomic [`Arc::get_mut`]. The sort must be stable: the last change of a key wins.
    pub(super) fn apply(&mut self, changes: &mut [Row<'_>]) {
        let memtables = Arc::make_mut(&mut self.memtables);
        changes.sort_by_key(|row| row.key.first());
        for run in changes.chunk_by(|one, next| one.key.first() == next.key.first()) {
            let place = find(memtables, run[0].key).unwrap_or_else(|place| {
                memtables.insert(place, (run[0].key.first().copied(), Memtable::Hashed(Arc::default())));
                place
            });
            let delta = memtables[place].1.apply(run.iter().copied());
            self.bytes = self.bytes.checked_add_signed(delta).expect("the memory cost does not underflow");
        }
    }
}

impl Memtable {
    fn range<'r>(
        &'r self,
        start: &'r [u8],
        end: Option<&'r [u8]>,
    ) -> impl DoubleEndedIterator<Item = Row<'r>> {
        match self {
            Self::Hashed(memtable) => Either::Left(memtable.range(start, end)),
            Self::Sorted(map) => Either::Right(map.range(start, end)),
        }
    }

    /// Returns the change in memory cost.
    fn apply<'r>(&mut self, changes: impl Iterator<Item = Row<'r>>) -> isize {
        let (mut changes, mut delta) = (changes.peekable(), 0);
        if let Self::Hashed(shared) = self {
            if let Some(memtable) = Arc::get_mut(shared) {
                while let Some(cost) = changes.peek().and_then(|row| memtable.change(*row)) {
                    delta += cost;
                    changes.next();
                }
            }
            if changes.peek().is_some() {
                *self = Self::Sorted(SharedMap::of(&Vec::from_iter(shared.range(&[], None))));
            }
        }
        if let Self::Sorted(map) = self {
            delta += changes.map(|row| map.change(row)).sum::<isize>();
        }
        delta
    }
}

/// One of two iterators.
enum Either<A, B> {
    Left(A),
    Right(B),
}

impl<A: Iterator, B: Iterator<Item = A::Item>> Iterator for Either<A, B> {
    type Item = A::Item;

    fn next(&mut self) -> Option<A::Item> {
        match self {
            Self::Left(rows) => rows.next(),
            Self::Right(rows) => rows.next(),
        }
    }
}

impl<A: DoubleEndedIterator, B: DoubleEndedIterator<Item = A::Item>> DoubleEndedIterator for Either<A, B> {
    fn next_back(&mut self) -> Option<A::Item> {
        match self {
            Self::Left(rows) => rows.next_back(),
            Self::Right(rows) => rows.next_back(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::tables::{hash_memtable::hash, row::Value};

    type Model = BTreeMap<Vec<u8>, (Option<Bytes>, bool)>;

    fn row_of<'r>((key, (value, fresh)): (&'r Vec<u8>, &'r (Option<Bytes>, bool))) -> Row<'r> {
        Row { key, value: value.as_ref().map(Value::of), fresh: *fresh }
    }

    fn put(rows: &mut Rows, key: &[u8], value: Option<&Bytes>) {
        rows.apply(&mut [Row { key, value: value.map(Value::of), fresh: true }]);
    }

    fn is_hashed(rows: &Rows) -> bool {
        rows.memtables.iter().all(|(_, memtable)| matches!(memtable, Memtable::Hashed(_)))
    }

    proptest! {
        /// With short keys and long ones with a common prefix, and values of equal and other lengths, small and large.
        #[test]
        fn rows_match_an_ordered_map_whenever_the_first_scan_happens(
            keys in 1_u16..400,
            unseen in 0_usize..600,
            steps in proptest::collection::vec((0_u16..400, any::<u16>()), 1..600),
        ) {
            let key_of = |id: u16| match id {
                0 => Vec::new(),
                1..4 => vec![id as u8],
                _ => [&[(id % 5) as u8; 30][..30 * usize::from(id % 2)], &id.to_be_bytes()].concat(),
            };
            let (mut rows, mut model, mut clones) = (Rows::default(), Model::new(), Vec::new());
            for (step, (id, number)) in steps.into_iter().enumerate() {
                let key = key_of(id % keys);
                prop_assert_eq!(rows.get(&key), model.get_key_value(&key).map(row_of));
                let times = [0, 1, 1, 1, 40, 257].get(usize::from(number % 7));
                let value = times.map(|&times| Bytes::from(number.to_le_bytes().repeat(times)));
                let fresh = number % 5 < 3;
                rows.apply(&mut [row_of((&key, &(value.clone(), fresh)))]);
                let fresh = model.remove(&key).map_or(fresh, |(_, fresh)| fresh);
                if value.is_some() || !fresh {
                    model.insert(key, (value, fresh));
                }
                if step >= unseen && number % 11 == 0 {
                    clones.push((rows.clone(), model.clone()));
                }
                if step >= unseen && number % 13 == 0 {
                    let (start, end) = (key_of(id), key_of(number % 500));
                    let theirs = model.range(start.clone()..).filter(|(key, _)| **key < end);
                    prop_assert!(rows.range(&start, Some(&end)).rev().eq(theirs.rev().map(row_of)));
                }
            }
            clones.push((rows, model));
            for (rows, model) in clones {
                prop_assert!(rows.range(&[], None).eq(model.iter().map(row_of)));
                prop_assert_eq!(rows.bytes(), model.iter().map(|row| row_of(row).cost()).sum::<usize>());
            }
        }
    }

    #[test]
    fn a_scan_sorts_only_its_own_prefix_and_a_batch_keeps_its_order() {
        let (mut rows, values) = (Rows::default(), [b"old", b"new"].map(|value| Bytes::from_static(value)));
        let batch = values.each_ref().map(|value| {
            [b"c1", b"b1", b"a1"].map(|key| Row { key, value: Some(Value::of(value)), fresh: true })
        });
        for _ in 0..2 {
            rows.apply(&mut batch.concat());
            assert!(rows.range(b"b", Some(b"c")).eq([batch[1][1]]));
        }
        assert!(
            rows.memtables
                .iter()
                .map(|(_, memtable)| matches!(memtable, Memtable::Sorted(_)))
                .eq([false, true, false])
        );
    }

    #[test]
    fn keys_with_the_same_hash_are_different_rows() {
        let mut seen = BTreeMap::new();
        let twins = |key: [u8; 4]| Some((seen.insert(hash(&key), key)?, key));
        let (one, other) = (0..).map(u32::to_be_bytes).find_map(twins).expect("there are so many");
        let (mut rows, values) = (Rows::default(), [b"one", b"two"].map(|value| Bytes::from_static(value)));
        put(&mut rows, &one, Some(&values[0]));
        assert_eq!(rows.get(&other), None);
        put(&mut rows, &other, Some(&values[1]));
        assert_eq!([one, other].map(|key| rows.get(&key).unwrap().value.unwrap().to_bytes()), values);
    }

    #[test]
    fn short_lived_rows_take_no_space_and_stay_unsorted() {
        let (mut rows, value) = (Rows::default(), Bytes::from(vec![7; 100]));
        for id in 0..100_000_u32 {
            put(&mut rows, b"applied", Some(&value.slice(..33)));
            put(&mut rows, &id.wrapping_sub(1).to_be_bytes(), None);
            put(&mut rows, &id.to_be_bytes(), Some(&value));
        }
        assert!(is_hashed(&rows));
        assert_eq!(rows.range(&[], None).count(), 2);
    }

    #[test]
    fn a_hash_memtable_is_bounded_also_where_large_values_replace_each_other() {
        let (small, large) = (Bytes::from(vec![7; 100]), Bytes::from(vec![7; 1000]));
        let (mut growing, mut replaced) = (Rows::default(), Rows::default());
        for id in 0..70_000_u32 {
            put(&mut growing, &id.to_be_bytes(), Some(&small));
            put(&mut replaced, b"one", Some(&large));
        }
        assert!(!is_hashed(&growing) && !is_hashed(&replaced));
        assert_eq!([growing, replaced].map(|rows| rows.range(&[], None).count()), [70_000, 1]);
    }
}
