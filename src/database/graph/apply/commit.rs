//! Applies an entry's preamble, and stamps the versions that the entry writes.

use kotoba_base::level::FeatureLevel;
use kotoba_placement::GroupIdExt as _;
use kotoba_store::graph_store::StoreError;
use kotoba_txn::{Rows as _, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    apply::Applying,
    state::commit::{GROUP_BITS, Preamble, Stamp, user_key},
};

/// The preamble of the entry that is being applied.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Author {
    user: u64,
    pub(crate) known: Timestamp,
    pub(crate) is_batch: bool,
}

impl Applying<'_> {
    pub(crate) fn has_commit_ids(&self) -> bool {
        self.level >= FeatureLevel::COMMIT_IDS
    }

    pub(crate) fn begin_entry(
        &mut self,
        Preamble { user, known, is_batch }: Preamble<'_>,
    ) -> Result<(), StoreError> {
        if !self.has_commit_ids() {
            return Ok(());
        }
        let key = if user.is_empty() { 0 } else { xxh3_64(user.as_bytes()).max(1) };
        if key > 0 && self.users.insert(key) {
            self.overlay.replace(&user_key(self.group, key), user.as_bytes())?;
        }
        self.author = Author { user: key, known, is_batch };
        self.raise_clock(known)
    }

    pub(crate) fn raise_clock(&mut self, to: Timestamp) -> Result<(), StoreError> {
        if to > self.clock { self.set_clock(to) } else { Ok(()) }
    }

    /// Moves the clock to the [timestamp of a single write](Timestamp::for_single_write).
    pub(crate) fn prepare_single_write(&mut self, hides_version: bool) -> Result<(), StoreError> {
        if self.has_commit_ids() {
            self.raise_clock(self.clock.for_single_write(hides_version))
        } else {
            Ok(())
        }
    }

    /// The stamp of a version that this entry commits.
    pub(crate) fn entry_stamp(&self) -> Option<Stamp> {
        let serial = self.index.0 << GROUP_BITS | u64::from(self.group.local().0);
        self.has_commit_ids().then_some(Stamp { serial, user: self.author.user })
    }

    /// The stamp of a transaction's write, which this entry commits or locks.
    pub(crate) fn write_stamp(&self, block: &[u8], is_two_phase: bool) -> Option<Stamp> {
        let stamp = self.entry_stamp()?;
        let serial = match (self.author.is_batch, is_two_phase) {
            (true, _) => xxh3_64(block).max(1),
            (false, true) => 0,
            (false, false) => stamp.serial,
        };
        Some(Stamp { serial, ..stamp })
    }
}
