//! Conflict detection: whether a write changes the result of a read.
//!
//! Each version of an entity has a set of *conflict keys*, the hashes of facts about it: its identity, its labels, its property
//! values. A read is a *predicate*, the keys that every entity in its result has. A write conflicts with the read if the old or
//! the new version has them all, so phantoms need no range locks:
//!
//! ```text
//! read   MATCH (:Person {id: 7})          {node, Person, id=7}
//! write  CREATE (:Person {id: 7, x: 1})   {} -> {node, Person, id=7, x=1}    conflict
//! write  CREATE (:Order {id: 7})          {} -> {node, Order, id=7}          none
//! ```
//!
//! Dropping a key from a predicate only widens it, and a hash collision only costs a retry.

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};
use core::ops::Bound;

use serde::{Deserialize, Serialize};

use kotoba_base::InsertAll as _;

/// The most keys kept per predicate.
const KEYS_MAX: usize = 8;

/// The hash of one fact about an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ConflictKey(u64);

impl ConflictKey {
    const NARROW: u64 = 1 << 63;

    /// A fact that holds for many entities, such as a label.
    #[must_use]
    pub const fn broad(hash: u64) -> Self {
        Self(hash & !Self::NARROW)
    }

    /// A fact that holds for few, such as an identity or a property value.
    #[must_use]
    pub const fn narrow(hash: u64) -> Self {
        Self(hash | Self::NARROW)
    }

    /// Whether the key is narrow.
    #[must_use]
    pub const fn is_narrow(self) -> bool {
        self.0 & Self::NARROW != 0
    }
}

/// A read depends on the entities that have all of these keys. When sorted, the narrow keys come last.
pub type Predicate = Vec<ConflictKey>;

/// A set of predicates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Predicates(BTreeSet<Box<[ConflictKey]>>);

impl Predicates {
    /// Adds a predicate. Returns whether it is new.
    pub fn insert(&mut self, predicate: Predicate) -> bool {
        self.0.insert(normalized(predicate))
    }

    /// The number of predicates.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The predicates, each sorted.
    pub fn iter(&self) -> impl Iterator<Item = &[ConflictKey]> {
        self.0.iter().map(|predicate| &predicate[..])
    }

    /// The set without narrow keys: fewer predicates, which match everything that the original ones do.
    #[must_use]
    pub fn coarsened(&self) -> Self {
        let mut coarse = Self::default();
        for predicate in self
            .iter()
            .filter(|keys| !mutant!(CoarseningDropsPredicates) || !keys.iter().any(|key| key.is_narrow()))
        {
            let broad = &predicate[..predicate.partition_point(|key| !key.is_narrow())];
            if !coarse.0.contains(broad) {
                coarse.0.insert(broad.into());
            }
        }
        coarse
    }

    /// Whether a version with these sorted keys satisfies a predicate.
    #[must_use]
    pub fn matches(&self, keys: &[ConflictKey]) -> bool {
        self.matches_after(&mut Vec::new(), keys)
    }

    /// Searches the ordered set like a trie, so the cost hardly depends on its size.
    fn matches_after(&self, prefix: &mut Vec<ConflictKey>, keys: &[ConflictKey]) -> bool {
        let from = (Bound::Included(&prefix[..]), Bound::Unbounded);
        match self.0.range::<[ConflictKey], _>(from).next().filter(|first| first.starts_with(prefix)) {
            None => false,
            Some(first) if first.len() == prefix.len() || prefix.len() == KEYS_MAX => true,
            Some(_) => keys.iter().enumerate().any(|(index, key)| {
                prefix.push(*key);
                let is_match = self.matches_after(prefix, &keys[index + 1..]);
                prefix.pop();
                is_match
            }),
        }
    }
}

impl<'a> FromIterator<&'a [ConflictKey]> for Predicates {
    fn from_iter<I: IntoIterator<Item = &'a [ConflictKey]>>(predicates: I) -> Self {
        Self(predicates.into_iter().map(|predicate| normalized(predicate.to_vec())).insert_all())
    }
}

fn normalized(mut predicate: Predicate) -> Box<[ConflictKey]> {
    predicate.sort_unstable();
    predicate.dedup();
    predicate.truncate(KEYS_MAX);
    predicate.into()
}

/// The properties that a transaction has read, in any entity.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PropertySet {
    /// The properties whose names have these keys.
    Named(BTreeSet<ConflictKey>),
    /// The transaction may have read any property.
    All,
}

impl Default for PropertySet {
    fn default() -> Self {
        Self::Named(BTreeSet::new())
    }
}

impl PropertySet {
    /// With more names than this, the set widens to `All`.
    const NAMES_MAX: usize = 256;

    /// Adds a property.
    pub fn insert(&mut self, name: ConflictKey) {
        if let Self::Named(names) = self
            && names.insert(name)
            && names.len() > Self::NAMES_MAX
        {
            *self = Self::All;
        }
    }

    /// Adds the properties of another set.
    pub fn extend(&mut self, other: &Self) {
        match other {
            Self::Named(names) => names.iter().for_each(|name| self.insert(*name)),
            Self::All => *self = Self::All,
        }
    }
}

/// A transaction's read set in the form that a partition validates.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReadKeys {
    /// The entities that the transaction has read, or would have if they existed.
    pub predicates: Predicates,
    /// The properties that the transaction has read of those entities.
    pub properties: PropertySet,
}

/// The keys of one new version, or of an intent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteKeys {
    /// The sorted keys of the predecessor. Empty if the entity was absent or deleted.
    pub before: Vec<ConflictKey>,
    /// The sorted keys of the version. Empty for a deletion.
    pub after: Vec<ConflictKey>,
    /// If both versions are live and have the same labels: the names of the properties that differ.
    pub updated: Option<Vec<ConflictKey>>,
}

impl ReadKeys {
    /// Whether the write may change what the transaction has read.
    #[must_use]
    pub fn conflicts(&self, write: &WriteKeys) -> bool {
        if let (Some(updated), PropertySet::Named(read)) = (&write.updated, &self.properties)
            && !updated.iter().any(|name| read.contains(name))
        {
            return false;
        }
        self.predicates.matches(&write.after)
            || self.predicates.matches(&write.before) && !mutant!(ConflictIgnoresOldVersion)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::{
        collection::{btree_set, vec},
        prelude::*,
    };

    use super::*;

    fn key(number: u64) -> ConflictKey {
        if number < 4 { ConflictKey::broad(number) } else { ConflictKey::narrow(number) }
    }

    proptest! {
        #[test]
        fn the_trie_search_agrees_with_a_linear_scan(
            reads in vec(vec(0_u64..12, 0..5), 0..20),
            version in btree_set(0_u64..12, 0..8),
        ) {
            let mut predicates = Predicates::default();
            for read in &reads {
                predicates.insert(read.iter().copied().map(key).collect());
            }
            let keys: Vec<_> = version.iter().copied().map(key).collect();
            let expected = reads.iter().any(|read| read.iter().all(|key| version.contains(key)));
            prop_assert_eq!(predicates.matches(&keys), expected);
            prop_assert!(!expected || predicates.coarsened().matches(&keys));
        }
    }

    #[test]
    fn an_update_conflicts_only_with_readers_of_its_properties() {
        let (label, x, y) = (key(0), key(5), key(6));
        let reads = |properties| ReadKeys { predicates: Predicates::from_iter([&[label][..]]), properties };
        let write = |updated| WriteKeys { before: vec![label], after: vec![label], updated };
        let reads_x = reads(PropertySet::Named([x].into()));
        assert!(reads_x.conflicts(&write(Some(vec![x, y]))) && !reads_x.conflicts(&write(Some(vec![y]))));
        assert!(reads_x.conflicts(&write(None)) && reads(PropertySet::All).conflicts(&write(Some(vec![y]))));
    }
}
