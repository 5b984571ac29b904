//! Reads a backup item by item, and as the records of a [copy](kotoba_graph::copy).

use std::{collections::BTreeMap, io::BufReader, path::Path};

use kotoba_graph::{
    bulk::{self, ItemVisitor, Role},
    cache::CachingStore,
    copy::{PAGE_BYTES, Record},
};
use kotoba_placement::{PartitionId, database::ControlState};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::fs::File;
use kotoba_store::graph_store::{GraphStore, StoreError, TablesOptions, TablesStore};

use super::{Backup, failed, file_name, read_anchors};

pub(super) struct ItemReader<'r> {
    backup: &'r Backup<'r>,
    scratch_dir: &'r Path,
    /// A store for partitions that only an import can read.
    converter: Option<CachingStore<TablesStore>>,
}

impl<'r> ItemReader<'r> {
    pub(super) fn new(backup: &'r Backup<'r>, scratch_dir: &'r Path) -> Self {
        Self { backup, scratch_dir, converter: None }
    }

    pub(super) fn read(
        &mut self,
        partition: PartitionId,
        visit: ItemVisitor<'_>,
    ) -> Result<(), ClusterError> {
        let (backup, group) = (self.backup, partition.group());
        let path = backup.dir.join(file_name(partition));
        let read = if backup.is_ingestible(partition) {
            File::open(&path).map_err(Into::into).and_then(|file| {
                let cut = &backup.cuts[partition.0 as usize];
                bulk::read_items(group, &mut BufReader::new(file), cut, |key, value| Ok(visit(key, value)?))
                    .map(drop)
            })
        } else {
            let store = match &mut self.converter {
                Some(store) => store,
                none => none.insert(CachingStore::new(TablesStore::open(
                    &self.scratch_dir.join("converter"),
                    &TablesOptions::default(),
                )?)),
            };
            backup.import(store, partition)?;
            bulk::scan_items(store, group, visit).and_then(|()| store.drop_group(group)).map_err(Into::into)
        };
        read.map_err(|error| failed(&path, error))
    }
}

impl Backup<'_> {
    /// Identifies this backup at this timestamp.
    pub fn fingerprint(&self) -> u64 {
        let json = serde_json::to_vec(self.manifest).expect("texts and numbers always become JSON");
        u64::from_le_bytes(*blake3::hash(&json).as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }

    pub fn last_index(&self) -> u64 {
        self.positions.iter().map(|position| position.index.0).fold(0, u64::max)
    }

    /// The control group's state for a restore.
    ///
    /// # Errors
    /// If the time anchors are damaged.
    pub fn control(&self) -> Result<ControlState, ClusterError> {
        Ok(ControlState {
            reserved: self.last_timestamp(),
            registers: self.registers.clone(),
            anchors: read_anchors(self.dir)?,
        })
    }

    /// Hands all records to `send`, a page at a time.
    ///
    /// # Errors
    /// That of `send`, or if the backup is damaged or has unresolved transactions.
    pub fn send_records(
        &self,
        scratch_dir: &Path,
        send: &mut dyn FnMut(Vec<Record>) -> Result<(), ClusterError>,
    ) -> Result<(), ClusterError> {
        let (mut items, mut page, mut bytes) = (ItemReader::new(self, scratch_dir), Vec::new(), 0);
        for partition in self.partitions() {
            // The clock rows, which give old versions their timestamps, come after the versions.
            let (mut clock, mut has_intents, mut sent) = (BTreeMap::new(), false, Ok(()));
            items.read(partition, &mut |key, value| {
                Role::of(key, value).map(|role| match role {
                    Role::Clock(index, timestamp) => _ = clock.insert(index, timestamp),
                    role => has_intents |= role == Role::Intent,
                })
            })?;
            if has_intents {
                let what = "the backup has unresolved transactions: restore it, start the node, and load a backup of that";
                return Err(ClusterError::new(ErrorCode::Configuration, what));
            }
            let clock_at = |index| {
                Ok(clock.range(..=index).next_back().map(|(_, timestamp)| *timestamp).unwrap_or_default())
            };
            let read = items.read(partition, &mut |key, value| {
                page.extend(Record::of_item(key, value, clock_at)?.inspect(|record| bytes += record.bytes()));
                if bytes >= PAGE_BYTES {
                    (sent, bytes) = (send(std::mem::take(&mut page)), 0);
                }
                if sent.is_ok() {
                    Ok(())
                } else {
                    Err(StoreError::Io { action: "send records", cause: String::new() })
                }
            });
            sent.and(read)?;
        }
        send(page)
    }
}
