//! The changes of one batch before they are committed: reads see them, the store does not yet.
//!
//! Each touched row remembers what it added to the state digest before, so that the batch's effect on the
//! digest falls out at the end, once per row however often it changed.

use std::{
    collections::BTreeMap,
    ops::{Bound, ControlFlow},
};

use bytes::Bytes;
use hashbrown::HashTable;
use kotoba_store::graph_store::{Batch, KeyRange, Known, Order, ReadView, StoreError};
use xxhash_rust::xxh3::xxh3_64;

use crate::{digest::row_sum, rows, stored::Rows};

/// What is known of a row before the batch.
#[derive(Clone, Debug)]
pub(crate) enum Before {
    /// There is none.
    Absent,
    /// Its value.
    Value(Bytes),
    /// What it adds to the digest.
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
    /// The place of its details. Most rows are written without being read, do not count for the digest, and have none.
    details: Option<u32>,
    is_changed: bool,
}

struct Details {
    before: Before,
    /// What the row adds to the digest now, if that was computed.
    sum: Option<u128>,
}

/// A store and the changes that a batch makes to it.
pub(crate) struct Overlay<'s> {
    store: &'s dyn ReadView,
    /// Which rows the digest is of.
    counts: fn(&[u8]) -> bool,
    /// One change for each slot, at the same place.
    batch: Batch,
    slots: Vec<Slot>,
    details: Vec<Details>,
    places: HashTable<usize>,
    /// The places that there were at the last scan. Most batches have none.
    ordered: BTreeMap<Vec<u8>, usize>,
    ordered_slots: usize,
    /// Whether those include the rows of entities.
    orders_graph: bool,
}

impl<'s> Overlay<'s> {
    /// With room for so many rows.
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

    /// Makes room for so many more rows.
    pub(crate) fn reserve(&mut self, rows: usize) {
        self.batch.reserve(rows);
        self.slots.reserve(rows);
        self.places.reserve(rows, |&at| self.slots[at].hash);
    }

    /// How many rows were read or changed.
    pub(crate) fn touched_rows(&self) -> usize {
        self.slots.len()
    }

    /// Where a row is, or else the hash of its key.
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

    /// Where a row is, after the store was asked for it if need be.
    fn load(&mut self, key: &[u8]) -> Result<usize, StoreError> {
        self.find(key).or_else(|hash| Ok(self.touch(key, hash, Before::of(self.store.get(key)?))))
    }

    /// Reads the rows of ascending keys ahead in one scan, for as long as they lie close together. That costs a tenth of a
    /// lookup for each row that it passes.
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

    /// The same, but the store's answer is not remembered: for a row that is hardly read twice, and whose writer says what
    /// was there.
    pub(crate) fn peek(&mut self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if self.find(key).is_ok() { self.get(key) } else { self.store.get(key) }
    }

    /// Sets a row, and returns what it adds to the digest.
    pub(crate) fn put(&mut self, key: &[u8], value: &[&[u8]], before: Before) -> u128 {
        let at = self.change(key, Some(value), before);
        let sum = row_sum(key, self.batch.change(at).value.expect("it was just set"));
        self.details_mut(at).sum = Some(sum);
        sum
    }

    /// Sets a row of which nothing is known but that the store may hold it.
    pub(crate) fn replace(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let at = self.load(key)?;
        self.rewrite(at, Some(&[value]));
        Ok(())
    }

    /// Removes a row.
    pub(crate) fn remove(&mut self, key: &[u8], before: Before) {
        self.change(key, None, before);
    }

    /// `before` says what the store holds; it counts only where the batch has not touched the row yet.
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

    /// The changes as a batch for the store, and what they add to the digest.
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

/// Rows that the digest does not count: what the store held there does not matter.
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
        /// With values that lie in the batch and larger ones, and scans between the changes.
        #[test]
        fn it_is_an_ordered_map_whose_digest_is_that_of_its_rows(
            batches in vec(vec((0_u8..7, 0_u8..24, 0_usize..700), 0..60), 1..5),
        ) {
            let (store, mut twin, mut digest) = (MemoryStore::new(), BTreeMap::new(), 0_u128);
            for steps in batches {
                let mut overlay = Overlay::new(&store, |_| true, 0);
                for (step, id, length) in steps {
                    let (key, value) = (vec![0, 0, 0, 1, id], Bytes::from(vec![id ^ step; length]));
                    let before = Before::of(twin.get(&key).cloned());
                    match step {
                        0 => prop_assert_eq!(overlay.get(&key)?, twin.get(&key).cloned()),
                        1 => prop_assert_eq!(overlay.peek(&key)?, twin.get(&key).cloned()),
                        2 => {
                            overlay.put(&key, &[&value[..length / 2], &value[length / 2..]], before);
                            twin.insert(key, value);
                        }
                        3 => {
                            overlay.replace(&key, &value)?;
                            twin.insert(key, value);
                        }
                        4 => {
                            overlay.remove(&key, before);
                            twin.remove(&key);
                        }
                        5 => overlay.preload(&Vec::from_iter((id..24).step_by(1 + length % 23).map(|id| vec![0, 0, 0, 1, id])))?,
                        _ => {
                            let rows: Vec<_> = twin.clone().split_off(&key).into_iter().take(length % 9).collect();
                            prop_assert_eq!(overlay.scan(&KeyRange { start: key, end: None }, length % 9)?, rows);
                        }
                    }
                }
                let (batch, delta) = overlay.finish();
                store.commit(batch)?;
                digest = digest.wrapping_add(delta);
                prop_assert_eq!(digest, twin.iter().map(|(key, row)| row_sum(key, row)).fold(0, u128::wrapping_add));
                let stored = Overlay::new(&store, |_| true, 0).scan(&KeyRange::prefix(&[]), usize::MAX)?;
                prop_assert_eq!(stored, Vec::from_iter(twin.clone()));
            }
        }
    }
}
