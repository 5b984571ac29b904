//! Files for segments to come: old segments that nobody needs any more, and files of zeros where there are none.
//!
//! What an old segment still holds passes for nothing in a new one: it stands where it stood, and every checksum
//! covers the segment's number.

use alloc::{format, string::String};

use kotoba_consensus::raft::WriteFault;

use super::{
    WalWriter,
    segment::{Begin, SEGMENT_UNIT},
};
use crate::wal::{Disk, DiskError, SegmentNumber, recovery::segment_name};

/// How the name of a file ends that is no segment yet.
pub(super) const SPARE_SUFFIX: &str = ".spare";

/// Old segments kept for later. One flush of the graph store lets several go at once.
const SPARES_MAX: usize = 8;

/// An empty segment file to be prepared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpareOrder {
    pub(super) name: String,
    pub(super) length: u64,
}

/// A segment file that is ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpareReady(SpareOrder);

/// Prepares the file of a segment to come. May run on another thread than the writer.
///
/// # Errors
/// Where the disk fails or is full; the file is then removed again.
pub fn prepare_spare(disk: &mut impl Disk, order: SpareOrder) -> Result<SpareReady, DiskError> {
    match disk.create_zeroed(&order.name, order.length) {
        Ok(()) => Ok(SpareReady(order)),
        Err(error) => {
            // The first error is the one to tell; the file is removed at the next start at the latest.
            let _ = disk.remove(&order.name);
            Err(error)
        }
    }
}

impl<D: Disk> WalWriter<D> {
    /// The file the next segment will need, if none is ready. Each call names another file.
    #[must_use]
    pub fn order_spare(&mut self) -> Option<SpareOrder> {
        if !self.spares.is_empty() {
            return None;
        }
        Some(self.new_order(self.options.segment_bytes))
    }

    /// Takes a file that was prepared.
    pub fn offer_spare(&mut self, spare: SpareReady) {
        if self.spares.len() < bound!(SPARES_MAX) {
            self.spares.push(spare);
        } else {
            // Left over at worst until the next start.
            let _ = self.disk.remove(&spare.0.name);
        }
    }

    /// Lets go of a segment: keeps its file for another one, or removes it. Whoever reads it finds it gone before
    /// anything is written over it.
    pub(super) fn retire(&mut self, segment: SegmentNumber) -> Result<(), DiskError> {
        let name = segment_name(segment);
        let order = self.new_order(self.options.segment_bytes);
        let fits = self.disk.length(&name).is_ok_and(|length| length == order.length);
        if !fits || segment < self.first_recyclable || self.spares.len() >= bound!(SPARES_MAX) {
            return self.disk.remove(&name);
        }
        self.disk.rename(&name, &order.name)?;
        self.spares.push(SpareReady(order));
        Ok(())
    }

    #[cfg(feature = "node")]
    pub(super) fn remove_spares(&mut self) -> Result<(), DiskError> {
        while let Some(SpareReady(spare)) = self.spares.last() {
            self.disk.remove(&spare.name)?;
            self.spares.pop();
        }
        Ok(())
    }

    fn new_order(&mut self, length: u64) -> SpareOrder {
        self.spares_ordered += 1;
        let name = format!("{:020}-{}{SPARE_SUFFIX}", self.segment.number.0, self.spares_ordered);
        SpareOrder { name, length: length.next_multiple_of(SEGMENT_UNIT) }
    }

    /// A file that is at least this long.
    pub(super) fn take_spare(&mut self, length: u64) -> Result<SpareOrder, Begin> {
        if let Some(fitting) = self.spares.iter().position(|spare| spare.0.length >= length) {
            return Ok(self.spares.remove(fitting).0);
        }
        let order = self.new_order(length);
        match prepare_spare(&mut self.disk, order) {
            Ok(SpareReady(spare)) => Ok(spare),
            Err(DiskError::Full) => Err(Begin::Full),
            Err(error) => Err(Begin::Failed(WriteFault::WriteFailed, error)),
        }
    }
}
