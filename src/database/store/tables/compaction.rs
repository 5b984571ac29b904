//! Chooses compactions. The policy is tiered: a row is rewritten once per tier, however large the store is.
//!
//! | level | holds | is merged |
//! |--:|---|---|
//! | 0 | flushed tables | at 32 tables, into one run of level 2 |
//! | 2 | runs | at 4 runs, into one run of level 4 |
//! | 4 | runs | at 4 runs, with level 5 |
//! | 5 | one run | at half the size of level 6, with that |
//! | 6 | one run, without tombstones | |
//!
//! The library can only merge one whole level with another. So a new run is written to the empty level 1 or 3, and then moved.
//! A *full compaction* merges all levels from the top down, which frees what deletions have left.

use std::ops::RangeInclusive;

pub(super) const LEVELS: usize = 7;
const LAST: u8 = 6;
/// Flushed tables that start a compaction. Few compactions write less; a read looks into all of these tables, but their filters
/// tell it nearly always which one to open.
pub(super) const LEVEL_0_TABLES: usize = 32;
const TIER_RUNS: usize = 4;
/// A full compaction is due when one row in this many is a tombstone. Its cost is then in proportion to the deletions.
const ROWS_PER_TOMBSTONE: u64 = 6;
/// An idle store is compacted fully if its last level is at most this many times the rest.
const IDLE_RATIO: u64 = 4;

/// A compaction of a level with more bytes is long.
const LONG_BYTES: u64 = 1 << 30;

/// What a level holds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Level {
    pub(super) runs: usize,
    pub(super) tables: usize,
    pub(super) bytes: u64,
    pub(super) rows: u64,
    pub(super) tombstones: u64,
}

/// One change of the levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Makes a level's only run the newest of the next level.
    Move(u8),
    /// Merges two levels into the lower one. Those between them are empty.
    Merge { from: u8, into: u8, is_full: bool },
}

impl Step {
    fn levels(self) -> RangeInclusive<usize> {
        match self {
            Self::Move(level) => level.into()..=level.into(),
            Self::Merge { from, into, .. } => from.into()..=into.into(),
        }
    }
}

/// The compactions in progress. Those of different levels run side by side.
#[derive(Debug, Default)]
pub(super) struct Scheduler {
    busy: [bool; LEVELS],
    /// The level at which the running full compaction continues.
    full: Option<u8>,
    /// The last full compaction has failed.
    has_failed: bool,
    /// Counts of full compactions.
    requested: u64,
    begun: u64,
    completed: u64,
}

impl Scheduler {
    /// Requests a full compaction that begins after this call. Returns the count of [`Self::completed`] that includes it.
    pub(super) fn request_full(&mut self) -> u64 {
        self.requested = self.begun + 1;
        self.requested
    }

    pub(super) const fn completed(&self) -> u64 {
        self.completed
    }

    /// The next step, which must be [ended](Self::end). `is_idle`: hardly anything is being written.
    pub(super) fn begin(&mut self, levels: &[Level; LEVELS], is_idle: bool) -> Option<Step> {
        // A disk without room for a full compaction may have room for the others.
        let yields = self.has_failed && self.tiered_step(levels).is_some();
        if self.full.is_none() && !yields && (self.requested > self.begun || is_full_due(levels, is_idle)) {
            (self.full, self.begun, self.has_failed) = (Some(0), self.begun + 1, false);
        }
        let step = self.full_step(levels).or_else(|| self.tiered_step(levels))?;
        if let Step::Merge { from, is_full: true, .. } = step {
            self.full = Some(from);
        }
        self.busy[step.levels()].fill(true);
        Some(step)
    }

    fn is_free(&self, step: Step) -> bool {
        !self.busy[step.levels()].contains(&true)
    }

    /// A running step keeps its first level busy, so there is one at a time.
    fn full_step(&self, levels: &[Level; LEVELS]) -> Option<Step> {
        let is_used = |level: &u8| levels[usize::from(*level)].tables > 0 || self.busy[usize::from(*level)];
        let from = (self.full?..LAST).find(is_used).unwrap_or(LAST - 1);
        let into = (from + 1..LAST).find(is_used).unwrap_or(LAST);
        // Flushed tables must not wait behind a long compaction.
        let is_long = from < 2 && levels[usize::from(into)].bytes > LONG_BYTES;
        Some(Step::Merge { from, into: if is_long { into.min(2) } else { into }, is_full: true })
            .filter(|step| self.is_free(*step))
    }

    fn tiered_step(&self, levels: &[Level; LEVELS]) -> Option<Step> {
        // Rows must not leave the levels that a full compaction has yet to reach.
        let is_passed = |level: u8| self.full.is_none_or(|full| level < full);
        let shift = |level: u8| {
            (levels[usize::from(level)].tables > 0 && is_passed(level)).then_some(Step::Move(level))
        };
        let merge = |from: u8, is_due: bool| {
            (is_due && is_passed(from + 1)).then_some(Step::Merge { from, into: from + 1, is_full: false })
        };
        let steps = [
            shift(1),
            shift(3),
            merge(0, levels[0].tables >= bound!(LEVEL_0_TABLES, 2)),
            merge(2, levels[2].runs >= bound!(TIER_RUNS, 2)),
            merge(4, levels[4].runs >= bound!(TIER_RUNS, 2)),
            merge(5, levels[5].tables > 0 && 2 * levels[5].bytes >= levels[usize::from(LAST)].bytes),
        ];
        steps.into_iter().flatten().find(|step| self.is_free(*step))
    }

    /// A step that has failed is chosen again. A full compaction then restarts.
    pub(super) fn end(&mut self, step: Step, has_succeeded: bool) {
        self.busy[step.levels()].fill(false);
        match step {
            Step::Merge { into: LAST, is_full: true, .. } if has_succeeded => {
                (self.full, self.completed) = (None, self.begun);
            }
            Step::Merge { into, is_full: true, .. } if has_succeeded => self.full = Some(into),
            Step::Merge { is_full: true, .. } => {
                (self.full, self.begun, self.has_failed) = (None, self.begun - 1, true);
            }
            Step::Merge { .. } | Step::Move(_) => {}
        }
    }
}

/// Whether a full compaction is worth its cost.
fn is_full_due(levels: &[Level; LEVELS], is_idle: bool) -> bool {
    let sum = |of: fn(&Level) -> u64| levels.iter().map(of).sum::<u64>();
    let (last, tombstones) = (&levels[usize::from(LAST)], sum(|level| level.tombstones));
    let has_garbage =
        tombstones > last.tombstones && tombstones * ROWS_PER_TOMBSTONE >= sum(|level| level.rows);
    has_garbage
        || is_idle
            && sum(|level| level.runs as u64) > 2
            && (sum(|level| level.bytes) - last.bytes) * IDLE_RATIO >= last.bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Levels whose rows are all distinct, and the bytes that compactions have written.
    #[derive(Default)]
    struct Model {
        scheduler: Scheduler,
        levels: [Level; LEVELS],
        written: u64,
    }

    impl Model {
        fn flush(&mut self, tombstones: u64) {
            self.add(0, Level { runs: 1, tables: 1, bytes: 100, rows: 100, tombstones });
            self.settle();
        }

        fn add(&mut self, level: u8, more: Level) {
            let Level { runs, tables, bytes, rows, tombstones } = &mut self.levels[usize::from(level)];
            (*runs, *tables, *bytes) = (*runs + more.runs, *tables + more.tables, *bytes + more.bytes);
            (*rows, *tombstones) = (*rows + more.rows, *tombstones + more.tombstones);
        }

        fn settle(&mut self) {
            while let Some(step) = self.scheduler.begin(&self.levels, false) {
                let (from, into) = match step {
                    Step::Move(from) => (from, from + 1),
                    Step::Merge { from, into, .. } => (from, into),
                };
                let source = std::mem::take(&mut self.levels[usize::from(from)]);
                self.add(into, source);
                if let (Step::Merge { .. }, level) = (step, &mut self.levels[usize::from(into)]) {
                    (level.runs, level.tables, self.written) = (1, 1, self.written + level.bytes);
                    level.tombstones *= u64::from(into < LAST);
                }
                self.scheduler.end(step, true);
            }
        }
    }

    #[test]
    fn a_row_is_rewritten_a_few_times_however_large_the_store_is() {
        let mut model = Model::default();
        for flushes in 1..=10_000 {
            model.flush(0);
            assert!(model.written <= 8 * 100 * flushes, "after {flushes} flushes");
            assert!(model.levels[1..].iter().map(|level| level.runs).sum::<usize>() <= 8);
        }
    }

    #[test]
    fn tombstones_and_requests_bring_everything_to_the_last_level() {
        let mut model = Model::default();
        (0..200).for_each(|_| model.flush(0));
        let awaited = model.scheduler.request_full();
        assert!(model.scheduler.completed() < awaited);
        model.settle();
        assert_eq!((model.scheduler.completed(), model.levels[6].bytes), (awaited, 200 * 100));
        (0..99).for_each(|_| model.flush(50));
        assert_eq!(model.levels[6].bytes, 200 * 100, "a few tombstones are not worth it");
        model.flush(50);
        assert_eq!(model.levels[6].bytes, 300 * 100);
    }

    #[test]
    fn flushed_tables_are_merged_beside_a_long_compaction() {
        let (mut scheduler, mut levels) = (Scheduler::default(), [Level::default(); LEVELS]);
        levels[4] = Level { runs: 4, tables: 4, ..Level::default() };
        assert_eq!(scheduler.begin(&levels, false), Some(Step::Merge { from: 4, into: 5, is_full: false }));
        assert_eq!(scheduler.begin(&levels, false), None);
        levels[0] = Level { runs: 32, tables: 32, ..Level::default() };
        assert_eq!(scheduler.begin(&levels, false), Some(Step::Merge { from: 0, into: 1, is_full: false }));
    }

    #[test]
    fn flushed_tables_are_merged_beside_a_full_compaction_and_after_a_failed_one() {
        let (mut scheduler, mut levels) = (Scheduler::default(), [Level::default(); LEVELS]);
        let (run, flushed) = (
            Level { runs: 1, tables: 1, ..Level::default() },
            Step::Merge { from: 0, into: 1, is_full: false },
        );
        (levels[4], levels[6]) = (run, Level { bytes: 1, ..run });
        let (awaited, full) = (scheduler.request_full(), Step::Merge { from: 4, into: 6, is_full: true });
        assert_eq!(scheduler.begin(&levels, false), Some(full));
        levels[0] = Level { runs: 32, tables: 32, ..Level::default() };
        assert_eq!(scheduler.begin(&levels, false), Some(flushed));
        scheduler.end(flushed, false);
        scheduler.end(full, false);
        assert_eq!(scheduler.begin(&levels, false), Some(flushed));
        scheduler.end(flushed, true);
        levels[0] = Level::default();
        assert_eq!(scheduler.begin(&levels, false), Some(full));
        scheduler.end(full, true);
        assert_eq!(scheduler.completed(), awaited);
    }
}
