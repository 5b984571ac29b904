//! The conflict keys of reads and writes.
//!
//! A write has the keys of the entity's new version. Its old labels and values are not kept, so a reader by those is left to
//! validation, unless it writes the entity too.

use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

use super::super::{changes::Changes, values};
use crate::{
    graph::look::{Ends, Filter, Identity, Question},
    txn::{ConflictKey, Predicate},
};

const NODE: ConflictKey = ConflictKey::broad(1);
const EDGE: ConflictKey = ConflictKey::broad(2);

fn label(name: &str) -> ConflictKey {
    ConflictKey::broad(xxh3_64(name.as_bytes()))
}

fn narrow(kind: u8, parts: &[&[u8]]) -> ConflictKey {
    let mut hasher = Xxh3Default::new();
    hasher.update(&[kind]);
    parts.iter().for_each(|part| hasher.update(part));
    ConflictKey::narrow(hasher.digest())
}

fn identity(entity: &Identity) -> ConflictKey {
    narrow(b'i', &[entity])
}

fn source(node: &Identity) -> ConflictKey {
    narrow(b's', &[node])
}

fn target(node: &Identity) -> ConflictKey {
    narrow(b't', &[node])
}

/// Reports the predicates of a read.
pub(in crate::node::txn) fn read_keys(question: &Question, add: &mut dyn FnMut(Predicate)) {
    match question {
        Question::Nodes(nodes) => nodes.iter().for_each(|node| add(vec![NODE, identity(node)])),
        Question::Edges(edges) => edges.iter().for_each(|edge| add(vec![EDGE, identity(edge)])),
        Question::NodesLike(filters) => {
            for Filter { labels, equal } in filters {
                let values = equal.iter().map(|(name, value)| narrow(b'v', &[value, name.as_bytes()]));
                add([NODE].into_iter().chain(labels.iter().map(|name| label(name))).chain(values).collect());
            }
        }
        Question::EdgesLike(types) => edge_keys(types, None, add),
        Question::Out(Ends { nodes, labels }) => {
            nodes.iter().for_each(|node| edge_keys(labels, Some(source(node)), add));
        }
        Question::In(Ends { nodes, labels }) => {
            nodes.iter().for_each(|node| edge_keys(labels, Some(target(node)), add));
        }
        Question::Names { of_edges } => add(vec![if *of_edges { EDGE } else { NODE }]),
        Question::Record(_) => {}
    }
}

fn edge_keys(types: &[String], end: Option<ConflictKey>, add: &mut dyn FnMut(Predicate)) {
    if types.is_empty() {
        add([EDGE].into_iter().chain(end).collect());
    }
    types.iter().for_each(|name| add([EDGE, label(name)].into_iter().chain(end).collect()));
}

/// The keys of each written entity. One that exists already is also a read: its next version names its predecessor.
pub(super) fn writes(changes: &Changes) -> impl Iterator<Item = (Vec<ConflictKey>, Option<Predicate>)> {
    let nodes = changes.nodes.iter().map(|(id, changed)| {
        let labels = changed.now.iter().flat_map(|node| &node.labels).map(|name| label(name));
        let mut keys: Vec<_> = [NODE].into_iter().chain(labels).chain([identity(id)]).collect();
        let predecessor = changed
            .first
            .is_none()
            .then(|| keys.iter().copied().take(2.min(keys.len() - 1)).chain([identity(id)]).collect());
        for (name, value) in changed.now.iter().flat_map(|node| &node.properties) {
            keys.extend(values::brief_of(name, value).map(|value| narrow(b'v', &[&value, name.as_bytes()])));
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
