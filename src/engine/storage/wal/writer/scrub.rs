//! Scrubbing: removes purged entries from all files, for erasure. They would otherwise remain in old and recycled segments.

use kotoba_consensus::raft::Index;

use super::WalWriter;
use crate::wal::{Disk, GroupId, SegmentNumber, WriteError};

/// A scrub in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scrub {
    /// The last index to erase in each group.
    through: alloc::vec::Vec<(GroupId, Index)>,
    /// The first segment created after those entries were purged.
    clean: Option<SegmentNumber>,
}

impl Scrub {
    pub(crate) const fn new(through: alloc::vec::Vec<(GroupId, Index)>) -> Self {
        Self { through, clean: None }
    }
}

impl<D: Disk> WalWriter<D> {
    /// Advances the scrub once the groups have purged their logs. Returns whether the entries are gone from all files.
    pub(crate) fn scrub(&mut self, scrub: &mut Scrub) -> Result<bool, WriteError> {
        self.fault.map_or(Ok(()), |fault| Err(WriteError::Fault(fault)))?;
        let is_purged = |(group, index): &(GroupId, Index)| {
            self.groups.get(group).is_none_or(|state| state.start.position.index >= *index)
        };
        if scrub.clean.is_none() && scrub.through.iter().all(is_purged) {
            self.first_recyclable = self.segment.number.next();
            if self.remove_spares().is_err() {
                return Ok(false);
            }
            self.roll(0)?;
            scrub.clean = Some(self.segment.number);
        }
        let Some(clean) = scrub.clean else { return Ok(false) };
        // Old segments are released only by a new segment's header.
        if self.files.first() < Some(&clean) && self.oldest_needed(self.segment.number, &[].into()) >= clean {
            self.roll(0)?;
        }
        Ok(self.files.first() >= Some(&clean))
    }
}
