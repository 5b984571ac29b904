//! Chooses compactions. The policy is size-tiered and works on one column family of one group at a time.
//!
//! So a compaction costs what that family holds, and a family of short-lived rows never causes a rewrite of the graph.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use super::{
    Error,
    files::FileId,
    key::{Family, GroupKey},
    manifest::{Incarnation, Manifest},
    run::{Run, Table},
    writer::FILE_BYTES,
};

/// Runs of about one size that are merged into one. A row is rewritten once for each such factor by which its family grows.
const FANOUT: usize = 8;
/// With so many runs of any sizes, the newest are merged.
pub(super) const RUNS_DUE: usize = 24;
/// Smaller runs count as this large, so that their sizes form no tiers.
const TIER_BYTES_MIN: u64 = 16 << 10;
/// A family is merged whole when one row in this many overwrites another. The cost is then in proportion to the changes.
const ROWS_PER_OVERWRITE: u64 = 3;
/// Less garbage in a family or a file is not worth a compaction.
const GARBAGE_BYTES_MIN: u64 = 64 << 10;
/// An idle store merges a family whole if its oldest run is at most this many times the rest.
const IDLE_RATIO: u64 = 4;

/// Work on consecutive runs of one family.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) group: GroupKey,
    pub(super) incarnation: Incarnation,
    pub(super) family: Family,
    /// Newest first.
    pub(super) runs: Vec<Arc<Run>>,
    pub(super) action: Action,
    /// The [sources](Run::sources) of a merge's output.
    pub(super) sources: BTreeSet<GroupKey>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Merges the runs into one. Tombstones are dropped if the family has no older run.
    Merge { is_bottommost: bool },
    /// Copies the tables that one run has in a file, so that the file can be deleted.
    Evacuate(FileId),
}

impl Task {
    pub(super) fn bytes(&self) -> u64 {
        self.tables().filter(|table| self.reads(table)).map(|table| table.bytes() as u64).sum()
    }

    pub(super) fn tables(&self) -> impl Iterator<Item = &Table> {
        self.runs.iter().flat_map(|run| &run.tables)
    }

    /// Whether it may read this table of its runs.
    fn reads(&self, table: &Table) -> bool {
        self.action == Action::Evacuate(table.file) || matches!(self.action, Action::Merge { .. })
    }

    fn keys(&self) -> impl Iterator<Item = RunKey> {
        self.runs.iter().map(|run| (self.group, self.family, run.since))
    }
}

type RunKey = (GroupKey, Family, u64);

/// What an erasure needs rewritten.
#[derive(Debug, Default)]
pub(super) struct Demand {
    pub(super) groups: BTreeSet<GroupKey>,
    /// In those groups, the flushes below this id must be merged into one run without tombstones.
    pub(super) flushes_below: u64,
    /// The files below this id must not hold former tables of those groups, or of dropped ones.
    pub(super) files_below: FileId,
}

impl Demand {
    /// The runs of a family that have yet to be merged. A clone's runs count as those of its sources too.
    fn unmerged(&self, group: GroupKey, runs: &[Arc<Run>]) -> Option<Range<usize>> {
        let mut owners = runs.iter().flat_map(|run| &run.sources).chain([&group]);
        unmerged(runs, self.flushes_below).filter(|_| owners.any(|owner| self.groups.contains(owner)))
    }
}

/// The compactions in progress, and those that are demanded.
#[derive(Debug, Default)]
pub(super) struct Scheduler {
    /// The runs that a task is reading.
    busy: BTreeMap<RunKey, Incarnation>,
    pub(super) demand: Demand,
}

impl Scheduler {
    /// The next tasks, which share their output files and must be [ended](Self::end). Together they read at most `bytes_max`. `is_idle`:
    /// hardly anything is being written.
    pub(super) fn begin(&mut self, manifest: &Manifest, is_idle: bool, bytes_max: u64) -> Vec<Task> {
        let mut merges = Vec::from_iter(self.merges(manifest, is_idle, bytes_max));
        // Small merges go first: they bound the cost of reads, and need little room.
        merges.sort_by_cached_key(Task::bytes);
        let mut tasks = batch(merges.into_iter().map(|task| vec![task]), bytes_max);
        if tasks.is_empty() {
            // A running merge may be about to empty a file.
            let files = self
                .files_to_evacuate(manifest)
                .filter(|&(_, is_demanded)| is_demanded || self.busy.is_empty());
            tasks = batch(self.evacuations(manifest, files.map(|(id, _)| id)), bytes_max);
        }
        for task in &tasks {
            self.busy.extend(task.keys().map(|key| (key, task.incarnation.clone())));
        }
        tasks
    }

    pub(super) fn end(&mut self, tasks: &[Task]) {
        tasks.iter().flat_map(Task::keys).for_each(|key| _ = self.busy.remove(&key));
    }

    /// Whether the demanded merges are done. A task of a dropped group counts too, because its output may have erased rows.
    ///
    /// # Errors
    /// If a damaged group needs a merge, which cannot succeed.
    pub(super) fn has_merged(&self, manifest: &Manifest) -> Result<bool, Error> {
        let mut is_done =
            self.busy.iter().all(|((group, ..), incarnation)| manifest.has(*group, incarnation));
        for (&group, own) in &manifest.groups {
            if own.families.values().any(|runs| self.demand.unmerged(group, runs).is_some()) {
                own.incarnation.check()?;
                is_done = false;
            }
        }
        Ok(is_done)
    }

    /// Whether the demanded files are out of the manifest.
    pub(super) fn has_evacuated(&self, manifest: &Manifest) -> bool {
        self.files_to_evacuate(manifest).all(|(_, is_demanded)| !is_demanded)
    }

    fn merges(&self, manifest: &Manifest, is_idle: bool, bytes_max: u64) -> impl Iterator<Item = Task> {
        let intact = manifest.groups.iter().filter(|(_, runs)| !runs.incarnation.is_damaged());
        intact.flat_map(move |(&group, own)| {
            own.families.iter().filter_map(move |(&family, runs)| {
                let is_free = |run: &Arc<Run>| !self.busy.contains_key(&(group, family, run.since));
                let fits = |range: &Range<usize>| bytes_of(&runs[range.clone()]) <= bytes_max;
                let demanded = self.demand.unmerged(group, runs);
                // Other merges leave the demanded runs alone, or these might never be free all at once.
                let newer = &runs[..demanded.as_ref().map_or(runs.len(), |range| range.start)];
                let free = newer.iter().take_while(|run| is_free(run)).count();
                let range = demanded
                    .filter(|range| runs[range.clone()].iter().all(is_free) && fits(range))
                    .or_else(|| {
                        Some(0..free)
                            .filter(|all| free == runs.len() && is_full_due(runs, is_idle) && fits(all))
                    })
                    .or_else(|| tier(&runs[..free], bytes_max))?;
                let is_bottommost = range.end == runs.len();
                let merged_below = runs[..range.start].last().map_or(manifest.next_id, |run| run.since);
                let is_clean = is_bottommost && merged_below >= own.incarnation.prepared_below();
                let sources = runs[range.clone()].iter().flat_map(|run| &run.sources).filter(|_| !is_clean);
                Some(Task {
                    group,
                    incarnation: own.incarnation.clone(),
                    family,
                    sources: sources.copied().collect(),
                    runs: runs[range].to_vec(),
                    action: Action::Merge { is_bottommost },
                })
            })
        })
    }

    /// The files that are a quarter garbage or that an erasure demands, and whether it does.
    fn files_to_evacuate(&self, manifest: &Manifest) -> impl Iterator<Item = (FileId, bool)> {
        manifest.files.iter().filter_map(|(&id, file)| {
            let is_erased =
                |group| self.demand.groups.contains(group) || !manifest.groups.contains_key(group);
            let is_demanded = id < self.demand.files_below && file.former_groups.iter().any(is_erased);
            let garbage = file.bytes.saturating_sub(file.live_bytes);
            (is_demanded || garbage > (file.bytes / 4).max(bound!(GARBAGE_BYTES_MIN)))
                .then_some((id, is_demanded))
        })
    }

    /// The tasks for each of these files whose runs are all free.
    fn evacuations(
        &self,
        manifest: &Manifest,
        files: impl Iterator<Item = FileId>,
    ) -> impl Iterator<Item = Vec<Task>> {
        let mut files = BTreeMap::from_iter(files.map(|id| (id, Vec::new())));
        for (&group, own) in &manifest.groups {
            if files.is_empty() {
                break;
            }
            for (family, run) in
                own.families.iter().flat_map(|(&family, runs)| runs.iter().map(move |run| (family, run)))
            {
                for file in BTreeSet::from_iter(run.tables.iter().map(|table| table.file)) {
                    if self.busy.contains_key(&(group, family, run.since)) {
                        files.remove(&file);
                    } else if let Some(tasks) = files.get_mut(&file) {
                        let (incarnation, runs) = (own.incarnation.clone(), vec![Arc::clone(run)]);
                        tasks.push(Task {
                            group,
                            incarnation,
                            family,
                            runs,
                            action: Action::Evacuate(file),
                            sources: BTreeSet::new(),
                        });
                    }
                }
            }
        }
        files.into_values()
    }
}

/// Joins sets of tasks up to the size of a file, or takes one larger set. No run occurs twice.
fn batch(sets: impl Iterator<Item = Vec<Task>>, bytes_max: u64) -> Vec<Task> {
    let (mut batch, mut total, mut runs) = (Vec::new(), 0, BTreeSet::new());
    for tasks in sets {
        let bytes = total + tasks.iter().map(Task::bytes).sum::<u64>();
        let limit = if batch.is_empty() { bytes_max } else { bytes_max.min(bound!(FILE_BYTES, 2048)) };
        if bytes <= limit && tasks.iter().flat_map(Task::keys).all(|key| !runs.contains(&key)) {
            runs.extend(tasks.iter().flat_map(Task::keys));
            batch.extend(tasks);
            total = bytes;
        }
    }
    batch
}

fn bytes_of(runs: &[Arc<Run>]) -> u64 {
    runs.iter().map(|run| run.bytes()).sum()
}

/// The runs with flushes below an id, unless they are one run without tombstones.
fn unmerged(runs: &[Arc<Run>], below: u64) -> Option<Range<usize>> {
    let start = runs.partition_point(|run| run.since >= below);
    (runs.len() > start + 1 || runs.get(start)?.overwrites > 0).then_some(start..runs.len())
}

/// Whether a merge of all runs is worth its cost.
fn is_full_due(runs: &[Arc<Run>], is_idle: bool) -> bool {
    let [newer @ .., oldest] = runs else { return false };
    let (rows, overwrites) = runs.iter().fold((0, 0), |sum, run| (sum.0 + run.rows, sum.1 + run.overwrites));
    let has_garbage = overwrites > 0
        && overwrites * ROWS_PER_OVERWRITE >= rows
        && bytes_of(runs) >= ROWS_PER_OVERWRITE * bound!(GARBAGE_BYTES_MIN);
    has_garbage || is_idle && newer.len() > 1 && bytes_of(newer) * IDLE_RATIO >= oldest.bytes()
}

/// The most runs from the newest on that together are `FANOUT` times the oldest of them, give or take a run, and at most `bytes_max`.
fn tier(runs: &[Arc<Run>], bytes_max: u64) -> Option<Range<usize>> {
    let (fanout, mut total, mut weight, mut end) = (bound!(FANOUT, 2), 0, 0, None);
    for (count, run) in (1..).zip(runs) {
        let own = run.bytes().max(TIER_BYTES_MIN);
        (total, weight) = (total + run.bytes(), weight + own);
        if total > bytes_max {
            break;
        }
        if count >= fanout && weight >= (fanout as u64 - 1) * own || count == fanout && runs.len() >= RUNS_DUE
        {
            end = Some(count);
        }
    }
    end.map(|end| 0..end)
}

#[cfg(test)]
mod tests;
