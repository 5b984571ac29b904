//! Reads through the cache, and the cache's budget.

use kotoba_db_cluster::{
    raft::{GroupId, Index, Position, TermRuns},
    storage::wal::{Entry, EntryKind, GatherError, LogReader},
};

use super::world::{World, violation};
use crate::{
    check::{Check, Verdict},
    choice::Topic,
    situations::Situation,
};

/// What the cache charges for an entry, beside its payload.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

impl World<'_> {
    /// Reads a range that may reach beyond the log: up to a size, or by its terms, of which one may be wrong.
    pub(super) fn read(&mut self, group: GroupId) -> Verdict {
        let Some(log) = self.submitted.0.get(&group).filter(|log| !log.is_damaged).cloned() else {
            return Ok(());
        };
        let start = log.start.position.index;
        let first = Index(start.0 + self.below(Topic::Client, log.entries.len() as u64 + 2));
        let last = Index((first.0 + self.below(Topic::Client, 7)).saturating_sub(1));
        let entries = (first.0..=last.0).map(|index| log.entry(Index(index)).cloned());
        let mut expected = entries.collect::<Option<Vec<_>>>().unwrap_or_default();
        let found = if self.below(Topic::Client, 2) == 0 {
            let sizes = Vec::from_iter(expected.iter().map(|entry| entry.payload.len() as u64));
            let exact: u64 = sizes.iter().take(self.below(Topic::Client, 7) as usize).sum();
            let bytes_max = exact.saturating_sub(self.below(Topic::Client, 2));
            let fitting = (2..=sizes.len()).rfind(|count| sizes[..*count].iter().sum::<u64>() <= bytes_max);
            expected.truncate(fitting.unwrap_or(1));
            self.index.entries(group, first, last, bytes_max)
        } else {
            let mut runs = TermRuns::default();
            expected = expected.into_iter().take_while(|entry| runs.push(entry.position())).collect();
            let end = Position::new(last.max(first.next()), log.last().term.next());
            let is_mixed = runs.as_slice().len() > 1;
            if expected.is_empty() || self.below(Topic::Client, 4) == 1 {
                let end = runs.last().unwrap_or(end);
                let term = if is_mixed || expected.is_empty() { end.term } else { end.term.next() };
                (runs, expected) = (TermRuns::one(Position::new(end.index, term)), Vec::new());
            }
            self.index.gather(group, first, &runs)
        };
        let expected = match expected {
            none if none.is_empty() => Err(GatherError::Gone),
            some if some.iter().any(|entry| log.lost.contains(&entry.index)) => Err(GatherError::Damaged),
            all => Ok(all),
        };
        let found = match found {
            Err(GatherError::OnDisk(plan)) => {
                self.situations.count(Situation::ReadFromDisk);
                let read = LogReader::new(self.writer.disk(), self.writer.log_id()).read(&plan);
                let entries =
                    read.map_err(|error| violation(Check::Recovery, format!("{group}: {error}")))?;
                if self.profile.cache_bytes == u64::MAX
                    && entries.first().is_some_and(|it| self.is_recent(it))
                {
                    return Err(violation(
                        Check::Bounds,
                        format!("{group}: a cache with room lacks {first}"),
                    ));
                }
                Ok(entries)
            }
            other => other,
        };
        self.situations.count(if found.is_ok() { Situation::ReadAnswered } else { Situation::GatherFailed });
        crate::probe::result(format_args!("{:?}", found.as_ref().map(Vec::len)));
        if found == expected {
            return Ok(());
        }
        let [found, expected] = [found, expected]
            .map(|result| result.map(|entries| Vec::from_iter(entries.iter().map(Entry::position))));
        Err(violation(
            Check::LogMatching,
            format!("{group}: {first} to {last} are {found:?}, not {expected:?}"),
        ))
    }

    /// Whether an entry is known to be submitted since the last restart.
    fn is_recent(&self, entry: &Entry) -> bool {
        let serial = entry.payload.first_chunk().map(|serial| u64::from_le_bytes(*serial));
        entry.kind == EntryKind::Normal && serial > Some(self.serial_at_start)
    }

    /// The cache exceeds its budget only by entries that are not applied, or not durable.
    pub(super) fn check_cache(&self) -> Verdict {
        let mut pinned = 0;
        for (group, log) in &self.submitted.0 {
            let writes = self.pending.iter().filter(|write| write.group == *group);
            let unwritten = writes.filter_map(|write| write.entries.first()).map(|entry| entry.index);
            let from = unwritten.fold(self.applied(*group).next(), Index::min);
            let entries = log.entries.iter().filter(|entry| entry.index >= from);
            pinned += entries.map(|entry| entry.payload.len() as u64 + ENTRY_OVERHEAD_BYTES).sum::<u64>();
        }
        let (cached, budget) = (self.index.cached_bytes(), self.profile.cache_bytes);
        if cached <= budget.max(pinned) {
            return Ok(());
        }
        Err(violation(Check::Bounds, format!("the cache has {cached} bytes of {budget}, and needs {pinned}")))
    }
}
