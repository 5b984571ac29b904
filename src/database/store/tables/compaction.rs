//! Runs the compactions that the [scheduler](super::schedule) chooses.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use super::{
    Error, Store,
    cursor::{MergingCursor, ScanRange},
    lock,
    manifest::Manifest,
    run::{Run, Table},
    schedule::{Action, RUNS_DUE, Task},
    throttle::CompactionThrottle,
    writer::Writer,
};

/// A compaction may fill the disk before it fails, so its retries back off exponentially, up to this many pauses.
const RETRY_PAUSES_MAX: u32 = 256;
/// A merge rewrites the tables below this share of its input, so that the manifest does not fill with small ones. The share is clamped to
/// the two sizes.
const KEPT_TABLE_SHARE: u64 = 256;
const KEPT_TABLE_BYTES_MIN: u64 = 128 << 10;
const KEPT_TABLE_BYTES_MAX: u64 = 1 << 20;

impl Store {
    /// Compacts until nothing is due, or other threads have the runs that are.
    pub(super) fn compact(&self, is_idle: bool) {
        // After a failure for lack of room, smaller compactions go on during the backoff.
        let (mut bytes_max, mut backoff, mut pauses) = (u64::MAX, 1, 0);
        let flushes = self.counters.flushes.load(Relaxed);
        while self.read().failed.is_none() && !self.is_closing.load(Relaxed) {
            let is_idle = is_idle && self.counters.flushes.load(Relaxed) == flushes;
            let (inputs, tasks) = {
                // The version is read under the lock, so it includes every task that has ended.
                let (mut scheduler, version) = (lock(&self.scheduler), self.version());
                let tasks = scheduler.begin(&version.manifest, is_idle, bytes_max);
                (version.pin(tasks.iter().flat_map(Task::tables).map(|table| table.file)), tasks)
            };
            if tasks.is_empty() {
                if bytes_max == u64::MAX || !self.signals.pause() {
                    return;
                }
                pauses += 1;
                if pauses >= backoff {
                    (bytes_max, backoff, pauses) = (u64::MAX, RETRY_PAUSES_MAX.min(2 * backoff), 0);
                }
                continue;
            }
            let result = self.run_tasks(&tasks);
            drop(inputs);
            lock(&self.scheduler).end(&tasks);
            match result {
                Ok(()) => {
                    self.cannot_merge.fetch_and(bytes_max < u64::MAX, Relaxed);
                    self.counters.merges.fetch_add(1, Relaxed);
                }
                Err(_) if self.is_closing.load(Relaxed) => {}
                Err(error @ Error::Damaged { .. })
                    if tasks.iter().any(|task| task.incarnation.is_damaged()) =>
                {
                    tracing::error!("a compaction has found a damaged table in the graph store: {error}");
                }
                Err(error) if error.is_transient() => {
                    if matches!(error, Error::Full { .. }) && !self.cannot_merge.swap(true, Relaxed) {
                        tracing::warn!("no room to merge tables of the graph store; next: enlarge the disk");
                    }
                    bytes_max = tasks.iter().map(Task::bytes).sum::<u64>() / 2;
                }
                Err(error) => {
                    tracing::error!("tables of the graph store cannot be merged any more: {error}");
                    self.write().failed = Some(error);
                }
            }
            self.notify_progress();
        }
    }

    /// The caller keeps the tasks' files on disk.
    pub(super) fn run_tasks(&self, tasks: &[Task]) -> Result<(), Error> {
        let (mut writer, mut throttle) = (self.writer(), CompactionThrottle::default());
        let (mut outputs, mut copies) = (Vec::new(), BTreeMap::new());
        for task in tasks {
            let output = match task.action {
                Action::Merge { is_bottommost } => {
                    self.merge(task, is_bottommost, &mut writer, &mut throttle)
                }
                Action::Evacuate(file) => {
                    let mut run = Run::clone(&task.runs[0]);
                    let mut tables = run.tables.iter_mut().filter(|table| table.file == file);
                    // A table that clones share is copied once.
                    let copied = tables.try_for_each(|table| {
                        (table.file, table.offset) = match copies.entry(table.place()) {
                            Entry::Occupied(copy) => *copy.get(),
                            Entry::Vacant(slot) => *slot.insert(writer.copy(table)?),
                        };
                        Ok(())
                    });
                    copied.map(|()| Some(Arc::new(run)))
                }
            };
            outputs.push(output.inspect_err(|error| task.incarnation.note(error))?);
        }
        let install = |manifest: &mut Manifest| {
            tasks.iter().zip(outputs).for_each(|(task, output)| replace_runs(manifest, task, output));
        };
        self.install(&writer.finish()?, install, |_| {})
    }

    fn merge(
        &self,
        task: &Task,
        is_bottommost: bool,
        writer: &mut Writer,
        throttle: &mut CompactionThrottle,
    ) -> Result<Option<Arc<Run>>, Error> {
        let mut cursor = MergingCursor::new(&self.files, task.family, &task.runs, ScanRange::default())?;
        let (mut keys, mut tombstones) = (0, 0);
        let kept_bytes_min =
            (task.bytes() / KEPT_TABLE_SHARE).clamp(bound!(KEPT_TABLE_BYTES_MIN, 128), KEPT_TABLE_BYTES_MAX);
        loop {
            if self.is_closing.load(Relaxed) {
                return Err(Error::Io { action: "merge", cause: "the store is closing".to_owned() });
            }
            if let Some(table) = cursor.skip_disjoint_table(kept_bytes_min as usize)? {
                writer.keep(&table)?;
                continue;
            }
            let Some((key, value)) = cursor.row() else { break };
            throttle.step(|| self.read().runs_max().saturating_sub(RUNS_DUE));
            if value.is_some() || !is_bottommost {
                writer.add(key, value)?;
            }
            (keys, tombstones) = (keys + 1, tombstones + u64::from(value.is_none()));
            cursor.advance()?;
        }
        let (rows, overwrites) =
            task.runs.iter().fold((0, 0), |sum, run| (sum.0 + run.rows, sum.1 + run.overwrites));
        writer.count_kept_rows(rows.saturating_sub(keys + cursor.shadowed_rows));
        let overwrites =
            if is_bottommost { 0 } else { overwrites.saturating_sub(cursor.shadowed_rows).max(tombstones) };
        let mut run = writer.end_run(task.runs.last().expect("a task has a run").since, overwrites)?;
        run.iter_mut().for_each(|run| Arc::make_mut(run).sources.clone_from(&task.sources));
        Ok(run)
    }
}

/// Replaces a task's runs with its output, unless the group was dropped meanwhile.
fn replace_runs(manifest: &mut Manifest, task: &Task, output: Option<Arc<Run>>) {
    if !manifest.has(task.group, &task.incarnation) {
        return output.iter().for_each(|run| manifest.retire(task.group, run, |_| false));
    }
    let kept = BTreeSet::from_iter(output.iter().flat_map(|run| &run.tables).map(Table::place));
    task.runs.iter().for_each(|run| manifest.retire(task.group, run, |table| kept.contains(&table.place())));
    let runs = manifest.runs_mut(task.group, task.family);
    let start = runs.iter().position(|run| Arc::ptr_eq(run, &task.runs[0])).expect("busy runs stay");
    runs.splice(start..start + task.runs.len(), output);
}
