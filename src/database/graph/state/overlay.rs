//! The write buffer of an apply batch: reads see its changes before the store does.
//!
//! Each touched row keeps its previous contribution to the state digest, so the digest is updated once per row at the end, however often
//! the row changed.

use std::{
    collections::BTreeMap,
    ops::{Bound, ControlFlow},
};

use bytes::Bytes;
use hashbrown::HashTable;
use kotoba_store::graph_store::{Batch, KeyRange, Known, Order, ReadView, StoreError};
use xxhash_rust::xxh3::xxh3_64;

use crate::state::{digest::row_sum, rows, stored::Rows};

/// A row's state before the batch.
#[derive(Clone, Debug)]
pub(crate) enum Before {
    Absent,
    Value(Bytes),
    /// Only its contribution to the digest is known.
    Sum(u128),
}

impl Before {
    pub(crate) fn of(value: Option<Bytes>) -> Self {
        value.map_or(Self::Absent, Self::Value)
    }

    fn sum(&self, key: &[u8]) -> u128 {
        match self {
            Self::Absent => 0,
            Self::Value(value) => row_sum(key, value),
            Self::Sum(sum) => *sum,
        }
    }
}

/// A row that was touched.
struct Slot {
    hash: u64,
    /// The index of its details. Most rows are blind writes outside the digest, and have none.
    details: Option<u32>,
    is_changed: bool,
}

struct Details {
    before: Before,
    /// The row's current contribution to the digest, if that was computed.
    sum: Option<u128>,
}

/// A store and the changes that a batch makes to it.
pub(crate) struct Overlay<'s> {
    store: &'s dyn ReadView,
    /// Selects the rows that the digest covers.
    counts: fn(&[u8]) -> bool,
    /// One change for each slot, at the same index.
    batch: Batch,
    slots: Vec<Slot>,
    details: Vec<Details>,
    places: HashTable<usize>,
    /// The slots in key order, as of the last scan. Most batches never scan.
    ordered: BTreeMap<Vec<u8>, usize>,
    ordered_slots: usize,
    /// Whether those include the rows of entities.
    orders_graph: bool,
}

impl<'s> Overlay<'s> {
    /// An overlay with capacity for `rows` rows.
    pub(crate) fn new(store: &'s dyn ReadView, counts: fn(&[u8]) -> bool, rows: usize) -> Self {
        let (batch, slots) = (Batch::with_capacity(rows), Vec::with_capacity(rows));
        Self {
            store,
            counts,
            batch,
            slots,
            details: Vec::new(),
            places: HashTable::with_capacity(rows),
            ordered: BTreeMap::new(),
            ordered_slots: 0,
            orders_graph: false,
        }
    }

    pub(crate) fn reserve(&mut self, rows: usize) {
        self.batch.reserve(rows);
        self.slots.reserve(rows);
        self.places.reserve(rows, |&at| self.slots[at].hash);
    }

    /// How many rows were read or changed.
    pub(crate) fn touched_rows(&self) -> usize {
        self.slots.len()
    }

    /// The slot of a row, or else the hash of its key.
    fn find(&self, key: &[u8]) -> Result<usize, u64> {
        let hash = xxh3_64(key);
        self.places.find(hash, |&at| self.batch.change(at).key == key).copied().ok_or(hash)
    }

    fn touch(&mut self, key: &[u8], hash: u64, before: Before) -> usize {
        let known = if matches!(before, Before::Absent) { Known::Absent } else { Known::Nothing };
        let at = self.batch.push(key, known);
        self.slots.push(Slot { hash, details: None, is_changed: false });
        if !matches!(before, Before::Absent | Before::Sum(0)) {
            self.details_mut(at).before = before;
        }
        self.places.insert_unique(hash, at, |&at| self.slots[at].hash);
        at
    }

    fn details_mut(&mut self, at: usize) -> &mut Details {
        let place = *self.slots[at].details.get_or_insert_with(|| {
            self.details.push(Details { before: Before::Absent, sum: None });
            u32::try_from(self.details.len() - 1).expect("a batch fits in memory")
        });
        &mut self.details[place as usize]
    }

    /// The slot of a row, which is read from the store if necessary.
    fn load(&mut self, key: &[u8]) -> Result<usize, StoreError> {
        self.find(key).or_else(|hash| Ok(self.touch(key, hash, Before::of(self.store.get(key)?))))
    }

    /// Prefetches the rows of ascending keys in one scan, while they are dense. Each scanned row costs a tenth of a point lookup.
    pub(crate) fn preload(&mut self, keys: &[Vec<u8>]) -> Result<(), StoreError> {
        const PASSED_PER_KEY: usize = 4;
        let (Some(first), Some(last), true) = (keys.first(), keys.last(), keys.is_sorted()) else {
            return Ok(());
        };
        let range = KeyRange { start: first.clone(), end: Some([last, &[0][..]].concat()) };
        let (mut rows, mut passed, mut is_complete) = (Vec::with_capacity(keys.len()), 0, true);
        self.store.scan(&range, Order::Ascending, &mut |key, row| {
            while let Some(wanted) = keys.get(rows.len()).filter(|wanted| wanted[..] <= *key) {
                rows.push((wanted == key).then(|| Bytes::copy_from_slice(row)));
            }
            passed += 1;
            is_complete = passed <= PASSED_PER_KEY * (rows.len() + 4);
            if is_complete { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if is_complete {
            rows.resize(keys.len(), None);
        }
        for (key, row) in keys.iter().zip(rows) {
            if let Err(hash) = self.find(key) {
                self.touch(key, hash, Before::of(row));
            }
        }
        Ok(())
    }

    /// Reads a row as the batch sees it.
    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let at = self.load(key)?;
        let Slot { details, is_changed, .. } = self.slots[at];
        Ok(match details.map(|place| &self.details[place as usize].before) {
            _ if is_changed && mutant!(BatchMissesOwnWrites) => self.store.get(key)?,
            _ if is_changed => self.batch.change(at).to_value(),
            Some(Before::Value(value)) => Some(value.clone()),
            Some(Before::Absent) | None => None,
            Some(Before::Sum(_)) => unreachable!("a slot with a sum was written"),
        })
    }

    /// Like [`Self::get`], without caching the row: for rows that are rarely read twice, and whose writer supplies their [`Before`].
    pub(crate) fn peek(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if self.find(key).is_ok() { self.get(key) } else { self.store.get(key) }
    }

    /// Sets a row, and returns its contribution to the digest.
    pub(crate) fn put(&mut self, key: &[u8], value: &[&[u8]], before: Before) -> u128 {
        let at = self.change(key, Some(value), before);
        let sum = row_sum(key, self.batch.change(at).value.expect("it was just set"));
        self.details_mut(at).sum = Some(sum);
        sum
    }

    /// Like [`Self::put`], for a row that a batch may set many times. It is hashed only at the end.
    pub(crate) fn put_again(&mut self, key: &[u8], value: &[u8], before: impl FnOnce() -> Before) {
        let at = self.find(key).unwrap_or_else(|hash| self.touch(key, hash, before()));
        self.rewrite(at, Some(&[value]));
    }

    /// Sets a row whose previous value the caller does not know.
    pub(crate) fn replace(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let at = self.load(key)?;
        self.rewrite(at, Some(&[value]));
        Ok(())
    }

    /// Removes a row.
    pub(crate) fn remove(&mut self, key: &[u8], before: Before) {
        self.change(key, None, before);
    }

    /// `before` is the row's state in the store. It is ignored if the batch has already touched the row.
    fn change(&mut self, key: &[u8], value: Option<&[&[u8]]>, before: Before) -> usize {
        let at = self.find(key).unwrap_or_else(|hash| self.touch(key, hash, before));
        self.rewrite(at, value);
        at
    }

    fn rewrite(&mut self, at: usize, value: Option<&[&[u8]]>) {
        self.batch.rewrite(at, value);
        self.slots[at].is_changed = true;
        if let Some(place) = self.slots[at].details {
            self.details[place as usize].sum = None;
        }
    }

    /// Up to `limit` rows of a range as the batch sees them. Only for change rows, and for rows that the digest counts.
    pub(crate) fn scan(
        &mut self,
        range: &KeyRange,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, StoreError> {
        let new = self.ordered_slots..self.slots.len();
        let keys = new.map(|at| (self.batch.change(at).key, at));
        let is_scanned =
            |key: &[u8]| self.orders_graph || (self.counts)(key) || rows::table_of(key) == Some(rows::CHANGE);
        self.ordered.extend(keys.filter(|(key, _)| is_scanned(key)).map(|(key, at)| (key.to_vec(), at)));
        self.ordered_slots = self.slots.len();
        let end = range.end.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let touched = self.ordered.range::<Vec<u8>, _>((Bound::Included(&range.start), end));
        let mut changed = touched
            .filter(|&(_, &at)| self.slots[at].is_changed)
            .map(|(key, &at)| (key, self.batch.change(at).to_value()))
            .peekable();
        let mut rows: Vec<(Vec<u8>, Bytes)> = Vec::new();
        self.store.scan(range, Order::Ascending, &mut |key, value| {
            while let Some((ours, now)) = changed.next_if(|(ours, _)| ours.as_slice() < key) {
                rows.extend(now.map(|value| (ours.clone(), value)));
            }
            match changed.next_if(|(ours, _)| ours.as_slice() == key) {
                Some((_, now)) => rows.extend(now.map(|value| (key.to_vec(), value))),
                None => rows.push((key.to_vec(), Bytes::copy_from_slice(value))),
            }
            if rows.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if rows.len() < limit {
            rows.extend(changed.filter_map(|(key, now)| now.map(|value| (key.clone(), value))));
        }
        rows.truncate(limit);
        Ok(rows)
    }

    /// Like [`Self::scan`], for any rows. It makes the batch's later scans more expensive.
    pub(crate) fn scan_graph(
        &mut self,
        range: &KeyRange,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, StoreError> {
        if !std::mem::replace(&mut self.orders_graph, true) {
            self.ordered_slots = 0;
        }
        self.scan(range, limit)
    }

    /// The changes as a batch for the store, and the digest's delta.
    pub(crate) fn finish(self) -> (Batch, u128) {
        let Self { counts, mut batch, slots, details, .. } = self;
        let (mut slots, mut delta) = (slots.iter(), 0_u128);
        batch.retain(|change| {
            let slot = slots.next().expect("one for each change");
            if !slot.is_changed {
                return false;
            }
            if counts(change.key) && (change.value.is_some() || !mutant!(DigestIgnoresRemovedRows)) {
                let details = slot.details.map(|place| &details[place as usize]);
                let after = details
                    .and_then(|details| details.sum)
                    .or_else(|| Some(row_sum(change.key, change.value?)));
                let before = details.map_or(0, |details| details.before.sum(change.key));
                delta = delta.wrapping_sub(before).wrapping_add(after.unwrap_or(0));
            }
            change.value.is_some() || change.before != Known::Absent
        });
        (batch, delta)
    }
}

/// Writes rows outside the digest, whose previous values do not matter.
impl Rows for Overlay<'_> {
    fn add(&mut self, key: &[u8], row: &[&[u8]]) {
        self.change(key, Some(row), Before::Absent);
    }

    fn set(&mut self, key: &[u8], row: &[&[u8]], is_new: bool) {
        self.change(key, Some(row), if is_new { Before::Absent } else { Before::Sum(0) });
    }

    fn unset(&mut self, key: &[u8]) {
        self.change(key, None, Before::Sum(0));
    }
}

#[cfg(test)]
mod tests {
    use kotoba_store::graph_store::{GraphStore as _, MemoryStore};
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        /// Covers inline and large values, and scans between the changes.
        #[test]
        fn it_is_an_ordered_map_whose_digest_is_that_of_its_rows(
            batches in vec(vec((0_u8..7, 0_u8..24, 0_usize..700), 0..60), 1..5),
        ) {
            let (store, mut model, mut digest) = (MemoryStore::new(), BTreeMap::new(), 0_u128);
            for steps in batches {
                let mut overlay = Overlay::new(&store, |_| true, 0);
                for (step, id, length) in steps {
                    let (key, value) = (vec![0, 0, 0, 1, id], Bytes::from(vec![id ^ step; length]));
                    let before = Before::of(model.get(&key).cloned());
                    match step {
                        0 => prop_assert_eq!(overlay.get(&key)?, model.get(&key).cloned()),
                        1 => prop_assert_eq!(overlay.peek(&key)?, model.get(&key).cloned()),
                        2 => {
                            overlay.put(&key, &[&value[..length / 2], &value[length / 2..]], before);
                            model.insert(key, value);
                        }
                        3 => {
                            overlay.replace(&key, &value)?;
                            model.insert(key, value);
                        }
                        4 => {
                            overlay.remove(&key, before);
                            model.remove(&key);
                        }
                        5 => overlay.preload(&Vec::from_iter((id..24).step_by(1 + length % 23).map(|id| vec![0, 0, 0, 1, id])))?,
                        _ => {
                            let rows: Vec<_> = model.clone().split_off(&key).into_iter().take(length % 9).collect();
                            prop_assert_eq!(overlay.scan(&KeyRange { start: key, end: None }, length % 9)?, rows);
                        }
                    }
                }
                let (batch, delta) = overlay.finish();
                store.commit(batch)?;
                digest = digest.wrapping_add(delta);
                prop_assert_eq!(digest, model.iter().map(|(key, row)| row_sum(key, row)).fold(0, u128::wrapping_add));
                let stored = Overlay::new(&store, |_| true, 0).scan(&KeyRange::prefix(&[]), usize::MAX)?;
                prop_assert_eq!(stored, Vec::from_iter(model.clone()));
            }
        }
    }
}
