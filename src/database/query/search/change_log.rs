//! Lets an index that equals the snapshot at one timestamp serve readers at others.
//!
//! An index follows the graph in rounds, and sees each entity only as it is at a round's end. A reader within a round may see a
//! version that the index never had.

use std::collections::VecDeque;

use super::EntityKey;

/// Keys and rounds that a log keeps. Older readers scan.
const ENTRIES_MAX: usize = 1 << 15;
/// The same while the node is short of memory.
const ENTRIES_SHRUNK: usize = 1 << 8;

/// The entities that have changed in the latest rounds of an index.
#[derive(Debug)]
pub struct ChangeLog<Timestamp> {
    /// The log is complete from `floor` to `through`.
    floor: Timestamp,
    through: Timestamp,
    /// The rounds with changes, oldest first.
    rounds: VecDeque<Round<Timestamp>>,
    /// The changes of the round under way. `None`: they are too many.
    open: Option<Changes>,
    entries: usize,
}

#[derive(Debug)]
struct Round<Timestamp> {
    since: Timestamp,
    through: Timestamp,
    changes: Changes,
}

#[derive(Debug, Default)]
struct Changes {
    /// Entities whose entries in the index differ between the round's ends.
    reindexed: Vec<EntityKey>,
    /// The other entities with a version in the round.
    others: Vec<EntityKey>,
}

impl Changes {
    fn entries(&self) -> usize {
        1 + self.reindexed.len() + self.others.len()
    }
}

impl<Timestamp: Copy + Ord> ChangeLog<Timestamp> {
    /// A log whose first round begins at a timestamp.
    pub fn new(timestamp: Timestamp) -> Self {
        let open = Some(Changes::default());
        Self { floor: timestamp, through: timestamp, rounds: VecDeque::new(), open, entries: 0 }
    }

    /// The end of the last complete round.
    pub fn through(&self) -> Timestamp {
        self.through
    }

    /// Whether it is complete from a timestamp on.
    pub fn reaches(&self, timestamp: Timestamp) -> bool {
        timestamp >= self.floor
    }

    /// Adds an entity with a version in the round under way.
    pub fn record(&mut self, key: EntityKey, is_reindexed: bool) {
        if let Some(changes) = &mut self.open {
            if is_reindexed { &mut changes.reindexed } else { &mut changes.others }.push(key);
        }
        self.open.take_if(|changes| changes.entries() > bound!(ENTRIES_MAX, 4));
    }

    /// Completes the round under way.
    pub fn end_round(&mut self, through: Timestamp) {
        assert!(through >= self.through, "an index does not go back");
        let Some(changes) = self.open.replace(Changes::default()) else { return *self = Self::new(through) };
        let since = std::mem::replace(&mut self.through, through);
        if changes.entries() > 1 {
            self.entries += changes.entries();
            self.rounds.push_back(Round { since, through, changes });
        }
        self.forget(bound!(ENTRIES_MAX, 4), through);
    }

    /// Frees memory. The log still reaches back to `kept` if it did.
    pub fn shrink(&mut self, kept: Timestamp) {
        self.forget(ENTRIES_SHRUNK, kept);
        self.rounds.shrink_to(2 * self.rounds.len());
    }

    /// About the memory that it holds.
    pub fn bytes(&self) -> usize {
        let entries = self.entries + self.open.as_ref().map_or(0, Changes::entries);
        entries * size_of::<EntityKey>() + self.rounds.capacity() * size_of::<Round<Timestamp>>()
    }

    /// Drops the oldest rounds that end by `last`, until no more than `entries_max` are left.
    fn forget(&mut self, entries_max: usize, last: Timestamp) {
        while self.entries > entries_max
            && self.rounds.front().is_some_and(|oldest| oldest.through <= last)
            && let Some(oldest) = self.rounds.pop_front()
        {
            (self.floor, self.entries) = (oldest.through, self.entries - oldest.changes.entries());
        }
    }

    /// The entities that may differ between the index at the end of some round and a reader's snapshot. Some may be repeated.
    /// `None`: the log does not cover both.
    pub fn differences(&self, index: Timestamp, reader: Timestamp) -> Option<Vec<EntityKey>> {
        let (first, last) = (index.min(reader), index.max(reader));
        if !self.reaches(first) && !mutant!(IndexServesTooOldReader) || last > self.through {
            return None;
        }
        let later = self.rounds.range(self.rounds.partition_point(|round| round.through <= first)..);
        let mut keys = Vec::new();
        for Round { since, through, changes } in later.take_while(|round| round.since < last) {
            keys.extend(changes.reindexed.iter().filter(|_| !mutant!(SearchTrustsNewerIndex)));
            if *since < reader && reader < *through {
                keys.extend(&changes.others);
            }
        }
        Some(keys)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key(entity: u8) -> EntityKey {
        EntityKey::of_node([entity; 32])
    }

    #[test]
    fn a_log_shrinks_only_behind_the_timestamp_that_is_kept() {
        let mut log = ChangeLog::new(0);
        for round in 1..=10 {
            (0..200).for_each(|entity| log.record(key(entity), true));
            log.end_round(round);
        }
        let full = log.bytes();
        log.shrink(4);
        assert!(log.reaches(4) && !log.reaches(3));
        log.shrink(10);
        assert!(log.reaches(9) && !log.reaches(8) && log.bytes() < full / 5);
    }

    proptest! {
        /// Write `n` has the timestamp `n`, and may end a round.
        #[test]
        fn every_entity_that_differs_is_named(writes in prop::collection::vec((0..4_u8, 0..3_u8, any::<bool>()), 1..24)) {
            let snapshot = |timestamp: usize| {
                let mut values = [0; 4];
                writes[..timestamp].iter().for_each(|(entity, value, _)| values[usize::from(*entity)] = *value);
                values
            };
            let (mut log, mut ends) = (ChangeLog::new(0), vec![0]);
            for through in (1..=writes.len()).filter(|through| writes[through - 1].2) {
                let since = log.through();
                for entity in (0..4).filter(|entity| writes[since..through].iter().any(|write| write.0 == *entity)) {
                    let place = usize::from(entity);
                    log.record(key(entity), snapshot(since)[place] != snapshot(through)[place]);
                }
                log.end_round(through);
                ends.push(through);
            }
            for (index, reader) in ends.iter().flat_map(|index| (0..=log.through()).map(move |reader| (*index, reader))) {
                let named = log.differences(index, reader).unwrap();
                for entity in 0..4 {
                    let is_same = snapshot(index)[usize::from(entity)] == snapshot(reader)[usize::from(entity)];
                    prop_assert!(is_same || named.contains(&key(entity)), "{entity} at {index} and {reader}");
                }
                prop_assert!(index != reader || named.is_empty());
            }
            prop_assert_eq!(log.differences(0, log.through() + 1), None);
        }
    }

    #[test]
    fn readers_before_a_forgotten_round_are_refused() {
        let mut log = ChangeLog::new(0);
        for (through, count) in [(10, ENTRIES_MAX / 2), (20, ENTRIES_MAX / 2)] {
            (0..count).for_each(|_| log.record(key(1), true));
            log.end_round(through);
        }
        assert_eq!([9, 10].map(|reader| log.differences(20, reader).is_some()), [false, true]);
        (0..ENTRIES_MAX).for_each(|_| log.record(key(1), false));
        log.end_round(30);
        assert_eq!([29, 30].map(|reader| log.differences(30, reader).is_some()), [false, true]);
    }
}
