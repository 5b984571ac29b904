//! A transaction's [`Footprint`], which advisory locks are taken on.
//!
//! A write has the keys of the entity's new version. Its old labels and values are not kept, so a reader by those is left to
//! validation, unless it writes the entity too.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use kotoba_graph::conflict::{EDGE, NODE, identity, label, source, target, value};
use kotoba_txn::{ConflictKey, Footprint, HotKeys, Predicate};

use crate::{Transaction, read_set::Reads, values, write_set::WriteSet};

/// The keys of each written entity. One that exists already is also a read: its next version names its predecessor.
fn writes(changes: &WriteSet) -> impl Iterator<Item = (Vec<ConflictKey>, Option<Predicate>)> {
    let nodes = changes.nodes.iter().map(|(id, changed)| {
        let labels = changed.now.iter().flat_map(|node| &node.labels).map(|name| label(name));
        let mut keys: Vec<_> = [NODE].into_iter().chain(labels).chain([identity(id)]).collect();
        let predecessor = changed
            .first
            .is_none()
            .then(|| keys.iter().copied().take(2.min(keys.len() - 1)).chain([identity(id)]).collect());
        for (name, stored) in changed.now.iter().flat_map(|node| &node.properties) {
            keys.extend(values::value_hash(name, stored).map(|hash| value(name, &hash)));
        }
        (keys, predecessor)
    });
    let edges = changes.edges.iter().map(|(id, changed)| {
        let mut keys = vec![EDGE, identity(id)];
        keys.extend(changed.place.iter().flat_map(|place| [source(&place.source), label(&place.kind)]));
        keys.extend(changed.now.iter().map(|edge| target(&edge.end.0)));
        (keys, changed.first.is_none().then(|| vec![EDGE, identity(id)]))
    });
    nodes.chain(edges)
}

impl Transaction {
    /// The footprint to lock, if the transaction has touched a hot key.
    pub fn hot_footprint(&self, HotKeys(hot): &HotKeys) -> Option<Footprint> {
        let writes_hot_key =
            writes(&self.write_set).any(|(keys, _)| keys.iter().any(|key| hot.contains_key(key)));
        if !writes_hot_key
            && (self.is_autocommit() || !hot.values().any(|is_read_for_update| *is_read_for_update))
        {
            return None;
        }
        let mut footprint =
            self.footprint(None, |keys| keys.last().is_some_and(|anchor| hot.contains_key(anchor)));
        let reads_hot_key = !writes_hot_key && footprint.read_for_update(|key| hot.get(&key) == Some(&true));
        (writes_hot_key || reads_hot_key).then_some(footprint)
    }

    /// `reads` are those that a commit has taken over. The keys of a residual predicate stand for a whole label, so the queue would
    /// serialize what validation allows: they are included only where `is_contended`.
    pub fn footprint(
        &self,
        reads: Option<&Reads>,
        is_contended: impl Fn(&[ConflictKey]) -> bool,
    ) -> Footprint {
        let mut footprint = Footprint::default();
        let predicates = reads
            .unwrap_or(&self.reads)
            .predicates()
            .filter(|(keys, is_coarse)| !is_coarse || is_contended(keys));
        predicates.for_each(|(keys, _)| footprint.read(keys.to_vec()));
        for (keys, predecessor) in writes(&self.write_set) {
            footprint.write(&keys);
            predecessor.into_iter().for_each(|predicate| footprint.read(predicate));
        }
        footprint
    }
}

/// Whether commits with residual predicates conflict often enough to queue: more than about one in five.
#[derive(Debug, Default)]
pub struct ConflictRate(AtomicU32);

impl ConflictRate {
    const CONFLICT_WEIGHT: u32 = 4;
    const HIGH: u32 = 3 * Self::CONFLICT_WEIGHT;

    pub fn on_commit(&self, has_conflict: bool) {
        let next = |score: u32| {
            if has_conflict {
                (score + Self::CONFLICT_WEIGHT).min(2 * Self::HIGH)
            } else {
                score.saturating_sub(1)
            }
        };
        self.0.store(next(self.0.load(Relaxed)), Relaxed);
    }

    pub fn is_high(&self) -> bool {
        self.0.load(Relaxed) >= Self::HIGH
    }
}
