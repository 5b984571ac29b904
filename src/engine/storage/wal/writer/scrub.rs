//! Scrubbing: removes purged entries from all files, for erasure. They stay in their segments otherwise, and in recycled ones.

use kotoba_consensus::raft::Index;

use super::WalWriter;
use crate::wal::{Disk, GroupId, SegmentNumber, WriteError};

/// A scrub in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scrub {
    /// The entries that must be gone, as the last one of each group.
    through: alloc::vec::Vec<(GroupId, Index)>,
    /// The first segment that was begun after they were purged.
    clean: Option<SegmentNumber>,
}

impl Scrub {
    pub(crate) const fn new(through: alloc::vec::Vec<(GroupId, Index)>) -> Self {
        Self { through, clean: None }
    }
}

impl<D: Disk> WalWriter<D> {
    /// Goes on as far as the groups have purged their logs. Returns whether no file has the entries any more.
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
        // Only a new segment's header lets go of older ones.
        if self.files.first() < Some(&clean) && self.oldest_needed(self.segment.number, &[].into()) >= clean {
            self.roll(0)?;
        }
        Ok(self.files.first() >= Some(&clean))
    }
}
