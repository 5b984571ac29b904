//! Segment preallocation and recycling. A *spare* is a zero-filled file or an obsolete segment, ready to become the next segment.
//!
//! Stale data in a recycled file does not validate, because the checksums cover the segment number.

use alloc::{format, string::String};

use kotoba_consensus::raft::WriteFault;

use super::{
    WalWriter,
    segment::{RotationError, SEGMENT_UNIT},
};
use crate::wal::{Disk, DiskError, SegmentNumber, recovery::segment_name};

/// The file name suffix of a spare.
pub(super) const SPARE_SUFFIX: &str = ".spare";

/// The most spares to keep. One flush of the graph store can release several segments at once.
const SPARES_MAX: usize = 8;

/// A request to preallocate a segment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpareRequest {
    pub(super) name: String,
    pub(super) length: u64,
}

/// A preallocated segment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpareReady(SpareRequest);

/// Preallocates a segment file. It may run on another thread than the writer.
///
/// # Errors
/// If the disk fails or is full; the file is then removed again.
pub fn prepare_spare(disk: &mut impl Disk, order: SpareRequest) -> Result<SpareReady, DiskError> {
    match disk.create_zeroed(&order.name, order.length) {
        Ok(()) => Ok(SpareReady(order)),
        Err(error) => {
            // Report the first error. If the removal fails, the next start removes the file.
            let _ = disk.remove(&order.name);
            Err(error)
        }
    }
}

impl<D: Disk> WalWriter<D> {
    /// Requests a file for the next segment, unless a spare is ready. Each call names a new file.
    #[must_use]
    pub fn request_spare(&mut self) -> Option<SpareRequest> {
        if !self.spares.is_empty() {
            return None;
        }
        Some(self.new_order(self.options.segment_bytes))
    }

    /// Adds a preallocated file to the spares.
    pub fn offer_spare(&mut self, spare: SpareReady) {
        if self.spares.len() < bound!(SPARES_MAX) {
            self.spares.push(spare);
        } else {
            // If this fails, the next start removes the file.
            let _ = self.disk.remove(&spare.0.name);
        }
    }

    /// Recycles or deletes a segment. The rename comes before any overwrite, so a reader can tell that the segment is gone.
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

    fn new_order(&mut self, length: u64) -> SpareRequest {
        self.spares_ordered += 1;
        let name = format!("{:020}-{}{SPARE_SUFFIX}", self.segment.number.0, self.spares_ordered);
        SpareRequest { name, length: length.next_multiple_of(SEGMENT_UNIT) }
    }

    /// Takes a spare of at least `length` bytes, or allocates one.
    pub(super) fn take_spare(&mut self, length: u64) -> Result<SpareRequest, RotationError> {
        if let Some(fitting) = self.spares.iter().position(|spare| spare.0.length >= length) {
            return Ok(self.spares.remove(fitting).0);
        }
        let order = self.new_order(length);
        match prepare_spare(&mut self.disk, order) {
            Ok(SpareReady(spare)) => Ok(spare),
            Err(DiskError::Full) => Err(RotationError::Full),
            Err(error) => Err(RotationError::Failed(WriteFault::WriteFailed, error)),
        }
    }
}
