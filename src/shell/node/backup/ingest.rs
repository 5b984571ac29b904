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

type Row = (Vec<u8>, Vec<u8>);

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
        let (mut current, mut failure) = (None, None);
        let rows = std::iter::from_fn(|| {
            loop {
                if let Some(rows) = &mut current {
                    if let Some(row) = next_row(rows).transpose() {
                        return Some(row);
                    }
                    current = None;
                    (self.progress)();
                }
                match self.sorted_rows(partitions.next()?, data_dir) {
                    Ok(rows) => current = Some(rows),
                    Err(error) => {
                        failure = Some(error);
                        return Some(Err(StoreError::Damaged("a backup")));
                    }
                }
            }
        });
        let mut options = TablesOptions::default();
        options.bloom_bits_per_row = tuning.bloom_bits_per_key as f32;
        let imported = TablesStore::import(&data_dir.join(TABLES), &options, rows);
        failure.map_or_else(|| Ok(imported?), Err)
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

/// The next key, with the last of its values.
fn next_row(rows: &mut Sorted) -> Result<Option<Row>, StoreError> {
    let Some((key, value)) = rows.peek() else { return Ok(None) };
    let (key, mut value) = (key.to_vec(), value.to_vec());
    loop {
        rows.advance().map_err(unsortable)?;
        match rows.peek() {
            Some((same, later)) if same == key => later.clone_into(&mut value),
            Some(_) | None => return Ok(Some((key, value))),
        }
    }
}
