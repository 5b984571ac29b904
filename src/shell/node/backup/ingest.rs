//! Writing a backup's partitions straight into sorted tables. Each row is written once: no memtable, flush or compaction.

use std::{fs::File, io::BufReader, path::Path};

use kotoba_graph::bulk;
use kotoba_placement::PartitionId;
use kotoba_rpc::{error::ClusterError, types::config::StoreTuning};
use kotoba_store::{
    graph_store::{StoreError, TablesOptions, TablesStore},
    sort::{Sorted, Sorter},
};

use super::{Backup, SORT_LIMITS, failed, file_name, unsortable};
use crate::state::graph_dir::TABLES;

impl Backup<'_> {
    /// Whether [`Backup::ingest`] covers a partition. Others need [`Backup::import`].
    pub(super) fn is_ingestible(&self, partition: PartitionId) -> bool {
        bulk::is_readable(self.cuts[partition.0 as usize].level)
    }

    /// Creates the graph store of a new data directory, unless no partition is ingestible.
    pub(super) fn ingest(&self, data_dir: &Path, tuning: &StoreTuning) -> Result<(), ClusterError> {
        let mut partitions = self.partitions().filter(|partition| self.is_ingestible(*partition)).peekable();
        if partitions.peek().is_none() {
            return Ok(());
        }
        let mut options = TablesOptions::default();
        options.bloom_bits_per_row = tuning.bloom_bits_per_key as f32;
        TablesStore::import(&data_dir.join(TABLES), &options, |add| {
            partitions.try_for_each(|partition| {
                add_rows(self.sorted_rows(partition, data_dir)?, &mut *add)?;
                (self.progress)();
                Ok(())
            })
        })
    }

    fn sorted_rows(&self, partition: PartitionId, spill_dir: &Path) -> Result<Sorted, ClusterError> {
        let (path, mut rows) = (self.dir.join(file_name(partition)), Sorter::new(spill_dir, SORT_LIMITS));
        let read = File::open(&path).map_err(Into::into).and_then(|file| {
            let mut push = |key: &[u8], value: &[&[u8]]| rows.push(&[key], value).map_err(unsortable);
            let cut = &self.cuts[partition.0 as usize];
            bulk::read_rows(partition.group(), &mut BufReader::new(file), cut, &mut push)
        });
        read.map_err(|error| failed(&path, error))?;
        Ok(rows.finish().map_err(unsortable)?)
    }
}

/// Adds each key with the last of its values.
fn add_rows(
    mut rows: Sorted,
    mut add: impl FnMut(&[u8], &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let (mut key, mut value) = (Vec::new(), Vec::new());
    while let Some((next_key, next_value)) = rows.peek() {
        next_key.clone_into(&mut key);
        next_value.clone_into(&mut value);
        rows.advance().map_err(unsortable)?;
        if rows.peek().is_none_or(|(later, _)| later != key) {
            add(&key, &value)?;
        }
    }
    Ok(())
}
