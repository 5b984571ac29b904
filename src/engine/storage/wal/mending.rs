//! Entries whose bytes are damaged, and which another replica has: how they come back into the log.
//!
//! A record of such an entry still says which one it was, and the checksum of its bytes. So whoever has the entry can
//! give it back, and nothing else is taken. It is not written alone: all entries behind it are written again, in the
//! same batch. So records stand in the order of their entries, as every reader of the format takes for granted, and a
//! crash leaves the log as it was before or as it is after.

use alloc::{borrow::Cow, collections::BTreeSet, vec::Vec};

use bytes::Bytes;
use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::{EntryRange, Index};

use super::{
    Disk, Entry, GroupId, GroupWrite, LogIndex, PlannedRead, WalWriter, WriteError, reader::read_entries,
};

/// Whether a write gives back entries that a log which ends at `last` holds already.
pub(super) fn mends(write: &GroupWrite, last: Index) -> bool {
    let alone = write.install.is_none() && write.truncate_from.is_none() && !write.remove;
    alone && write.purge.is_none() && write.entries.first().is_some_and(|entry| entry.index <= last)
}

impl<D: Disk> WalWriter<D> {
    /// Has a group take writes although bytes of its entries are damaged, and says of which: they are to be fetched from
    /// other replicas, and may be written like any others, the last ones first. Nothing where more is damaged than that, and
    /// the group takes no write but its removal.
    pub fn mend(&mut self, group: GroupId) -> Option<BTreeSet<Index>> {
        let state = self.groups.get_mut(&group).filter(|state| state.damage.is_none())?;
        state.mending = true;
        Some(state.index.damaged().keys().copied().insert_all())
    }

    /// The writes, and with each entry that is given back all that stand behind it.
    pub(super) fn with_successors<'a>(
        &self,
        writes: &'a [GroupWrite],
    ) -> Result<Cow<'a, [GroupWrite]>, WriteError> {
        let is_mended = |write: &GroupWrite| {
            self.groups.get(&write.group).is_some_and(|state| !state.index.damaged().is_empty())
        };
        if !writes.iter().any(is_mended) {
            return Ok(Cow::Borrowed(writes));
        }
        let mut whole: Vec<GroupWrite> = Vec::with_capacity(writes.len());
        for write in writes {
            let write = match write.entries.last().filter(|_| is_mended(write)) {
                Some(last) => self.completed(write, last.index, &whole)?,
                None => write.clone(),
            };
            whole.push(write);
        }
        Ok(Cow::Owned(whole))
    }

    /// One write, which ends with the entry `given`, behind those of the same batch `before` it.
    fn completed(
        &self,
        write: &GroupWrite,
        given: Index,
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
        if !mends(write, added.last().map_or(kept, |entry| entry.index)) {
            return Ok(write.clone());
        }
        let behind = index.range(given.next(), kept);
        let reads: Option<Vec<_>> = behind.map(|(entry, place)| PlannedRead::of(entry, place)).collect();
        let damaged = WriteError::Damaged(write.group);
        let kept = reads.and_then(|reads| read_entries(&self.disk, self.log, write.group, &reads).ok());
        let mut entries = write.entries.clone();
        let behind = kept.ok_or(damaged)?.into_iter().chain(
            added.into_iter().filter(|entry| entry.index > given && !mutant!(RepairDropsBatchedAppends)),
        );
        entries.extend(behind.filter(|_| !mutant!(RepairDropsLaterEntries)));
        Ok(GroupWrite { truncate_from: entries.first().map(|entry| entry.index), entries, ..write.clone() })
    }
}

impl LogIndex {
    /// Whether received entries may be written: those that take the place of damaged ones must have their checksums.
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
            // Another term's entry is another one.
            index.term_at(at) != range.runs.term_at(at) || index.fits(at, payload)
        })
    }
}
