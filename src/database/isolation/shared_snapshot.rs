//! Readers on a one-node cluster share a snapshot until something is written.
//!
//! Nothing can commit without the logs of a node that is the only voter everywhere. While they do not grow, the snapshot at a
//! timestamp allocated after the last append is the latest. So the next reader needs neither a timestamp nor an admission.

use kotoba_consensus::raft::{GroupMap, Index};
use kotoba_txn::Timestamp;

use crate::{Locality, ReadSnapshot};

/// An *epoch* counts the appends to all logs of the node.
#[derive(Debug, Default)]
pub struct SharedSnapshot {
    /// The epoch at which the last reader began.
    epoch: u64,
    /// A timestamp allocated after that, and its admission index in each partition.
    snapshot: Option<(Timestamp, GroupMap<Index>)>,
}

/// What a reader finds.
pub enum SharedLookup {
    Hit(ReadSnapshot),
    /// The reader needs a timestamp. It is the first since a write, and a lone one would be admitted to all partitions in vain.
    Miss,
    /// The reader needs a timestamp, and should [share](SharedSnapshot::share) it.
    RepeatedMiss,
}

impl SharedSnapshot {
    /// A reader begins at the current epoch. `after` is the timestamp of an earlier transaction of its client.
    pub fn lookup(&mut self, epoch: u64, after: Option<Timestamp>) -> SharedLookup {
        if std::mem::replace(&mut self.epoch, epoch) != epoch {
            self.snapshot = None;
            return SharedLookup::Miss;
        }
        self.snapshot.take_if(|(timestamp, _)| after > Some(*timestamp));
        self.snapshot.clone().map_or(SharedLookup::RepeatedMiss, |(timestamp, admitted)| {
            SharedLookup::Hit(ReadSnapshot::admitted(timestamp, admitted, Locality::SharedSnapshot))
        })
    }

    /// All partitions have admitted the timestamp of a reader that began at `epoch`. Returns that reader's snapshot.
    pub fn share(&mut self, epoch: u64, timestamp: Timestamp, admitted: GroupMap<Index>) -> ReadSnapshot {
        if self.epoch == epoch || mutant!(StaleSnapshotShared) {
            self.snapshot = Some((timestamp, admitted.clone()));
        }
        ReadSnapshot::admitted(timestamp, admitted, Locality::SharedSnapshot)
    }
}
