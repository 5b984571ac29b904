//! The [conflict keys](kotoba_txn::ConflictKey) of the graph's reads and versions. They are part of the log format.
//!
//! | read | predicate |
//! |---|---|
//! | a node or edge by identity | node or edge, identity |
//! | nodes by labels and values | node, each label, each value |
//! | edges by type or endpoint | edge, type, source or target |
//! | edges by type and values | edge, type, each value |
//! | edges between two nodes | edge, type, source, target |
//! | any edge that was found | detached, its source |
//!
//! The last row is needed because a single write deletes a node without new versions of its edges. Readers look targets up by
//! identity.

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::StoreError;
use kotoba_txn::{ConflictKey, Predicate, WriteKeys};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Block, Marks, Properties, Value,
    model::block::Identity,
    read::mvcc::{Ends, Filter, ReadOp},
    state::changes::{ChangeRow, Getter},
    state::{
        index::{ValueHash, brief},
        rows,
        stored::Stored,
    },
};

/// Every live node has this key.
pub const NODE: ConflictKey = ConflictKey::broad(1);
/// Every live edge has this key.
pub const EDGE: ConflictKey = ConflictKey::broad(2);
/// The deletion of a node has this key.
const DETACHED: ConflictKey = ConflictKey::broad(3);

/// The key of a node's label or an edge's type.
#[must_use]
pub fn label(name: &str) -> ConflictKey {
    ConflictKey::broad(xxh3_64(name.as_bytes()))
}

/// The key of a property's name.
#[must_use]
pub fn property(name: &str) -> ConflictKey {
    narrow(b'p', &[name.as_bytes()])
}

/// The key of a property with a value. Values that Cypher finds equal have one key.
#[must_use]
pub fn value(name: &str, value: &ValueHash) -> ConflictKey {
    narrow(b'v', &[value, name.as_bytes()])
}

/// The key of one entity.
#[must_use]
pub fn identity(entity: &Identity) -> ConflictKey {
    narrow(b'i', &[entity])
}

/// The key of the edges that leave a node.
#[must_use]
pub fn source(node: &Identity) -> ConflictKey {
    narrow(b's', &[node])
}

/// The key of the edges that enter a node.
#[must_use]
pub fn target(node: &Identity) -> ConflictKey {
    narrow(b't', &[node])
}

/// The predicate of a reader that depends on a node staying alive.
pub(crate) fn deletion_of(node: &Identity) -> Predicate {
    vec![DETACHED, narrow(b'd', &[node])]
}

fn narrow(kind: u8, parts: &[&[u8]]) -> ConflictKey {
    // Setting up a streaming hasher takes longer than hashing a key.
    let (mut short, mut length) = ([kind; 64], 1);
    for part in parts {
        let Some(room) = short.get_mut(length..length + part.len()) else {
            return ConflictKey::narrow(xxh3_64(&[&[kind], &parts.concat()[..]].concat()));
        };
        room.copy_from_slice(part);
        length += part.len();
    }
    ConflictKey::narrow(xxh3_64(&short[..length]))
}

/// Reports the predicates of a read.
pub(crate) fn predicates(operation: &ReadOp, add: &mut dyn FnMut(Predicate)) {
    match operation {
        ReadOp::Nodes(nodes) => nodes.iter().for_each(|node| add(vec![NODE, identity(node)])),
        ReadOp::Edges(edges) => edges.iter().for_each(|edge| add(vec![EDGE, identity(edge)])),
        ReadOp::NodesLike(filters) => filters.iter().for_each(|filter| add(passing(NODE, filter))),
        ReadOp::EdgesLike(types) => edge_predicates(types, &[], add),
        ReadOp::Out(Ends { nodes, labels }) => {
            nodes.iter().for_each(|node| edge_predicates(labels, &[source(node)], add));
        }
        ReadOp::In(Ends { nodes, labels }) => {
            nodes.iter().for_each(|node| edge_predicates(labels, &[target(node)], add));
        }
        ReadOp::Names { of_edges: false } => add(vec![NODE]),
        ReadOp::Names { of_edges: true } => [EDGE, DETACHED].into_iter().for_each(|key| add(vec![key])),
        ReadOp::Changes(_) | ReadOp::History(_) => add(Vec::new()),
        // An id has no conflict key: a seek by id records the entity that it finds, or else a scan.
        ReadOp::Record(_) | ReadOp::Conflicts(_) | ReadOp::Candidates(_) | ReadOp::NumericIds(_) => {}
    }
}

/// The predicate of the nodes, or the edges, that pass a filter.
pub(crate) fn passing(kind: ConflictKey, Filter { labels, equal }: &Filter) -> Predicate {
    let values = equal.iter().map(|(name, hash)| value(name, hash));
    [kind].into_iter().chain(labels.iter().map(|name| label(name))).chain(values).collect()
}

pub(crate) fn edge_predicates(
    types: &[impl AsRef<str>],
    ends: &[ConflictKey],
    add: &mut dyn FnMut(Predicate),
) {
    if types.is_empty() {
        add([&[EDGE], ends].concat());
    }
    types.iter().for_each(|name| add([&[EDGE, label(name.as_ref())], ends].concat()));
}

/// The blocks before and after one write.
pub(crate) struct Versions {
    pub(crate) subject: Subject,
    pub(crate) before: Option<Bytes>,
    pub(crate) after: Bytes,
}

impl Versions {
    pub(crate) fn keys(&self) -> Result<WriteKeys, StoreError> {
        self.subject.write_keys(self.before.as_deref(), &self.after)
    }
}

/// What all versions of an entity have in common.
#[derive(Clone, Debug)]
pub(crate) enum Subject {
    Node(Identity),
    Edge([ConflictKey; 5]),
}

impl Subject {
    pub(crate) fn of_row(entity: &Stored) -> Result<Self, StoreError> {
        let own = entity.identity.digest();
        let Some(far) = entity.head.target else { return Ok(Self::Node(*own)) };
        let (near, name, _) = rows::parse_edge_key(&entity.key)?;
        Ok(Self::edge(own, name, near.digest(), far.node.digest()))
    }

    pub(crate) fn of_first_block(own: &Identity, block: &[u8]) -> Result<Self, StoreError> {
        match Block::outline(block) {
            Ok(Block::Node(_)) => Ok(Self::Node(*own)),
            Ok(Block::Edge(edge)) => {
                Ok(Self::edge(own, &edge.label, edge.source.digest(), edge.target.digest()))
            }
            Ok(Block::Version(_)) | Err(_) => Err(StoreError::Damaged("an entity's first version")),
        }
    }

    fn edge(own: &Identity, name: &str, from: &Identity, to: &Identity) -> Self {
        Self::Edge([EDGE, identity(own), label(name), source(from), target(to)])
    }

    /// The keys of a change from one block to the next.
    pub(crate) fn write_keys(&self, before: Option<&[u8]>, after: &[u8]) -> Result<WriteKeys, StoreError> {
        let (before, after) = (before.map(living).transpose()?.flatten(), living(after)?);
        let updated = before.as_ref().zip(after.as_ref()).and_then(|(old, new)| updated(old, new));
        let mut old_keys = self.keys(before.as_ref());
        if let (Self::Node(node), None) = (self, &after) {
            old_keys.extend(deletion_of(node));
        }
        let mut new_keys = self.keys(after.as_ref());
        old_keys.sort_unstable();
        new_keys.sort_unstable();
        Ok(WriteKeys { before: old_keys, after: new_keys, updated })
    }

    fn keys(&self, version: Option<&Content>) -> Vec<ConflictKey> {
        let Some((properties, marks)) = version else { return Vec::new() };
        let mut keys = match self {
            Self::Edge(keys) => keys.to_vec(),
            Self::Node(node) => vec![NODE, identity(node)],
        };
        keys.extend(marks.labels.iter().map(|name| label(name)));
        // Unlike the index, this covers nodes without labels: a scan finds those by value too.
        for (name, stored) in
            properties.iter().filter(|_| !mutant!(UnlabelledValuesLackKeys) || !marks.labels.is_empty())
        {
            let kind = marks.types.get(name).map(String::as_str);
            let kind = kind
                .or((mutant!(FloatKeyDiffersFromInteger) && matches!(stored, Value::Float(_)))
                    .then_some("float"));
            keys.extend(brief(stored, kind).map(|hash| value(name, &hash)));
        }
        keys
    }
}

type Content = (Properties, Marks);

/// `None` for a tombstone.
fn living(block: &[u8]) -> Result<Option<Content>, StoreError> {
    let (block, marks) = Block::decode_with_marks(block).map_err(|_| StoreError::Damaged("a block"))?;
    let is_tombstone = matches!(&block, Block::Version(version) if version.deleted);
    Ok((!is_tombstone).then(|| (block.into_properties(), marks)))
}

/// The properties that differ between two versions, unless their labels do.
fn updated((old, old_marks): &Content, (new, new_marks): &Content) -> Option<Vec<ConflictKey>> {
    let differs = |name: &&String| {
        !old.get(*name).zip(new.get(*name)).is_some_and(|(old, new)| is_identical(old, new))
            || old_marks.types.get(*name) != new_marks.types.get(*name)
    };
    let names = old.keys().chain(new.keys().filter(|name| !old.contains_key(*name)));
    (old_marks.labels == new_marks.labels).then(|| names.filter(differs).map(|name| property(name)).collect())
}

/// Stricter than equality: a reader can tell `0.0` from `-0.0`.
fn is_identical(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Float(one), Value::Float(other)) => one.to_bits() == other.to_bits(),
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_identical(one, other))
        }
        (Value::Map(one), Value::Map(other)) => {
            one.keys().eq(other.keys())
                && one.values().zip(other.values()).all(|(one, other)| is_identical(one, other))
        }
        _ => one == other,
    }
}

impl ChangeRow {
    /// Reads the version and its predecessor.
    pub(crate) fn versions(self, group: GroupId, get: Getter<'_>) -> Result<Versions, StoreError> {
        let entity = self.entity(group, get)?;
        let mut block = |index| entity.version_at(index, get).map(|(_, block)| block);
        let (before, after) = (self.predecessor.map(&mut block).transpose()?, block(self.when.index)?);
        Ok(Versions { subject: Subject::of_row(&entity)?, before, after })
    }
}
