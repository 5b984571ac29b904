//! The conflict keys of a buffered write set.
//!
//! A write has the keys of the entity's new version. Its old labels and values are not kept, so a reader by those is left to
//! validation, unless it writes the entity too.

use kotoba_graph::conflict::{EDGE, NODE, identity, label, source, target, value};
use kotoba_txn::{ConflictKey, Predicate};

use crate::{commit::write_set::WriteSet, statement::values};

/// The keys of each written entity. One that exists already is also a read: its next version names its predecessor.
pub(super) fn writes(changes: &WriteSet) -> impl Iterator<Item = (Vec<ConflictKey>, Option<Predicate>)> {
    let nodes = changes.nodes.iter().map(|(id, changed)| {
        let labels = changed.now.iter().flat_map(|node| &node.labels).map(|name| label(name));
        let mut keys: Vec<_> = [NODE].into_iter().chain(labels).chain([identity(id)]).collect();
        let predecessor = changed
            .first
            .is_none()
            .then(|| keys.iter().copied().take(2.min(keys.len() - 1)).chain([identity(id)]).collect());
        for (name, stored) in changed.now.iter().flat_map(|node| &node.properties) {
            keys.extend(values::brief_of(name, stored).map(|hash| value(name, &hash)));
        }
        (keys, predecessor)
    });
    let edges = changes.edges.iter().map(|(id, changed)| {
        let mut keys = vec![EDGE, identity(id)];
        keys.extend(changed.place.iter().flat_map(|(start, name)| [source(start), label(name)]));
        keys.extend(changed.now.iter().map(|edge| target(&edge.end.0)));
        (keys, changed.first.is_none().then(|| vec![EDGE, identity(id)]))
    });
    nodes.chain(edges)
}
