//! Turns the writes of groups into changes of keys, by the rules of the built-in write-ahead log.

use alloc::{collections::BTreeMap, vec::Vec};
use core::ops::RangeInclusive;

use kotoba_consensus::raft::{GroupId, Index, SnapshotMeta};
use kotoba_storage::wal::{GroupWrite, WriteError, WriteReceipt};

use super::{
    LogChange, LogKey,
    records::{GroupRecord, Header, place_of, put_entry},
};

/// One write to a backend, and the state that holds once it is durable.
pub(super) struct Batch {
    pub(super) changes: Vec<LogChange>,
    pub(super) header: Header,
    /// The groups that the batch changes; `None` for a removed one.
    pub(super) groups: BTreeMap<GroupId, Option<GroupRecord>>,
    pub(super) receipt: WriteReceipt,
}

impl Batch {
    /// The batch that applies `writes` to a log with this header and these groups.
    pub(super) fn of(
        header: Header,
        stored: &BTreeMap<GroupId, GroupRecord>,
        writes: &[GroupWrite],
    ) -> Result<Self, WriteError> {
        let mut batch =
            Self { changes: Vec::new(), header, groups: BTreeMap::new(), receipt: WriteReceipt::default() };
        for write in writes {
            let before =
                batch.groups.remove(&write.group).unwrap_or_else(|| stored.get(&write.group).cloned());
            let after = batch.add(write, before)?;
            batch.groups.insert(write.group, after);
        }
        for (&group, record) in &batch.groups {
            batch.changes.extend(record.as_ref().map(|record| record.put(header.log, group)));
            batch.header.groups += u64::from(record.is_some());
            batch.header.groups -= u64::from(stored.contains_key(&group));
        }
        if batch.header != header {
            batch.changes.push(batch.header.put());
        }
        Ok(batch)
    }

    /// Adds the parts of a write in their order, and returns the group's record after it.
    fn add(
        &mut self,
        write: &GroupWrite,
        mut record: Option<GroupRecord>,
    ) -> Result<Option<GroupRecord>, WriteError> {
        let &GroupWrite { group, remove, hard_state, ref install, truncate_from, ref entries, ref purge } =
            write;
        let refuse = |expected, found| Err(WriteError::OutOfOrder { group, expected, found });
        if let Some(removed) = record.take_if(|_| remove) {
            self.delete(group, Index::ZERO..=removed.last);
        }
        if *write == (GroupWrite { remove, ..GroupWrite::of(group) }) {
            return Ok(record);
        }
        let mut record = record.unwrap_or_default();
        record.hard_state = hard_state.unwrap_or(record.hard_state);
        if let Some(meta) = install {
            if meta.position.index < record.start.position.index {
                return refuse(record.start.position.index, meta.position.index);
            }
            self.begin_at(group, &mut record, meta);
        }
        if let Some(from) = truncate_from {
            if from <= record.start.position.index {
                return refuse(record.start.position.index.next(), from);
            }
            self.delete(group, from..=record.last);
            record.last = record.last.min(from.previous());
        }
        for entry in entries {
            if entry.index != record.last.next() {
                return refuse(record.last.next(), entry.index);
            }
            self.changes.push(put_entry(self.header.log, group, entry));
            self.receipt.places.push((group, entry.position(), place_of(entry)));
            record.last = entry.index;
        }
        if let Some(meta) = purge.as_ref().filter(|meta| meta.position.index >= record.start.position.index) {
            if meta.position.index > record.last {
                return refuse(record.last, meta.position.index);
            }
            self.begin_at(group, &mut record, meta);
        }
        Ok(Some(record))
    }

    /// Moves a log's start forward. Later entries stay.
    fn begin_at(&mut self, group: GroupId, record: &mut GroupRecord, meta: &SnapshotMeta) {
        self.delete(group, record.start.position.index.next()..=meta.position.index.min(record.last));
        (record.start, record.last) = (meta.clone(), record.last.max(meta.position.index));
    }

    fn delete(&mut self, group: GroupId, indexes: RangeInclusive<Index>) {
        if !indexes.is_empty() {
            let (first, last) = indexes.into_inner();
            self.changes.push(LogChange::DeleteRange(LogKey::new(group, first)..=LogKey::new(group, last)));
        }
    }
}
