//! Log repair: replaces corrupt entry payloads with copies from other replicas.
//!
//! The record header of such an entry still has its index, term and payload checksum, so only an exact copy is accepted. All
//! later entries are rewritten with it, in the same batch. That keeps records in index order, which every reader of the format
//! assumes, and makes the repair atomic under crashes.

use alloc::{borrow::Cow, collections::BTreeSet, vec::Vec};

use bytes::Bytes;
use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::{EntryRange, Index};

use super::{
    Disk, Entry, GroupId, GroupWrite, LogIndex, PlannedRead, WalWriter, WriteError, reader::read_entries,
};

/// Whether a write repairs entries of a log that ends at `last`, as opposed to changing the log.
pub(super) fn is_repair(write: &GroupWrite, last: Index) -> bool {
    let only_appends = write.install.is_none() && write.truncate_from.is_none() && !write.remove;
    only_appends && write.purge.is_none() && write.entries.first().is_some_and(|entry| entry.index <= last)
}

impl<D: Disk> WalWriter<D> {
    /// Lets a group accept writes despite corrupt payloads, and returns the indexes of those entries. The caller fetches them
    /// from other replicas and writes them like any others, highest first. Returns `None` if more than payloads is lost: the
    /// group then accepts only its removal.
    pub fn begin_repair(&mut self, group: GroupId) -> Option<BTreeSet<Index>> {
        let state = self.groups.get_mut(&group).filter(|state| state.damage.is_none())?;
        state.repairing = true;
        Some(state.index.damaged().keys().copied().insert_all())
    }

    /// Extends each repair among `writes` with all later entries of its log.
    pub(super) fn with_successors<'a>(
        &self,
        writes: &'a [GroupWrite],
    ) -> Result<Cow<'a, [GroupWrite]>, WriteError> {
        let has_damage = |write: &GroupWrite| {
            self.groups.get(&write.group).is_some_and(|state| !state.index.damaged().is_empty())
        };
        if !writes.iter().any(has_damage) {
            return Ok(Cow::Borrowed(writes));
        }
        let mut expanded: Vec<GroupWrite> = Vec::with_capacity(writes.len());
        for write in writes {
            let write = match write.entries.last().filter(|_| has_damage(write)) {
                Some(last) => self.expand_repair(write, last.index, &expanded)?,
                None => write.clone(),
            };
            expanded.push(write);
        }
        Ok(Cow::Owned(expanded))
    }

    /// Extends one write, whose last entry is `repaired_last`, if it is a repair. `before` are the earlier writes of its batch.
    fn expand_repair(
        &self,
        write: &GroupWrite,
        repaired_last: Index,
        before: &[GroupWrite],
    ) -> Result<GroupWrite, WriteError> {
        let index = &self.groups[&write.group].index;
        let (mut kept, mut added) = (index.last().index, Vec::new());
        for earlier in before.iter().filter(|earlier| earlier.group == write.group) {
            // The entries of a removed replica are not those of its successor.
            if earlier.remove && !mutant!(NewEntriesTakenForRepair) {
                (kept, added) = (Index::ZERO, Vec::new());
            }
            if let Some(from) = earlier.truncate_from {
                kept = kept.min(from.previous_or_zero());
                added.retain(|entry: &Entry| entry.index < from);
            }
            added.extend(earlier.entries.iter().cloned());
        }
        if !is_repair(write, added.last().map_or(kept, |entry| entry.index)) {
            return Ok(write.clone());
        }
        let successors = index.range(repaired_last.next(), kept);
        let reads: Option<Vec<_>> = successors.map(|(entry, place)| PlannedRead::of(entry, place)).collect();
        let damaged = WriteError::Damaged(write.group);
        let kept = reads.and_then(|reads| read_entries(&self.disk, self.log, write.group, &reads).ok());
        let mut entries = write.entries.clone();
        entries.extend(kept.ok_or(damaged)?);
        if !mutant!(RepairDropsBatchedAppends) {
            entries.extend(added.into_iter().filter(|entry| entry.index > repaired_last));
        }
        if mutant!(RepairDropsLaterEntries) {
            entries.truncate(write.entries.len());
        }
        Ok(GroupWrite { truncate_from: entries.first().map(|entry| entry.index), entries, ..write.clone() })
    }
}

impl LogIndex {
    /// Whether received entries may be written: those that replace damaged ones must match their checksums.
    pub fn fits<'a>(
        &self,
        group: GroupId,
        range: &EntryRange,
        payloads: impl IntoIterator<Item = &'a Bytes>,
    ) -> bool {
        let Some(index) = self.index_of(group).filter(|index| !index.damaged().is_empty()) else {
            return true;
        };
        (range.first.0..).map(Index).zip(payloads).all(|(at, payload)| {
            // An entry of another term is a conflicting entry, not a repair.
            index.term_at(at) != range.runs.term_at(at) || index.fits(at, payload)
        })
    }
}
