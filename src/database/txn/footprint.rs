//! A summary of a transaction's read set and write set, for advisory locks. It may err either way: validation alone ensures safety.

use alloc::{collections::BTreeSet, vec::Vec};

use serde::{Deserialize, Serialize};

use kotoba_base::InsertAll as _;

use super::{ConflictKey, Predicate};

/// With more predicates or written entities than this, a footprint keeps only their broad keys.
const EXACT_MAX: usize = 64;
/// The most broad predicates that are kept. Further ones are left to validation.
const PREDICATES_MAX: usize = 2 * EXACT_MAX;
/// The most keys kept per predicate or entity.
const KEYS_MAX: usize = 256;

/// What a transaction reads and writes, in bounded space.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footprint {
    reads: BTreeSet<Predicate>,
    writes: BTreeSet<BTreeSet<ConflictKey>>,
    has_coarse_reads: bool,
    /// The written entities are assumed to have every narrow key.
    has_coarse_writes: bool,
}

impl Footprint {
    /// Adds a read.
    pub fn read(&mut self, mut predicate: Predicate) {
        if self.reads.len() >= bound!(EXACT_MAX, 4) && !core::mem::replace(&mut self.has_coarse_reads, true) {
            core::mem::take(&mut self.reads).into_iter().for_each(|predicate| self.read(predicate));
        }
        predicate.retain(|key| !self.has_coarse_reads || !key.is_narrow());
        predicate.truncate(KEYS_MAX);
        if self.reads.len() < PREDICATES_MAX {
            self.reads.insert(predicate);
        }
    }

    /// Adds a written entity.
    pub fn write(&mut self, keys: &[ConflictKey]) {
        if self.writes.len() >= bound!(EXACT_MAX, 4) && !core::mem::replace(&mut self.has_coarse_writes, true)
        {
            core::mem::take(&mut self.writes).into_iter().for_each(|keys| self.write(&Vec::from_iter(keys)));
        }
        if self.writes.len() < PREDICATES_MAX {
            let kept = keys.iter().copied().filter(|key| !self.has_coarse_writes || !key.is_narrow());
            self.writes.insert(kept.take(KEYS_MAX).insert_all());
        }
    }

    /// Treats the reads with these anchors as writes too, like `SELECT FOR UPDATE`. Returns whether there are any.
    pub fn read_for_update(&mut self, is_wanted: impl Fn(ConflictKey) -> bool) -> bool {
        let wanted = self.reads.iter().filter(|predicate| predicate.last().copied().is_some_and(&is_wanted));
        let wanted: Vec<Predicate> = wanted.cloned().collect();
        wanted.iter().for_each(|predicate| self.write(predicate));
        !wanted.is_empty()
    }

    /// Whether this footprint's writes change what `reader` reads.
    #[must_use]
    pub fn invalidates(&self, reader: &Self) -> bool {
        reader.reads.iter().any(|predicate| self.matches(predicate))
    }

    /// Whether no key was dropped.
    pub(super) const fn is_exact(&self) -> bool {
        !self.has_coarse_reads && !self.has_coarse_writes
    }

    /// The *anchor* (most selective key) of each read, and whether the transaction writes the few entities that the key selects.
    pub(super) fn anchors(&self) -> impl Iterator<Item = (ConflictKey, bool)> {
        self.reads.iter().filter_map(|predicate| {
            let anchor = *predicate.last()?;
            Some((anchor, anchor.is_narrow() && self.is_exact() && self.matches(predicate)))
        })
    }

    fn matches(&self, predicate: &Predicate) -> bool {
        let has = |keys: &BTreeSet<_>, key: &ConflictKey| {
            keys.contains(key) || self.has_coarse_writes && key.is_narrow()
        };
        self.writes.iter().any(|keys| predicate.iter().all(|key| has(keys, key)))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    const PERSON: ConflictKey = ConflictKey::broad(1);
    const ORDER: ConflictKey = ConflictKey::broad(2);

    fn of(
        reads: impl IntoIterator<Item = Predicate>,
        writes: impl IntoIterator<Item = Predicate>,
    ) -> Footprint {
        let mut footprint = Footprint::default();
        reads.into_iter().for_each(|predicate| footprint.read(predicate));
        writes.into_iter().for_each(|keys| footprint.write(&keys));
        footprint
    }

    #[test]
    fn one_written_entity_must_have_all_keys_of_a_read() {
        let [tenant, one, two] = [7, 8, 9].map(ConflictKey::narrow);
        let reader = of([vec![PERSON, one, tenant]], []);
        assert!(of([], [vec![PERSON, tenant, one, two]]).invalidates(&reader));
        assert!(!of([], [vec![PERSON, tenant, two], vec![ORDER, tenant, one]]).invalidates(&reader));
    }

    #[test]
    fn coarsening_keeps_every_conflict_and_still_tells_labels_apart() {
        let person = |id| vec![PERSON, ConflictKey::narrow(id)];
        let large = of((0..1000).map(person), (0..1000).map(person));
        assert_eq!((large.reads.len(), large.writes.len()), (1, 1));
        for small in [0, 63, 64, 999].map(|id| of([person(id)], [person(id)])) {
            assert!(large.invalidates(&small) && small.invalidates(&large));
        }
        let order = vec![ORDER, ConflictKey::narrow(5)];
        let other = of([order.clone()], [order]);
        assert!(!large.invalidates(&other) && !other.invalidates(&large));
    }
}
