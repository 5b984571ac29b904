//! A copy-on-write ordered map of rows with O(1) clones.
//!
//! Rows are stored in small leaves, which clones share. A later write copies the affected leaf and the list of leaves.

mod leaf;
pub mod row;

use std::{cmp::Ordering, fmt, iter::once, sync::Arc};

use self::{
    leaf::{Leaf, ROWS_MAX},
    row::{Row, cost_delta, head},
};

/// The first bytes of a leaf's first key, as numbers.
type Head = [u64; 3];

fn head_of(key: &[u8]) -> Head {
    let bytes: [u8; size_of::<Head>()] = head(key);
    std::array::from_fn(|nth| u64::from_be_bytes(bytes.as_chunks().0[nth]))
}

fn with_head(leaf: Leaf) -> (Head, Arc<Leaf>) {
    (head_of(leaf.row(0).key), Arc::new(leaf))
}

/// Rows in order of their keys. No leaf is empty.
#[derive(Clone, Default)]
pub struct SharedMap(Arc<Vec<(Head, Arc<Leaf>)>>);

impl fmt::Debug for SharedMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedMap of {} leaves", self.0.len())
    }
}

/// The position of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Place {
    leaf: usize,
    row: usize,
}

impl SharedMap {
    /// Builds a map from sorted rows. Leaves are as full as [`Row::cost`] assumes.
    pub(crate) fn of(rows: &[Row<'_>]) -> Self {
        let leaf = |rows: &[Row<'_>]| with_head(Leaf::with_room(rows.iter().copied(), 3));
        Self(Arc::new(rows.chunks(ROWS_MAX * 2 / 3).map(leaf).collect()))
    }

    /// Appends sorted rows that follow all existing ones, in full leaves.
    pub fn append(&mut self, rows: &[Row<'_>]) {
        let leaf = |rows: &[Row<'_>]| with_head(Leaf::with_room(rows.iter().copied(), 2));
        Arc::make_mut(&mut self.0).extend(rows.chunks(ROWS_MAX).map(leaf));
    }

    /// The key's position, or its insertion point.
    fn find(&self, key: &[u8]) -> Result<Place, Place> {
        let head = head_of(key);
        let begins_before = |(first, leaf): &(Head, Arc<Leaf>)| match first.cmp(&head) {
            Ordering::Equal => leaf.row(0).key <= key,
            order => order.is_lt(),
        };
        let leaf = self.0.partition_point(begins_before).saturating_sub(1);
        let place = |row| Place { leaf, row };
        self.0.get(leaf).map_or(Err(0), |(_, rows)| rows.find(key)).map(place).map_err(place)
    }

    /// A fast path of `find` for keys that are inserted and deleted in ascending order, like those of change rows and locks.
    fn find_at_ends(&self, key: &[u8]) -> Option<Result<Place, Place>> {
        let ((_, first), (_, last)) = self.0.first().zip(self.0.last())?;
        if last.row(last.len() - 1).key < key {
            return Some(Err(Place { leaf: self.0.len() - 1, row: last.len() }));
        }
        (first.row(0).key == key).then_some(Ok(Place { leaf: 0, row: 0 }))
    }

    /// The row at a place that [`SharedMap::find`] found.
    fn row(&self, at: Place) -> Row<'_> {
        self.0[at.leaf].1.row(at.row)
    }

    pub fn get(&self, key: &[u8]) -> Option<Row<'_>> {
        self.find(key).ok().map(|place| self.row(place))
    }

    /// The rows in `start..end`. An `end` of `None` means unbounded.
    pub fn range<'m>(
        &'m self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Row<'m>> + use<'m> {
        let either = |found: Result<Place, Place>| found.unwrap_or_else(|place| place);
        let from = either(self.find(start));
        let to = end.map_or(Place { leaf: self.0.len(), row: 0 }, |end| either(self.find(end)));
        let last = if (from.leaf, from.row) < (to.leaf, to.row) { to.leaf + 1 } else { from.leaf };
        (from.leaf..last.min(self.0.len())).flat_map(move |leaf| {
            let rows = &self.0[leaf].1;
            let first = if leaf == from.leaf { from.row } else { 0 };
            let past_end = if leaf == to.leaf { to.row } else { rows.len() };
            rows.rows(first..past_end)
        })
    }

    /// Applies a change on top of any earlier one of the same key. Returns the change in memory cost.
    pub fn change(&mut self, row: Row<'_>) -> isize {
        let found = self.find_at_ends(row.key).unwrap_or_else(|| self.find(row.key));
        let before = found.ok().map(|place| self.row(place));
        let row = row.after(before);
        let delta = cost_delta(before, row);
        match (found, row) {
            (Ok(place), Some(row)) => self.replace(place, row),
            (Err(place), Some(row)) => self.insert(place, row),
            (Ok(place), None) => self.remove(place),
            (Err(_), None) => {}
        }
        delta
    }

    /// Replaces the row at a position that [`SharedMap::find`] found.
    fn replace(&mut self, at: Place, row: Row<'_>) {
        Arc::make_mut(&mut Arc::make_mut(&mut self.0)[at.leaf].1).replace(at.row, row);
    }

    /// Inserts a row at the insertion point that [`SharedMap::find`] returned.
    fn insert(&mut self, at: Place, row: Row<'_>) {
        let leaves = Arc::make_mut(&mut self.0);
        let is_last = at.leaf + 1 == leaves.len();
        let Some((first, leaf)) = leaves.get_mut(at.leaf) else {
            return leaves.push(with_head(Leaf::of(once(row))));
        };
        if leaf.is_full_for(&row) {
            if is_last && at.row == leaf.len() {
                return leaves.push(with_head(Leaf::with_room(once(row), 2 * ROWS_MAX)));
            }
            let (rows, half) =
                (leaf.rows(0..at.row).chain(once(row)).chain(leaf.rows(at.row..leaf.len())), leaf.len() / 2);
            let halves = [Leaf::of(rows.clone().take(half)), Leaf::of(rows.skip(half))];
            leaves.splice(at.leaf..=at.leaf, halves.map(with_head));
            return;
        }
        if at.row == 0 {
            *first = head_of(row.key);
        }
        Arc::make_mut(leaf).insert(at.row, row);
    }

    /// Removes the row at a place that [`SharedMap::find`] found.
    fn remove(&mut self, at: Place) {
        let leaves = Arc::make_mut(&mut self.0);
        let (first, leaf) = &mut leaves[at.leaf];
        if leaf.len() == 1 {
            leaves.remove(at.leaf);
            return;
        }
        Arc::make_mut(leaf).remove(at.row);
        if at.row == 0 {
            *first = head_of(leaf.row(0).key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::{row::Value, *};

    /// Short keys, and long ones with a common prefix.
    fn key_of(id: u16) -> Vec<u8> {
        if id.is_multiple_of(2) {
            id.to_be_bytes().to_vec()
        } else {
            [&[0; 30][..], &id.to_be_bytes()].concat()
        }
    }

    /// Removed rows, small values of equal and other lengths, and large ones.
    fn content_of(number: u16) -> (Option<Bytes>, bool) {
        let times = [0, 1, 1, 40, 256, 257].get(usize::from(number % 7));
        (times.map(|&times| number.to_le_bytes().repeat(times).into()), number.is_multiple_of(5))
    }

    fn row_of<'r>((key, (value, fresh)): (&'r Vec<u8>, &'r (Option<Bytes>, bool))) -> Row<'r> {
        Row { key, value: value.as_ref().map(Value::of), fresh: *fresh }
    }

    proptest! {
        /// Checks changes, ranges in both directions and the immutability of clones against an ordered map.
        #[test]
        fn it_is_an_ordered_map(
            keys in 1_u16..400,
            steps in proptest::collection::vec((0_u16..400, 0_u8..8, any::<u16>()), 1..900),
        ) {
            let (mut map, mut twin, mut clones) = (SharedMap::default(), BTreeMap::new(), Vec::new());
            for (id, step, number) in steps {
                let (key, content) = (key_of(id % keys), content_of(number));
                prop_assert_eq!(map.get(&key), twin.get_key_value(&key).map(row_of));
                match (step, map.find(&key)) {
                    (0..3, Ok(place)) => {
                        map.remove(place);
                        twin.remove(&key);
                    }
                    (_, Ok(place)) => {
                        map.replace(place, row_of((&key, &content)));
                        twin.insert(key, content);
                    }
                    (_, Err(place)) => {
                        map.insert(place, row_of((&key, &content)));
                        twin.insert(key, content);
                    }
                }
                if number % 64 == 0 {
                    clones.push((map.clone(), twin.clone()));
                }
                if number % 16 == 0 {
                    let (start, end) = (key_of(id), key_of(number % 500));
                    let theirs = twin.range(start.clone()..).filter(|(key, _)| **key < end);
                    prop_assert!(map.range(&start, Some(&end)).rev().eq(theirs.rev().map(row_of)));
                }
            }
            clones.push((map, twin));
            for (mut map, twin) in clones {
                prop_assert!(map.range(&[], None).eq(twin.iter().map(row_of)));
                twin.keys().for_each(|key| map.remove(map.find(key).unwrap()));
                prop_assert!(map.0.is_empty());
            }
        }
    }
}
