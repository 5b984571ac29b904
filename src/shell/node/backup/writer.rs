//! Writing the partitions of a backup from items in any order.

use std::{
    io,
    path::{Path, PathBuf},
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Position};
use kotoba_graph::{
    Cid,
    bulk::{Item, SnapshotWriter},
    group_prefix, numeric_id,
};
use kotoba_placement::{PartitionId, partition_of};
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::fs::File;
use kotoba_store::sort::{Sorted, Sorter};

use super::{SORT_LIMITS, SavedPartition, file_name, unwritable};

/// What all partitions of a new backup have in common.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub partitions: u32,
    /// No version may have a later log index.
    pub position: Position,
    pub level: FeatureLevel,
}

impl Shape {
    /// The group that holds a node and its outgoing edges.
    pub fn group_of(&self, node: Cid) -> GroupId {
        partition_of(&node.to_bytes(), self.partitions).group()
    }

    pub fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        (0..self.partitions).map(|partition| PartitionId(partition).group())
    }
}

/// Sorts items into one snapshot for each partition. Its runs are spilled beside them.
#[derive(Debug)]
pub struct BackupWriter {
    dir: PathBuf,
    shape: Shape,
    items: Sorter,
    /// The serial number of the next numeric id, in all partitions.
    next_id: u64,
}

/// What a [`BackupWriter`] has made durable.
#[derive(Debug)]
pub struct Written {
    pub partitions: Vec<SavedPartition>,
    /// Items that were left out because an earlier one had their key.
    pub duplicates: u64,
}

impl BackupWriter {
    pub fn new(dir: &Path, shape: Shape) -> Self {
        Self { dir: dir.into(), shape, items: Sorter::new(dir, SORT_LIMITS), next_id: 0 }
    }

    /// The numeric id for a new entity in a partition.
    pub fn assign_id(&mut self, group: GroupId) -> Option<i64> {
        self.next_id += 1;
        numeric_id::assigned(group, self.next_id - 1)
    }

    /// Keeps all partitions from assigning the serial numbers below this one.
    pub fn raise_next_id(&mut self, serial: u64) {
        self.next_id = self.next_id.max(serial);
    }

    /// # Errors
    /// If a run cannot be spilled.
    pub fn add(&mut self, item: &Item) -> Result<(), ClusterError> {
        let pushed = self.items.push(&[&item.key], &[&item.sum.to_le_bytes(), &item.value]);
        pushed.map_err(|error| unwritable(&self.dir, &error))
    }

    /// Writes the files, and tells `progress` of each. The backup still lacks its manifest.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn finish(mut self, progress: &dyn Fn()) -> Result<Written, ClusterError> {
        let (mut shape, next_id) = (self.shape, self.next_id);
        shape.groups().try_for_each(|group| self.add(&Item::level(group, shape.level)))?;
        if next_id > 0 {
            shape.groups().try_for_each(|group| self.add(&Item::next_id(group, next_id)))?;
            shape.level = FeatureLevel::ASSIGNED_IDS;
        }
        let mut items = self.items.finish().map_err(|error| unwritable(&self.dir, &error))?;
        let mut written = Written { partitions: Vec::new(), duplicates: 0 };
        for partition in (0..shape.partitions).map(PartitionId) {
            let path = self.dir.join(file_name(partition));
            written.write(&path, partition, shape, &mut items).map_err(|error| unwritable(&path, &error))?;
            progress();
        }
        assert!(items.peek().is_none(), "every item belongs to a partition");
        Ok(written)
    }
}

impl Written {
    fn write(
        &mut self,
        path: &Path,
        partition: PartitionId,
        shape: Shape,
        items: &mut Sorted,
    ) -> io::Result<()> {
        let (mut file, prefix, mut last) = (File::create(path)?, group_prefix(partition.group()), Vec::new());
        let mut snapshot = SnapshotWriter::new(&mut file, partition.group(), shape.position)?;
        while let Some((key, record)) = items.peek().filter(|(key, _)| key.starts_with(&prefix)) {
            if key == last {
                self.duplicates += 1;
            } else {
                let (sum, value) = record.split_first_chunk().expect("a record begins with its sum");
                snapshot.push((key, value), u128::from_le_bytes(*sum))?;
                key.clone_into(&mut last);
            }
            items.advance()?;
        }
        let header = snapshot.finish()?;
        file.sync_all()?;
        self.partitions.push(SavedPartition::new(partition, file.metadata()?.len(), &header, shape.level));
        Ok(())
    }
}
