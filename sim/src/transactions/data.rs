//! The small domain of labels, properties and entities that runs use, and its encoding as blocks.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    sync::LazyLock,
};

use bytes::Bytes;
use kotoba_base::InsertAll as _;
use kotoba_db_cluster::graph::{
    Block, Cid, EdgeBlock, Generation, Marks, NodeBlock, Properties, Value, VersionBlock,
    mvcc::{ValueHash, brief},
    read::EdgeEnds,
};

pub(crate) type Name = &'static str;

pub(crate) const LABELS: [Name; 2] = ["A", "B"];
/// Of equal length, so that the store sorts them alphabetically.
pub(crate) const EDGE_TYPES: [Name; 2] = ["R", "S"];
pub(crate) const PROPERTIES: [Name; 3] = ["x", "y", "z"];

/// A property value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scalar {
    Int(u8),
    /// Equal to the integer, but stored differently.
    Float(u8),
    /// Stored like the integer, but different by its type mark.
    Date(u8),
}

impl Scalar {
    /// The representative of all equal values.
    pub(crate) fn normalized(self) -> Self {
        if let Self::Float(number) = self { Self::Int(number) } else { self }
    }

    pub(crate) fn hash(self) -> ValueHash {
        let (value, kind) = self.stored();
        brief(&value, kind).expect("numbers are indexed")
    }

    /// The normalized value with this hash.
    pub(crate) fn of_hash(hash: &ValueHash) -> Option<Self> {
        static VALUES: LazyLock<BTreeMap<ValueHash, Scalar>> = LazyLock::new(|| {
            let all = (0..=u8::MAX).flat_map(|number| [Scalar::Int(number), Scalar::Date(number)]);
            all.map(|value| (value.hash(), value)).insert_all()
        });
        VALUES.get(hash).copied()
    }

    fn stored(self) -> (Value, Option<Name>) {
        match self {
            Self::Int(number) => (Value::Int(number.into()), None),
            Self::Float(number) => (Value::Float(number.into()), None),
            Self::Date(number) => (Value::Int(number.into()), Some("date")),
        }
    }
}

/// The labels and properties of one version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) labels: BTreeSet<Name>,
    pub(crate) properties: BTreeMap<Name, Scalar>,
}

impl Content {
    pub(crate) fn decode(block: &[u8]) -> Self {
        let (block, marks) = Block::decode_with_marks(block).expect("a read returns valid blocks");
        let stored = block.into_properties();
        let scalar = |name| match *stored.get(name)? {
            Value::Int(number) if marks.types.contains_key(name) => Some(Scalar::Date(number as u8)),
            Value::Int(number) => Some(Scalar::Int(number as u8)),
            Value::Float(number) => Some(Scalar::Float(number as u8)),
            _ => None,
        };
        Self {
            labels: LABELS.into_iter().filter(|label| marks.labels.contains(*label)).insert_all(),
            properties: PROPERTIES.into_iter().filter_map(|name| Some((name, scalar(name)?))).insert_all(),
        }
    }

    pub(crate) fn stored(&self) -> (Properties, Marks) {
        let labels = self.labels.iter().map(|&label| label.to_owned()).insert_all();
        let (mut properties, mut marks) = (Properties::new(), Marks { labels, ..Marks::default() });
        for (&name, scalar) in &self.properties {
            let (value, kind) = scalar.stored();
            properties.insert(name.to_owned(), value);
            marks.types.extend(kind.map(|kind| (name.to_owned(), kind.to_owned())));
        }
        (properties, marks)
    }
}

/// An entity's first version, whose hash is its identity.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) key: Option<String>,
    /// `None` for a node.
    pub(crate) ends: Option<EdgeEnds>,
    pub(crate) content: Content,
}

impl Origin {
    pub(crate) fn block(&self) -> Bytes {
        let ((properties, marks), key) = (self.content.stored(), self.key.clone());
        let block = match self.ends.clone() {
            None => NodeBlock { key, properties }.encode_with(&marks),
            Some(EdgeEnds { label, source, target, source_generation, target_generation }) => {
                EdgeBlock { label, source, target, source_generation, target_generation, properties }
                    .encode_with(&Marks { edge_key: key, ..marks })
            }
        };
        block.expect("the values are valid")
    }

    pub(crate) fn identity(&self) -> Cid {
        Cid::of(&self.block())
    }
}

/// Encodes a later version. One without content is a tombstone.
pub(crate) fn version_block(
    identity: Cid,
    generation: Generation,
    previous: Cid,
    content: Option<&Content>,
) -> Bytes {
    let (properties, marks) = content.map(Content::stored).unwrap_or_default();
    let block = VersionBlock { identity, previous, generation, deleted: content.is_none(), properties };
    block.encode_with(&marks).expect("the values are valid")
}

/// The entities that clients can name, whether they exist or not.
#[derive(Debug, Default)]
pub(crate) struct Directory {
    pub(crate) nodes: Vec<Cid>,
    pub(crate) edges: Vec<Cid>,
    /// The nodes that recent operations used, latest last. Choosing them provokes conflicts.
    pub(crate) recent: Vec<Cid>,
    /// The node that a transaction last tried to delete.
    pub(crate) last_deleted: Option<Cid>,
    pub(crate) origins: BTreeMap<Cid, Origin>,
    pub(crate) partitions: BTreeMap<Cid, usize>,
}

impl Directory {
    pub(crate) fn insert(&mut self, origin: Origin, partition: usize) -> Cid {
        let identity = origin.identity();
        if let btree_map::Entry::Vacant(unknown) = self.partitions.entry(identity) {
            unknown.insert(partition);
            if origin.ends.is_some() { &mut self.edges } else { &mut self.nodes }.push(identity);
            self.origins.insert(identity, origin);
        }
        identity
    }
}

/// A uniqueness constraint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Constraint {
    pub(crate) label: Name,
    pub(crate) property: Name,
}

impl Constraint {
    /// The value that no other node may have.
    pub(crate) fn value(self, content: &Content) -> Option<Scalar> {
        let value = content.properties.get(self.property).filter(|_| content.labels.contains(self.label));
        value.map(|value| value.normalized())
    }
}

/// The schema catalogue in the meta group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalogue {
    pub(crate) version: u64,
    pub(crate) constraints: BTreeSet<Constraint>,
}
