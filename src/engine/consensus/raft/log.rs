//! The log's metadata: the term of each entry, run-length encoded.
//!
//! The embedder stores the entries themselves. Consecutive entries of one term share a [`Run`] until it holds [`RUN_BYTES_MAX`]
//! payload bytes. So a large log needs few runs, and appending a batch costs the same as appending one entry.

use alloc::collections::VecDeque;
use core::fmt;

use kotoba_base::limits::{APPEND_ENTRIES_MAX, RUN_BYTES_MAX, TERM_RUNS_PER_MESSAGE_MAX};

use super::{
    message::EntryRange,
    types::{Index, Position, Term},
};

/// The run-length encoded terms of consecutive entries: each element is the last position of its run. Holds at most
/// [`TERM_RUNS_PER_MESSAGE_MAX`] runs, inline.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct TermRuns {
    /// Unused elements have index zero, which no entry has. That saves a length field in messages, which are copied often.
    runs: [Position; TERM_RUNS_PER_MESSAGE_MAX],
}

impl TermRuns {
    /// The runs of entries that all have one term and end at `last`.
    #[must_use]
    pub fn one(last: Position) -> Self {
        let mut runs = Self::default();
        runs.runs[0] = last;
        runs
    }

    /// Adds a run that ends at `last`, or lengthens the last run where it has the same term.
    /// Returns whether there was room.
    #[must_use]
    pub fn push(&mut self, last: Position) -> bool {
        let count = self.count();
        if count > 0 && self.runs[count - 1].term == last.term {
            self.runs[count - 1] = last;
            return true;
        }
        if count == TERM_RUNS_PER_MESSAGE_MAX {
            return false;
        }
        self.runs[count] = last;
        true
    }

    #[inline]
    fn count(&self) -> usize {
        self.runs.iter().take_while(|run| run.index > Index::ZERO).count()
    }

    /// Whether there is no run.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs[0].index == Index::ZERO
    }

    /// The last entry.
    #[must_use]
    pub fn last(&self) -> Option<Position> {
        // By value: a slice of variable length would keep the runs out of registers.
        let [first, second] = self.runs;
        (!self.is_empty()).then_some(if second.index == Index::ZERO { first } else { second })
    }

    /// The runs, in order.
    #[must_use]
    pub fn as_slice(&self) -> &[Position] {
        &self.runs[..self.count()]
    }

    /// The term of the entry at `index`, which must not lie before the first entry of the range.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.as_slice().iter().find(|run| index <= run.index).map(|run| run.term)
    }
}

impl fmt::Debug for TermRuns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.as_slice()).finish()
    }
}

/// Consecutive entries of one term, which begin right after the previous run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Run {
    last: Position,
    bytes: u64,
}

/// The metadata of a replica's log: all entries after `start`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct LogMeta {
    start: Position,
    /// All runs but the newest.
    older: VecDeque<Run>,
    /// The index just before the newest run.
    before: Index,
    /// Kept apart because nearly all lookups hit it. In an empty log it ends at `start`.
    newest: Run,
}

impl LogMeta {
    /// An empty log whose first entry will follow `start`.
    pub(super) fn starting_at(start: Position) -> Self {
        Self { start, older: VecDeque::new(), before: start.index, newest: Run { last: start, bytes: 0 } }
    }

    /// The entry just before the first one held: the last that was purged or that a snapshot includes.
    pub(super) fn start(&self) -> Position {
        self.start
    }

    /// The last entry.
    #[inline]
    pub(super) fn last(&self) -> Position {
        self.newest.last
    }

    /// The term of the entry at `index`: known from `start` to the last entry.
    #[inline]
    pub(super) fn term_at(&self, index: Index) -> Option<Term> {
        if index > self.before {
            return (index <= self.newest.last.index).then_some(self.newest.last.term);
        }
        self.older_term_at(index)
    }

    #[inline(never)]
    fn older_term_at(&self, index: Index) -> Option<Term> {
        if index <= self.start.index {
            return (index == self.start.index).then_some(self.start.term);
        }
        self.run(self.run_of(index)).map(|run| run.last.term)
    }

    /// Whether the log holds exactly this entry.
    #[inline]
    pub(super) fn holds(&self, position: Position) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// Appends entries after the last one.
    #[inline(always)]
    pub(super) fn append(&mut self, range: &EntryRange) {
        assert!(range.first == self.last().index.next(), "entries are appended without a gap");
        if let &[last] = range.runs.as_slice()
            && range.count() <= APPEND_ENTRIES_MAX
        {
            return self.append_run(Run { last, bytes: range.bytes });
        }
        self.append_runs(range);
    }

    /// Appends entries of one term, up to `last`.
    #[inline(always)]
    pub(super) fn append_to(&mut self, last: Position, bytes: u64) {
        let before = self.last().index;
        if last.index.0 - before.0 <= APPEND_ENTRIES_MAX {
            return self.append_run(Run { last, bytes });
        }
        self.append_runs(&EntryRange { first: before.next(), bytes, runs: TermRuns::one(last) });
    }

    #[cold]
    fn append_runs(&mut self, range: &EntryRange) {
        let (total, mut before) = (range.count(), self.last().index);
        for &last in range.runs.as_slice() {
            let count = last.index.0 - before.0;
            // The bytes of each run are unknown if a range has several terms, so spread them evenly.
            let mut bytes = if count == total { range.bytes } else { (range.bytes / total + 1) * count };
            // A run is sent whole, so it must not exceed the entries of one message. Only recovery supplies longer ones.
            while last.index.0 - before.0 > APPEND_ENTRIES_MAX && !mutant!(OversizedAppendNotSplit) {
                let share = bytes / (last.index.0 - before.0) * RUN_ENTRIES_MAX;
                before = Index(before.0 + RUN_ENTRIES_MAX);
                self.append_run(Run { last: Position::new(before, last.term), bytes: share });
                bytes -= share;
            }
            self.append_run(Run { last, bytes });
            before = last.index;
        }
    }

    #[inline(always)]
    fn append_run(&mut self, run: Run) {
        let tail = &mut self.newest;
        assert!(run.last.index > tail.last.index, "a run has entries");
        assert!(run.last.term >= tail.last.term, "Log Matching: terms never decrease along a log");
        let is_empty = tail.last.index == self.before;
        if !is_empty
            && tail.last.term == run.last.term
            && tail.bytes + run.bytes <= RUN_BYTES_MAX
            && run.last.index.0 - self.before.0 <= RUN_ENTRIES_MAX
        {
            tail.last = run.last;
            tail.bytes += run.bytes;
            return;
        }
        self.close_run();
        self.newest = run;
    }

    /// Ends the newest run, before the next one begins.
    #[cold]
    fn close_run(&mut self) {
        if self.newest.last.index != self.before {
            self.older.push_back(self.newest);
        }
        self.before = self.newest.last.index;
    }

    /// Deletes the entries from `from` on.
    pub(super) fn truncate_from(&mut self, from: Index) {
        assert!(from > self.start.index, "purged entries cannot be truncated");
        let last = from.previous();
        while self.newest.last.index > last {
            if self.before < last {
                // The rest of the run keeps the whole run's byte count, as an upper bound.
                self.newest.last.index = last;
            } else {
                self.newest = self.older.pop_back().unwrap_or(Run { last: self.start, bytes: 0 });
                self.before = self.end_of_older();
            }
        }
    }

    /// Discards the entries up to `start`, which must be in the log.
    pub(super) fn purge_to(&mut self, start: Position) {
        assert!(self.holds(start), "the new start is in the log");
        self.start = start;
        if self.newest.last.index == start.index {
            self.older.clear();
            self.newest.bytes = 0;
        }
        while self.older.front().is_some_and(|run| run.last.index <= start.index) {
            self.older.pop_front();
        }
        self.before = self.end_of_older();
    }

    fn end_of_older(&self) -> Index {
        self.older.back().map_or(self.start.index, |run| run.last.index)
    }

    /// The entries from `first` to the end of the log, if `first` is in the newest run. They fit one message.
    #[inline(always)]
    pub(super) fn tail(&self, first: Index) -> Option<EntryRange> {
        let Run { last, bytes } = self.newest;
        (first > self.before && first <= last.index).then(|| EntryRange {
            first,
            bytes,
            runs: TermRuns::one(last),
        })
    }

    /// The entries from `first` on, as many as fit one message; at least one where there is one.
    pub(super) fn slice(&self, first: Index, bytes_max: u64, entries_max: u64) -> EntryRange {
        assert!(first > self.start.index && first <= self.last().index.next(), "the range must be held");
        if let Some(tail) = self.tail(first) {
            return tail;
        }
        let mut range = EntryRange { first, ..EntryRange::default() };
        for run in self.runs_from(self.run_of(first)) {
            let fits = range.bytes + run.bytes <= bytes_max && run.last.index.0 + 1 - first.0 <= entries_max;
            if !range.is_empty() && !fits || !range.runs.push(run.last) {
                break;
            }
            range.bytes += run.bytes;
        }
        range
    }

    /// The terms of the entries from `first` up to `last`, as many as fit one message, without their payloads.
    pub(super) fn terms(&self, first: Index, last: Index, entries_max: u64) -> EntryRange {
        let mut range = EntryRange { first, ..EntryRange::default() };
        let last = last.min(Index(first.0 + entries_max - 1));
        for run in self.runs_from(self.run_of(first)) {
            let end = run.last.index.min(last);
            if end < first || !range.runs.push(Position::new(end, run.last.term)) || end == last {
                break;
            }
        }
        range
    }

    /// The last entry that may match a log that contains `other`: at or before its index, and of no later term. The entries in
    /// between cannot match, because terms never decrease along a log. Backtracking thus skips whole terms (paper, section 5.3).
    pub(super) fn last_that_may_match(&self, other: Position) -> Position {
        let capped = other.index.min(self.last().index);
        if capped <= self.start.index {
            return self.start;
        }
        let mut at = self.run_of(capped);
        let mut index = capped;
        loop {
            let Some(run) = self.run(at) else { return self.start };
            if run.last.term <= other.term {
                return Position::new(index, run.last.term);
            }
            let Some(before) = at.checked_sub(1) else { return self.start };
            at = before;
            index = self.older[at].last.index;
        }
    }

    /// The first entry of the run that contains `last`, or a later one so that the range up to `last` has at most `entries_max` entries.
    pub(super) fn run_from(&self, last: Index, entries_max: u64) -> Index {
        let before = match self.run_of(last).checked_sub(1) {
            Some(at) => self.older[at].last.index,
            None => self.start.index,
        };
        before.next().max(Index((last.0 + 1).saturating_sub(entries_max)))
    }

    /// An upper bound on the payload bytes after `index`.
    pub(super) fn bytes_after(&self, index: Index) -> u64 {
        let newest_first = self.newest().into_iter().chain(self.older.iter().rev());
        newest_first.take_while(|run| run.last.index > index).map(|run| run.bytes).sum()
    }

    /// The newest run, unless the log is empty.
    fn newest(&self) -> Option<&Run> {
        (self.newest.last.index > self.before).then_some(&self.newest)
    }

    fn run(&self, at: usize) -> Option<&Run> {
        if at == self.older.len() { self.newest() } else { self.older.get(at) }
    }

    fn runs_from(&self, at: usize) -> impl Iterator<Item = &Run> {
        let newest = self.newest().filter(|_| at <= self.older.len());
        self.older.iter().skip(at).chain(newest)
    }

    /// Which run holds `index`, or the number of runs.
    fn run_of(&self, index: Index) -> usize {
        // Nearly all lookups are for the newest entries.
        if index > self.before {
            return self.older.len() + usize::from(index > self.newest.last.index);
        }
        self.older.partition_point(|run| run.last.index < index)
    }
}

/// The maximum number of entries in a run. A message carries a whole run or a suffix of it.
const RUN_ENTRIES_MAX: u64 = 1024;

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    /// The reference model: one term per entry.
    #[derive(Default)]
    struct Twin {
        start: u64,
        terms: Vec<u64>,
    }

    fn range(first: u64, terms: &[(u64, u64)], bytes: u64) -> EntryRange {
        let mut range = EntryRange { first: Index(first), bytes, runs: TermRuns::default() };
        let mut last = first - 1;
        for &(term, count) in terms {
            last += count;
            assert!(range.runs.push(Position::new(Index(last), Term(term))));
        }
        range
    }

    #[test]
    fn a_long_run_from_disk_is_sent_in_messages_that_are_accepted() {
        let mut log = LogMeta::starting_at(Position::ZERO);
        log.append(&range(1, &[(1, 10_000)], 100_000));
        assert_eq!(log.last(), Position::new(Index(10_000), Term(1)));
        let (mut next, mut bytes) = (Index(1), 0);
        while next <= log.last().index {
            let slice = log.slice(next, 1 << 20, APPEND_ENTRIES_MAX);
            assert!(slice.count() <= APPEND_ENTRIES_MAX, "{slice:?}");
            bytes += slice.bytes;
            next = slice.last().expect("it is not empty").index.next();
        }
        assert_eq!(bytes, 100_000);
    }

    proptest! {
        #[test]
        fn equals_a_list_of_terms(steps in prop::collection::vec((0..4u8, 1..6u64, 0..3u64, 0..40_000u64), 1..60)) {
            let mut log = LogMeta::starting_at(Position::ZERO);
            let mut twin = Twin { start: 0, terms: alloc::vec![0] };
            for (kind, count, rise, bytes) in steps {
                let (start, last) = (twin.start, twin.terms.len() as u64 - 1);
                match kind {
                    0 | 1 => {
                        let term = twin.terms[last as usize] + rise;
                        log.append(&range(last + 1, &[(term, count)], bytes));
                        twin.terms.extend(core::iter::repeat_n(term, count as usize));
                    }
                    2 if last > start => {
                        let from = start + 1 + (bytes % (last - start));
                        log.truncate_from(Index(from));
                        twin.terms.truncate(from as usize);
                    }
                    _ => {
                        let to = start + bytes % (last - start + 1);
                        log.purge_to(Position::new(Index(to), Term(twin.terms[to as usize])));
                        twin.start = to;
                    }
                }
                let last = twin.terms.len() as u64 - 1;
                prop_assert_eq!(log.last(), Position::new(Index(last), Term(twin.terms[last as usize])));
                for index in 0..last + 3 {
                    let expected = (index >= twin.start).then(|| twin.terms.get(index as usize).copied()).flatten();
                    prop_assert_eq!(log.term_at(Index(index)).map(|term| term.0), expected);
                    for term in 0..8 {
                        let slow = (twin.start..=last.min(index)).rev().find(|&at| twin.terms[at as usize] <= term);
                        let found = log.last_that_may_match(Position::new(Index(index), Term(term)));
                        prop_assert_eq!(found.index.0, slow.unwrap_or(twin.start));
                    }
                }
                if last > twin.start {
                    let first = Index(twin.start + 1);
                    let terms = log.terms(first, Index(last - 1), 8);
                    prop_assert_eq!(terms.count(), (last - 1 - twin.start).min(8).min(terms.count()));
                    prop_assert!(terms.runs.as_slice().len() == TERM_RUNS_PER_MESSAGE_MAX || terms.count() == (last - 1 - twin.start).min(8));
                    for index in first.0..first.0 + terms.count() {
                        prop_assert_eq!(terms.runs.term_at(Index(index)).unwrap().0, twin.terms[index as usize]);
                    }
                    let slice = log.slice(first, 50_000, 8);
                    prop_assert!(!slice.is_empty());
                    for index in twin.start + 1..=slice.last().unwrap().index.0 {
                        prop_assert_eq!(slice.runs.term_at(Index(index)).unwrap().0, twin.terms[index as usize]);
                    }
                }
            }
        }
    }
}
