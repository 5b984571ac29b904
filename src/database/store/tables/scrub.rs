//! Scrubbing: removes the bytes of deleted rows from all files, for erasure.

use std::{
    path::PathBuf,
    sync::{Arc, Weak},
};

use super::{Error, OpenTree, Store, lock};

/// A scrub in progress.
#[derive(Debug)]
pub(super) struct Scrub {
    request: u64,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// The deletions are in the batches up to this one.
    Flushing(u64),
    /// This tree's count of full compactions must reach this value.
    Compacting(Weak<OpenTree>, u64),
    /// Readers may still hold these files.
    Deleting(Vec<PathBuf>),
}

impl Store {
    /// See [`GraphStore::scrub`](crate::graph_store::GraphStore::scrub).
    pub(super) fn scrub(&self, request: u64) -> Result<bool, Error> {
        let (committed, durable) = {
            let buffer = self.read();
            buffer.failed.clone().map_or(Ok((buffer.committed, buffer.durable)), Err)?
        };
        let (mut scrub, current) = (lock(&self.scrub), self.open_tree());
        scrub.take_if(|scrub| scrub.request != request);
        let stage = &mut scrub.get_or_insert(Scrub { request, stage: Stage::Flushing(committed) }).stage;
        match stage {
            Stage::Flushing(batch) if durable < *batch => self.request_flush(),
            Stage::Compacting(own, awaited) if own.as_ptr() == Arc::as_ptr(&current) => {
                // A compaction that failed before may have left old rows behind.
                if current.tree.full_compactions() >= *awaited
                    && let (Ok(_no_merge), Ok(_no_flush)) =
                        (self.merging.try_write(), self.writing.try_lock())
                    && current.tree.remove_leftovers()
                {
                    let failed = |error| Error::of_io("list tables", &error);
                    let mut obsolete = self.generations.others(&current.generation).map_err(failed)?;
                    obsolete.extend(current.tree.obsolete_files());
                    *stage = Stage::Deleting(obsolete);
                }
            }
            // Damaged tables were rebuilt meanwhile.
            Stage::Flushing(_) | Stage::Compacting(..) => {
                *stage = Stage::Compacting(Arc::downgrade(&current), current.tree.request_full_compaction());
                self.signals.order(|orders| orders.merge = true);
            }
            Stage::Deleting(files) => files.retain(|file| file.exists()),
        }
        Ok(matches!(stage, Stage::Deleting(files) if files.is_empty()))
    }
}
