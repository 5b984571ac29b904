//! Raises a partition's seal, and refuses the entries that it forbids.

use kotoba_base::level::FeatureLevel;
use kotoba_placement::GroupIdExt as _;
use kotoba_store::graph_store::StoreError;
use kotoba_txn::{self as txn, Outcome, Timestamp};

use crate::{
    apply::Applying,
    state::{seal::Seal, transaction::Entry},
};

impl Applying<'_> {
    pub(crate) fn raise_seal(&mut self, seal: Seal) -> Result<(), StoreError> {
        if seal.epoch <= self.seal.epoch {
            return Ok(());
        }
        // Readers may know that the partition is closed at its clock.
        let timestamp = if seal.timestamp == Timestamp::ZERO {
            seal.timestamp
        } else {
            seal.timestamp.max(self.clock.including())
        };
        self.seal = Seal { timestamp, ..seal };
        self.overlay.replace(&Seal::key(self.group), &self.seal.encode())?;
        self.end_load()?;
        if seal.epoch.is_sealed() { Ok(()) } else { self.raise_clock(seal.timestamp) }
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.seal.epoch.is_sealed() && !mutant!(SealedPartitionAcceptsWrites)
    }

    /// Whether the seal is that of a drop, which still lets erasures in. Under the seal of a switch the target would miss them.
    pub(crate) fn is_dropped(&self) -> bool {
        self.is_sealed() && self.seal.timestamp == Timestamp::ZERO && self.level >= FeatureLevel::LINEAGE
    }

    /// Applies a transaction's entry to a sealed partition.
    pub(crate) fn apply_sealed(&mut self, entry: Entry) -> Result<Outcome, StoreError> {
        match entry {
            Entry::Commit { attempt, .. } => txn::apply(self, self.group.local(), Entry::Abort(attempt)),
            Entry::Advance(_) | Entry::Abort(_) | Entry::Finish { .. } | Entry::Forget(_) => {
                txn::apply(self, self.group.local(), entry)
            }
            _ => Ok(Outcome::Refused),
        }
    }
}
