//! Scrubbing: removes the bytes of some groups' deleted rows from all files, for erasure.
//!
//! It merges the runs of those groups, which rewrites the tables that overlap others. The remaining tables are only copied, if they
//! share a file with a replaced one.

use std::{fs, io};

use super::{Error, Store, directory::DAMAGED, files, lock, schedule::Demand};

/// A scrub in progress.
#[derive(Debug)]
pub(super) struct Scrub {
    request: u64,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The deletions are in the batches up to this one.
    Flushing(u64),
    Merging,
    Evacuating,
    /// Readers may still hold files below this id.
    Deleting(u64),
}

impl Store {
    /// See [`GraphStore::scrub`](crate::graph_store::GraphStore::scrub).
    pub(super) fn scrub(&self, request: u64, is_erased: &dyn Fn(&[u8]) -> bool) -> Result<bool, Error> {
        let (committed, durable) = self.progress()?;
        let mut scrub = lock(&self.scrub);
        scrub.take_if(|scrub| scrub.request != request);
        let stage = &mut scrub.get_or_insert(Scrub { request, stage: Stage::Flushing(committed) }).stage;
        let (mut scheduler, version) = (lock(&self.scheduler), self.version());
        let (manifest, next_id) = (&version.manifest, self.files.next_id());
        loop {
            *stage = match *stage {
                Stage::Flushing(batch) if durable < batch => {
                    self.request_flush();
                    return Ok(false);
                }
                Stage::Flushing(_) => {
                    // A dropped group may be created again before its files are replaced.
                    let former = manifest.files.values().flat_map(|file| &file.former_groups);
                    let runs = manifest.groups.values().flat_map(|group| group.runs());
                    let known = former.chain(runs.flat_map(|run| &run.sources)).chain(manifest.groups.keys());
                    let groups = known
                        .copied()
                        .filter(|group| !manifest.groups.contains_key(group) || is_erased(group.as_slice()));
                    scheduler.demand =
                        Demand { groups: groups.collect(), flushes_below: next_id, files_below: 0 };
                    Stage::Merging
                }
                Stage::Merging if scheduler.has_merged(manifest)? => {
                    scheduler.demand.files_below = next_id;
                    Stage::Evacuating
                }
                Stage::Evacuating if scheduler.has_evacuated(manifest) => {
                    scheduler.demand = Demand::default();
                    Stage::Deleting(next_id)
                }
                Stage::Merging | Stage::Evacuating => {
                    self.signals.order(|orders| orders.merge = true);
                    return Ok(false);
                }
                Stage::Deleting(below) => {
                    drop(scheduler);
                    let files = self.remove_damaged().and_then(|()| files::list(&self.files.directory));
                    let is_current = |id| id >= below || manifest.files.contains_key(&id);
                    return Ok(files
                        .map_err(Error::of_io("list tables"))?
                        .into_iter()
                        .all(|(id, _)| is_current(id)));
                }
            };
        }
    }

    /// Removes the old tables that a migration has kept, which may hold erased rows.
    fn remove_damaged(&self) -> io::Result<()> {
        let path = self.files.directory.join(DAMAGED);
        if fs::exists(&path)? { fs::remove_dir_all(path) } else { Ok(()) }
    }
}
