//! Writes the frozen memtables as new runs.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use super::{
    Error, Store,
    buffer::Flush,
    key::{Family, GroupKey},
    manifest::{GroupRuns, Manifest},
    row::Value,
    run::Run,
    writer::NewFiles,
};

/// With this many runs in a family, flushes wait for a compaction.
const RUNS_MAX: usize = 128;

/// The runs of a flush, and their files.
type Written = (Vec<(GroupKey, Family, Arc<Run>)>, NewFiles);

impl Store {
    /// Flushes the memtables, retrying transient errors.
    pub(super) fn flush(&self) {
        if self.read().failed.is_some() {
            return;
        }
        let Some(flush) = self.write().begin_flush() else { return self.notify_progress() };
        self.finish_flush(&flush);
    }

    pub(super) fn finish_flush(&self, flush: &Flush) {
        let mut written = None;
        while let Err(error) = self.try_flush(flush, &mut written) {
            let is_transient = error.is_transient();
            {
                let mut buffer = self.write();
                buffer.full = matches!(error, Error::Full { .. });
                if !is_transient {
                    buffer.failed = Some(error);
                }
            }
            self.notify_progress();
            self.signals.order(|orders| orders.merge = true);
            if !is_transient || !self.signals.pause() {
                return;
            }
        }
        self.counters.flushes.fetch_add(1, Relaxed);
        self.notify_progress();
        self.signals.order(|orders| orders.merge = true);
    }

    /// A retry keeps the files that an earlier attempt has `written`, because a manifest on disk may already list them.
    fn try_flush(&self, flush: &Flush, written: &mut Option<Written>) -> Result<(), Error> {
        if let Some(error) = &self.read().failed {
            return Err(error.clone());
        }
        if self.read().runs_max() >= RUNS_MAX {
            let (action, is_full) = ("write", self.cannot_merge.load(Relaxed));
            return Err(if is_full { Error::Full { action } } else { Error::Busy { action } });
        }
        let (runs, files) = match written {
            Some(written) => &*written,
            None => written.insert(self.write_runs(flush)?),
        };
        let add_runs = |manifest: &mut Manifest| {
            replace_groups(manifest, flush);
            for (group, family, run) in runs {
                manifest.runs_mut(*group, *family).insert(0, Arc::clone(run));
            }
            flush.clones.iter().for_each(|&(source, clone)| manifest.share_runs(source, clone));
        };
        self.install(files, add_runs, |buffer| buffer.finish_flush(flush))
    }

    fn write_runs(&self, flush: &Flush) -> Result<Written, Error> {
        let (mut writer, mut runs, since) = (self.writer(), Vec::new(), self.files.allocate_id());
        for (&group, (_, rows)) in &flush.groups {
            for (family, rows) in rows.families() {
                let mut overwrites = 0;
                for row in rows.filter(|row| row.value.is_some() || !mutant!(FlushSkipsDeletions)) {
                    overwrites += u64::from(!row.fresh);
                    writer.add(row.key, row.value.map(Value::as_slice))?;
                }
                runs.extend(writer.end_run(since, overwrites)?.map(|run| (group, family, run)));
            }
        }
        Ok((runs, writer.finish()?))
    }
}

/// Removes the groups that were dropped before a flush, and adds those that were created.
fn replace_groups(manifest: &mut Manifest, flush: &Flush) {
    let is_dropped = |group: &GroupKey, runs: &mut Arc<GroupRuns>| match flush.groups.get(group) {
        Some((incarnation, _)) if *incarnation != runs.incarnation && mutant!(RecreatedGroupKeepsSpace) => {
            Arc::make_mut(runs).incarnation = incarnation.clone();
            false
        }
        own => own.is_none_or(|(incarnation, _)| *incarnation != runs.incarnation),
    };
    for (group, runs) in Vec::from_iter(manifest.groups.extract_if(.., is_dropped)) {
        runs.runs().for_each(|run| manifest.retire(group, run, |_| false));
    }
    for (&group, (incarnation, _)) in &flush.groups {
        let new = || Arc::new(GroupRuns { incarnation: incarnation.clone(), ..GroupRuns::default() });
        manifest.groups.entry(group).or_insert_with(new);
    }
}
