//! The changed rows of a group. A clone costs a pointer, and stays as it is.
//!
//! They begin as a hash memtable. Once they are read in order, or changed while somebody has a clone, they are kept sorted.

use std::sync::Arc;

use super::{hash_memtable::HashMemtable, row::Row};
use crate::shared_map::SharedMap;

/// Their keys are without the group's name.
#[derive(Clone, Debug, Default)]
pub(super) struct Rows {
    held: Held,
    bytes: usize,
}

#[derive(Clone, Debug, Default)]
enum Held {
    #[default]
    Nothing,
    Piled(Arc<HashMemtable>),
    Sorted(SharedMap),
}

impl Rows {
    /// What they take of memory when they are sorted, which a hash memtable may come to at any moment.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Row<'_>> {
        match &self.held {
            Held::Nothing => None,
            Held::Piled(hash_memtable) => hash_memtable.get(key),
            Held::Sorted(map) => map.get(key),
        }
    }

    /// Those from `start`, which is included, to `end`, which is not; `None`: to the last.
    pub(super) fn range<'r>(
        &'r self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Row<'r>> + use<'r> {
        let (piled, sorted) = match &self.held {
            Held::Nothing => (None, None),
            Held::Piled(hash_memtable) => (Some(hash_memtable.range(start, end)), None),
            Held::Sorted(map) => (None, Some(map.range(start, end))),
        };
        Either(piled, sorted)
    }

    pub(super) fn change(&mut self, row: Row<'_>) {
        let more = loop {
            self.held = match &mut self.held {
                Held::Nothing => Held::Piled(Arc::default()),
                Held::Piled(hash_memtable) => match Arc::get_mut(hash_memtable)
                    .and_then(|hash_memtable| hash_memtable.change(row))
                {
                    Some(more) => break more,
                    None => Held::Sorted(SharedMap::of(&hash_memtable.range(&[], None).collect::<Vec<_>>())),
                },
                Held::Sorted(map) => break map.change(row),
            };
        };
        self.bytes = self.bytes.checked_add_signed(more).expect("a row costs what it did when it came");
    }
}

/// One of two iterators, or none.
struct Either<A, B>(Option<A>, Option<B>);

impl<A: Iterator, B: Iterator<Item = A::Item>> Iterator for Either<A, B> {
    type Item = A::Item;

    fn next(&mut self) -> Option<A::Item> {
        self.0.as_mut().map_or_else(|| self.1.as_mut()?.next(), A::next)
    }
}

impl<A: DoubleEndedIterator, B: DoubleEndedIterator<Item = A::Item>> DoubleEndedIterator for Either<A, B> {
    fn next_back(&mut self) -> Option<A::Item> {
        self.0.as_mut().map_or_else(|| self.1.as_mut()?.next_back(), A::next_back)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::tables::{hash_memtable::hash, row::Value};

    type Twin = BTreeMap<Vec<u8>, (Option<Bytes>, bool)>;

    fn row_of<'r>((key, (value, fresh)): (&'r Vec<u8>, &'r (Option<Bytes>, bool))) -> Row<'r> {
        Row { key, value: value.as_ref().map(Value::of), fresh: *fresh }
    }

    fn put(rows: &mut Rows, key: &[u8], value: Option<&Bytes>) {
        rows.change(Row { key, value: value.map(Value::of), fresh: true });
    }

    fn is_piled(rows: &Rows) -> bool {
        matches!(rows.held, Held::Piled(_))
    }

    proptest! {
        /// With short keys and long ones that begin alike, and values of equal and other lengths, small and large.
        #[test]
        fn they_are_an_ordered_map_whenever_they_are_first_looked_at(
            keys in 1_u16..400,
            unseen in 0_usize..600,
            steps in proptest::collection::vec((0_u16..400, any::<u16>()), 1..600),
        ) {
            let key_of = |id: u16| [&[0; 30][..30 * usize::from(id % 2)], &id.to_be_bytes()].concat();
            let (mut rows, mut twin, mut clones) = (Rows::default(), Twin::new(), Vec::new());
            for (step, (id, number)) in steps.into_iter().enumerate() {
                let key = key_of(id % keys);
                prop_assert_eq!(rows.get(&key), twin.get_key_value(&key).map(row_of));
                let times = [0, 1, 1, 1, 40, 257].get(usize::from(number % 7));
                let value = times.map(|&times| Bytes::from(number.to_le_bytes().repeat(times)));
                let fresh = number % 5 < 3;
                rows.change(row_of((&key, &(value.clone(), fresh))));
                let fresh = twin.remove(&key).map_or(fresh, |(_, fresh)| fresh);
                if value.is_some() || !fresh {
                    twin.insert(key, (value, fresh));
                }
                if step >= unseen && number % 11 == 0 {
                    clones.push((rows.clone(), twin.clone()));
                }
                if step >= unseen && number % 13 == 0 {
                    let (start, end) = (key_of(id), key_of(number % 500));
                    let theirs = twin.range(start.clone()..).filter(|(key, _)| **key < end);
                    prop_assert!(rows.range(&start, Some(&end)).rev().eq(theirs.rev().map(row_of)));
                }
            }
            clones.push((rows, twin));
            for (rows, twin) in clones {
                prop_assert!(rows.range(&[], None).eq(twin.iter().map(row_of)));
                prop_assert_eq!(rows.bytes(), twin.iter().map(|row| row_of(row).cost()).sum::<usize>());
            }
        }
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
    fn rows_that_come_and_go_take_no_room_and_no_order() {
        let (mut rows, value) = (Rows::default(), Bytes::from(vec![7; 100]));
        for id in 0..100_000_u32 {
            put(&mut rows, b"applied", Some(&value.slice(..33)));
            put(&mut rows, &id.wrapping_sub(1).to_be_bytes(), None);
            put(&mut rows, &id.to_be_bytes(), Some(&value));
        }
        assert!(is_piled(&rows));
        assert_eq!(rows.range(&[], None).count(), 2);
    }

    #[test]
    fn a_pile_is_bounded_also_where_large_values_replace_each_other() {
        let (small, large) = (Bytes::from(vec![7; 100]), Bytes::from(vec![7; 1000]));
        let (mut growing, mut replaced) = (Rows::default(), Rows::default());
        for id in 0..70_000_u32 {
            put(&mut growing, &id.to_be_bytes(), Some(&small));
            put(&mut replaced, b"one", Some(&large));
        }
        assert!(!is_piled(&growing) && !is_piled(&replaced));
        assert_eq!([growing, replaced].map(|rows| rows.range(&[], None).count()), [70_000, 1]);
    }
}
