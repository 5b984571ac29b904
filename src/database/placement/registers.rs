//! Registers: small opaque values that the meta group replicates, changed by compare-and-set.

use alloc::{collections::BTreeMap, vec::Vec};

use kotoba_base::level::FeatureLevel;
use serde::{Deserialize, Serialize};

/// How many recent changes are recorded, so that a writer whose response was lost can learn the outcome.
const WRITERS_MAX: usize = 64;

/// Names a register. Add new variants at the end: the variant index is stored in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Register {
    /// Indexes and constraints.
    Catalogue,
    /// The user accounts.
    Users,
    /// How long history is kept, and what was erased. From feature level 9.
    Retention,
    /// Cluster settings, as lines of `name=value`. From feature level 10.
    #[doc(hidden)]
    Settings,
    /// Earlier states of the catalogue. From feature level 10.
    #[doc(hidden)]
    SchemaHistory,
    /// The definitions of named graphs. From feature level 10.
    #[doc(hidden)]
    NamedGraphs,
    /// The erasures that are not archived yet. From feature level 10.
    #[doc(hidden)]
    Erasures,
    /// The members' public keys. From feature level 11.
    #[doc(hidden)]
    MemberKeys,
}

/// The values of all registers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Registers {
    version: u64,
    values: BTreeMap<Register, Vec<u8>>,
    writers: Vec<u64>,
}

/// A compare-and-set: replaces a value, unless any register has changed since it was read.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RegisterChange {
    /// The register to change.
    pub register: Register,
    /// The [`Registers::version`] that was read.
    pub read: u64,
    /// A unique id of this change.
    pub writer: u64,
    /// The new value.
    pub value: Vec<u8>,
}

impl Registers {
    pub(super) const EMPTY: Self = Self { version: 0, values: BTreeMap::new(), writers: Vec::new() };

    /// The [`Register::Settings`] that a cluster gets when it leaves this level, which preserve the behaviour of that level's release.
    /// Nothing reads `allow_create_database`, but a replica that replays the log must write the same bytes as the others did.
    pub(super) fn implied_settings(level: FeatureLevel) -> Option<&'static [u8]> {
        match level {
            _ if level == FeatureLevel::FIRST || level >= FeatureLevel::COMMIT_IDS => None,
            _ if level < FeatureLevel::CHANGE_ROWS => {
                Some(b"allow_create_database=false\nbolt_defer_uniqueness=true\nrebuild_after=off\n")
            }
            _ => Some(b"allow_create_database=false\n"),
        }
    }

    /// The number of changes so far.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// A register's value, which is empty until it is set.
    #[must_use]
    pub fn get(&self, register: Register) -> &[u8] {
        self.values.get(&register).map_or(&[], Vec::as_slice)
    }

    /// Applies a change, unless another was applied since its read.
    pub fn apply(&mut self, change: RegisterChange) {
        if change.read != self.version {
            return;
        }
        self.version = self.version.saturating_add(1);
        self.values.insert(change.register, change.value);
        self.writers.insert(0, change.writer);
        self.writers.truncate(WRITERS_MAX);
    }

    /// Sets a value unconditionally.
    #[doc(hidden)]
    pub fn set(&mut self, register: Register, value: Vec<u8>) {
        self.apply(RegisterChange { register, read: self.version, writer: 0, value });
    }

    /// Removes the registers that backups and branches do not inherit.
    #[doc(hidden)]
    pub fn remove_transient(&mut self) {
        self.values.remove(&Register::NamedGraphs);
        self.values.remove(&Register::Erasures);
        self.values.remove(&Register::MemberKeys);
    }

    /// Whether reading the registers needs feature level 10.
    #[doc(hidden)]
    #[must_use]
    pub fn need_level_10(&self) -> bool {
        self.values.keys().any(|register| *register > Register::Retention)
    }

    /// Whether a change was applied. `None`: it still can be, or it is too old to tell.
    #[must_use]
    pub fn has(&self, change: &RegisterChange) -> Option<bool> {
        let later = usize::try_from(self.version.checked_sub(change.read)?.checked_sub(1)?).ok()?;
        self.writers.get(later).map(|writer| *writer == change.writer)
    }

    /// Encodes the registers.
    ///
    /// # Panics
    /// Never: plain data always encodes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("plain data always encodes")
    }

    /// Decodes the registers.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_concurrent_changes_the_first_wins_and_both_learn_the_outcome() {
        let change = |read, writer: u8| RegisterChange {
            register: Register::Users,
            read,
            writer: writer.into(),
            value: [writer].into(),
        };
        let (mut registers, first, second) = (Registers::default(), change(0, 7), change(0, 8));
        assert_eq!(registers.has(&first), None);
        for change in [first.clone(), second.clone(), change(1, 9), first.clone()] {
            registers.apply(change);
        }
        assert_eq!((registers.has(&first), registers.has(&second)), (Some(true), Some(false)));
        assert_eq!(registers.encode(), [2, 1, 1, 1, 9, 2, 9, 7]);
        assert_eq!((registers.get(Register::Users), registers.get(Register::Catalogue)), (&[9][..], &[][..]));
        (2..100).for_each(|read| registers.apply(change(read, 0)));
        assert_eq!(registers.has(&first), None);
    }
}
