//! The in-memory index of a group's log: each entry's term and the location of its record.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

use kotoba_base::limits::RUN_BYTES_MAX;
use kotoba_consensus::raft::{Index, Position, Term};

use super::{RecoveredRun, SegmentNumber, codec::payload_checksum};

/// The location of an entry's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Place {
    /// The segment file; none while the record is not known to be durable.
    pub segment: Option<SegmentNumber>,
    /// Where its header begins.
    pub offset: u32,
    /// Length of the entry's payload in bytes.
    pub length: u32,
}

/// The index of one group's entries after a base position. Terms are run-length encoded, so an entry costs 16 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryIndex {
    base: Position,
    /// The last position of each run of one term, ascending.
    terms: VecDeque<Position>,
    places: VecDeque<Place>,
    /// Entries with corrupt payloads, and the checksum that each replacement must have.
    damaged: BTreeMap<Index, u32>,
}

impl EntryIndex {
    /// An empty index that starts after `base`.
    #[must_use]
    pub fn new(base: Position) -> Self {
        Self { base, terms: VecDeque::new(), places: VecDeque::new(), damaged: BTreeMap::new() }
    }

    /// The position just before the first entry.
    #[must_use]
    pub fn base(&self) -> Position {
        self.base
    }

    /// The last entry, or the base if the index is empty.
    #[must_use]
    pub fn last(&self) -> Position {
        self.terms.back().copied().unwrap_or(self.base)
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// The term of the entry at `index`, or of the base.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        if index < self.base.index || index > self.last().index {
            return None;
        }
        let run = self.terms.partition_point(|run| run.index < index);
        self.terms.get(run).map(|run| run.term)
    }

    /// Whether an entry, or the base, has this index and term.
    #[must_use]
    pub fn holds(&self, position: Position) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// The location of the entry at `index`.
    #[must_use]
    pub fn place(&self, index: Index) -> Option<Place> {
        self.slot(index).map(|slot| self.places[slot])
    }

    /// Adds an entry of this term at the end.
    pub fn push(&mut self, term: Term, place: Place) {
        let last = Position::new(self.last().index.next(), term);
        match self.terms.back_mut() {
            Some(run) if run.term == term => *run = last,
            _ => self.terms.push_back(last),
        }
        self.places.push_back(place);
    }

    /// Sets an entry's location, unless the entry has since been truncated or purged.
    pub fn locate(&mut self, position: Position, place: Place) {
        if position.index > self.base.index && self.holds(position) {
            let slot = self.slot(position.index).expect("an indexed entry has a slot");
            self.places[slot] = place;
            self.damaged.remove(&position.index);
        }
    }

    /// Marks an entry's payload as corrupt. `checksum` is that of the intact payload.
    pub(super) fn damage(&mut self, index: Index, checksum: u32) {
        if self.slot(index).is_some() {
            self.damaged.insert(index, checksum);
        }
    }

    /// Whether `payload` matches the checksum of a damaged entry. Any payload matches an undamaged one.
    pub(super) fn fits(&self, index: Index, payload: &[u8]) -> bool {
        self.damaged.get(&index).is_none_or(|checksum| *checksum == payload_checksum(payload))
    }

    /// Whether the bytes of an entry are known to be damaged.
    #[must_use]
    pub fn is_damaged(&self, index: Index) -> bool {
        self.damaged.contains_key(&index)
    }

    /// Entries whose bytes are damaged, and the checksum of each.
    pub(super) fn damaged(&self) -> &BTreeMap<Index, u32> {
        &self.damaged
    }

    /// Drops the entries from `from` on.
    pub fn truncate(&mut self, from: Index) {
        if from <= self.base.index {
            // The term of the new base is unknown.
            *self = Self::new(Position::new(Index(from.0.saturating_sub(1)), Term(0)));
            return;
        }
        if from > self.last().index {
            return;
        }
        let keep = slot_of(from, self.base);
        self.places.truncate(keep);
        self.damaged.split_off(&from);
        let last = from.previous();
        while let Some(run) = self.terms.back_mut() {
            if run.index <= last {
                break;
            }
            let term = run.term;
            self.terms.pop_back();
            let before = self.terms.back().map_or(self.base.index, |run| run.index);
            if before < last && !mutant!(TruncationDropsWholeTerm) {
                self.terms.push_back(Position::new(last, term));
                break;
            }
        }
        self.assert_contiguous();
    }

    /// Drops the entries up to `to` and makes it the base. Does nothing if the base is already past it.
    pub fn purge(&mut self, to: Position) {
        if to.index < self.base.index {
            return;
        }
        if to.index > self.last().index {
            *self = Self::new(to);
            return;
        }
        let purged =
            usize::try_from(to.index.0 - self.base.index.0).expect("an in-memory entry count fits in usize");
        self.places.drain(..purged);
        self.damaged = self.damaged.split_off(&to.index.next());
        while self.terms.front().is_some_and(|run| run.index <= to.index) {
            self.terms.pop_front();
        }
        self.base = to;
        self.assert_contiguous();
    }

    /// The oldest segment that holds an entry.
    #[must_use]
    pub fn oldest_segment(&self) -> Option<SegmentNumber> {
        // Records are written in the order of their indexes, so the first is in the oldest.
        self.places.front().and_then(|place| place.segment)
    }

    /// Payload bytes of all entries.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.places.iter().map(|place| u64::from(place.length)).sum()
    }

    /// The positions and locations of the entries in `first..=last`.
    pub fn range(&self, first: Index, last: Index) -> impl Iterator<Item = (Position, Place)> + '_ {
        let mut run = self.terms.partition_point(|run| run.index < first);
        let from = usize::try_from(first.0.saturating_sub(self.base.index.0 + 1)).unwrap_or(usize::MAX);
        self.places.iter().enumerate().skip(from).map_while(move |(slot, place)| {
            let index = Index(self.base.index.0 + 1 + slot as u64);
            if index > last {
                return None;
            }
            if self.terms[run].index < index {
                run += 1;
            }
            Some((Position::new(index, self.terms[run].term), *place))
        })
    }

    /// The entries as runs of one term and at most [`RUN_BYTES_MAX`] payload bytes (a single larger
    /// entry is a run of its own).
    #[must_use]
    pub fn runs(&self) -> Vec<RecoveredRun> {
        let mut runs: Vec<RecoveredRun> = Vec::new();
        for (position, place) in self.range(self.base.index.next(), self.last().index) {
            let bytes = u64::from(place.length);
            match runs.last_mut() {
                Some(run) if run.last.term == position.term && run.bytes + bytes <= RUN_BYTES_MAX => {
                    run.last = position;
                    run.bytes += bytes;
                }
                _ => runs.push(RecoveredRun { last: position, bytes }),
            }
        }
        runs
    }

    fn assert_contiguous(&self) {
        let is_contiguous = self.last().index.0 - self.base.index.0 == self.places.len() as u64;
        assert!(
            is_contiguous || mutant!(TruncationDropsWholeTerm),
            "indexes are contiguous: each one after the base has exactly one location"
        );
    }

    fn slot(&self, index: Index) -> Option<usize> {
        let inside = index > self.base.index && index <= self.last().index;
        inside.then(|| slot_of(index, self.base))
    }
}

/// The slot of an entry that is not before the base.
fn slot_of(index: Index, base: Position) -> usize {
    let slot = index.0.saturating_sub(base.index.0).saturating_sub(1);
    usize::try_from(slot).expect("an in-memory entry count fits in usize")
}
