//! The content-addressed blocks of a graph.
//!
//! The CID of an entity's *first block* is its permanent identity. Each update, deletion or re-creation appends a *version block*, which
//! links to the identity and the previous version and holds all properties after the change. Blocks are canonical DAG-CBOR, so any IPLD
//! tool can check a CID. `docs/internals/graph-format.md` has the layouts.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kotoba_base::limits::LABEL_BYTES_MAX;

use crate::{
    Cid, Properties, Value,
    model::{
        dag_cbor::{DagCborError, DagCborFault, Reader, Writer},
        value::ValueError,
    },
};

/// Whether an entity is a node or an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A node.
    Node,
    /// An edge, which is stored with its source node.
    Edge,
}

impl Kind {
    /// `node` or `edge`, as in blocks and responses.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Edge => "edge",
        }
    }

    /// The kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Node, Self::Edge].into_iter().find(|kind| kind.name() == name)
    }
}

impl std::fmt::Display for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// An entity's incarnation number: 1 when first created, and one more with each re-creation after a deletion. An edge records the
/// generations of its endpoints and is visible only while they match.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Generation(pub u64);

impl Generation {
    /// The node does not exist or is deleted.
    pub const NONE: Self = Self(0);
    /// The generation of a new entity.
    pub const FIRST: Self = Self(1);

    /// The generation after a re-creation.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl std::fmt::Display for Generation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// A decoded block.
#[derive(Clone, Debug, PartialEq)]
pub enum Block {
    /// The first block of a node.
    Node(NodeBlock),
    /// The first block of an edge.
    Edge(EdgeBlock),
    /// Any later version of either.
    Version(VersionBlock),
}

/// The first block of a node.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct NodeBlock {
    /// Distinguishes nodes with equal properties (an import's KEY).
    pub key: Option<String>,
    /// The properties at creation.
    pub properties: Properties,
}

/// The first block of an edge.
#[derive(Clone, Debug, PartialEq)]
pub struct EdgeBlock {
    /// The edge's type.
    pub label: String,
    /// The source node.
    pub source: Cid,
    /// The target node.
    pub target: Cid,
    /// The source's generation.
    pub source_generation: Generation,
    /// The target's generation.
    pub target_generation: Generation,
    /// The properties at creation.
    pub properties: Properties,
}

/// A later version of an entity.
#[derive(Clone, Debug, PartialEq)]
pub struct VersionBlock {
    /// The CID of the entity's first block.
    pub identity: Cid,
    /// The version before this one: the first block or another version block. [`Self::NO_PREVIOUS`] in an *initial version*, which
    /// takes the place of the first block if the transaction that created the entity has also changed it.
    pub previous: Cid,
    /// The generation of this version.
    pub generation: Generation,
    /// Whether this version is a tombstone, which has no properties.
    pub deleted: bool,
    /// All properties after the change.
    pub properties: Properties,
}

impl VersionBlock {
    /// The link of an initial version: a digest of zeros.
    pub const NO_PREVIOUS: Cid = Cid::from_digest([0; 32]);
}

/// Whether a block is a version without a predecessor.
pub(crate) fn is_initial_version(block: &[u8]) -> bool {
    matches!(Block::outline(block), Ok(Block::Version(version)) if version.previous == VersionBlock::NO_PREVIOUS)
}

/// A block's labels, property types and edge key, from feature level 3. Without them its encoding is that of earlier levels.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Marks {
    /// A node's labels.
    pub labels: BTreeSet<String>,
    /// The type tags of properties whose type the data model lacks: `date`, `duration` and so on.
    pub types: BTreeMap<String, String>,
    /// Distinguishes otherwise equal edges. Only first blocks have it.
    pub edge_key: Option<String>,
}

impl Marks {
    /// A quick test on the first bytes: `false` means that the block has no marks.
    #[must_use]
    pub fn may_be_in(block: &[u8]) -> bool {
        match block {
            [NODE_2, ..] | [VERSION_6, ..] => false,
            [NODE_3, rest @ ..] => !rest.starts_with(b"\x63key"),
            _ => true,
        }
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count() == 0 && self.edge_key.is_none()
    }

    fn count(&self) -> usize {
        usize::from(!self.labels.is_empty()) + usize::from(!self.types.is_empty())
    }

    fn write_types(&self, writer: &mut Writer) -> Result<(), ValueError> {
        if self.types.is_empty() {
            return Ok(());
        }
        writer.text("types");
        let text = |(name, kind): (&String, &String)| (name.clone(), Value::String(kind.clone()));
        writer.value(&Value::Map(self.types.iter().map(text).collect()))
    }

    fn write_labels(&self, writer: &mut Writer) -> Result<(), ValueError> {
        if self.labels.is_empty() {
            return Ok(());
        }
        writer.text("labels");
        writer.value(&Value::Array(self.labels.iter().cloned().map(Value::String).collect()))
    }

    fn read_types(&mut self, reader: &mut Reader<'_>) -> Result<u64, DagCborError> {
        if !reader.takes_key("types")? {
            return Ok(0);
        }
        let Value::Map(types) = reader.value()? else { return Err(unexpected()) };
        for (name, kind) in types {
            let Value::String(kind) = kind else { return Err(unexpected()) };
            self.types.insert(name, kind);
        }
        if self.types.is_empty() { Err(unexpected()) } else { Ok(1) }
    }

    fn read_labels(&mut self, reader: &mut Reader<'_>) -> Result<u64, DagCborError> {
        if !reader.takes_key("labels")? {
            return Ok(0);
        }
        let Value::Array(labels) = reader.value()? else { return Err(unexpected()) };
        for label in labels {
            let Value::String(label) = label else { return Err(unexpected()) };
            // Strict order makes the encoding canonical.
            if label.is_empty() || self.labels.last().is_some_and(|last| *last >= label) {
                return Err(unexpected());
            }
            self.labels.insert(label);
        }
        if self.labels.is_empty() { Err(unexpected()) } else { Ok(1) }
    }
}

fn unexpected() -> DagCborError {
    DagCborError { at: 0, fault: DagCborFault::Unexpected }
}

/// The first byte of a block: a CBOR map header with the number of entries.
const NODE_2: u8 = 0xa2;
const NODE_3: u8 = 0xa3;
const VERSION_6: u8 = 0xa6;

const NODE: &str = "node";
const EDGE: &str = "edge";
const VERSION: &str = "version";

impl NodeBlock {
    /// The canonical bytes.
    ///
    /// # Errors
    /// If a property cannot be encoded.
    pub fn encode(&self) -> Result<Bytes, ValueError> {
        self.encode_with(&Marks::default())
    }

    /// The canonical bytes, with marks.
    ///
    /// # Errors
    /// If a property cannot be encoded.
    pub fn encode_with(&self, marks: &Marks) -> Result<Bytes, ValueError> {
        let mut writer = Writer::with_capacity(512);
        writer.map(2 + usize::from(self.key.is_some()) + marks.count());
        if let Some(key) = &self.key {
            writer.text("key");
            writer.text(key);
        }
        writer.text("type");
        writer.text(NODE);
        marks.write_types(&mut writer)?;
        marks.write_labels(&mut writer)?;
        writer.text("properties");
        writer.properties(&self.properties)?;
        Ok(writer.finish().into())
    }

    /// Checks that the bytes are the canonical first block of a node, without building it. Returns its key.
    ///
    /// # Errors
    /// Reports the first invalid byte.
    pub fn check(bytes: &[u8]) -> Result<Option<&str>, DagCborError> {
        let mut reader = Reader::new(bytes);
        let key = Self::read_before_properties(&mut reader)?;
        reader.check_properties()?;
        reader.end()?;
        Ok(key)
    }

    /// The key in a node's valid first block.
    pub(crate) fn key_of(block: &[u8]) -> Result<Option<&str>, DagCborError> {
        let mut reader = Reader::new(block);
        reader.map()?;
        if reader.takes_key("key")? { reader.text().map(Some) } else { Ok(None) }
    }

    fn read_before_properties<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a str>, DagCborError> {
        let key = match reader.map()? {
            2 => None,
            3 => {
                reader.key("key")?;
                Some(reader.text()?)
            }
            _ => return Err(DagCborError { at: 0, fault: DagCborFault::Unexpected }),
        };
        reader.key("type")?;
        reader.key(NODE)?;
        reader.key("properties")?;
        Ok(key)
    }

    fn decode_rest(mut fields: Fields<'_>, marks: &mut Marks) -> Result<Self, DagCborError> {
        fields.read_marks(marks)?;
        let reader = &mut fields.reader;
        reader.key("properties")?;
        let properties = fields.depth.final_properties(reader)?;
        let key = fields.owned_key();
        fields.end(2)?;
        Ok(Self { key, properties })
    }
}

impl EdgeBlock {
    const ENTRIES: u64 = 7;

    /// The canonical bytes.
    ///
    /// # Errors
    /// If a property cannot be encoded.
    pub fn encode(&self) -> Result<Bytes, ValueError> {
        self.encode_with(&Marks::default())
    }

    /// The canonical bytes, with marks. Only nodes have labels, so those are omitted.
    ///
    /// # Errors
    /// If a property cannot be encoded.
    pub fn encode_with(&self, marks: &Marks) -> Result<Bytes, ValueError> {
        let mut writer = Writer::with_capacity(320);
        let more = usize::from(marks.edge_key.is_some()) + usize::from(!marks.types.is_empty());
        writer.map(Self::ENTRIES as usize + more);
        if let Some(key) = &marks.edge_key {
            writer.text("key");
            writer.text(key);
        }
        writer.text("type");
        writer.text(EDGE);
        writer.text("label");
        writer.text(&self.label);
        marks.write_types(&mut writer)?;
        writer.text("source");
        writer.link(self.source);
        writer.text("target");
        writer.link(self.target);
        writer.text("properties");
        writer.properties(&self.properties)?;
        writer.text("source_generation");
        writer.unsigned(self.source_generation.0);
        writer.text("target_generation");
        writer.unsigned(self.target_generation.0);
        Ok(writer.finish().into())
    }

    fn decode_rest(mut fields: Fields<'_>, marks: &mut Marks) -> Result<Self, DagCborError> {
        let reader = &mut fields.reader;
        reader.key("label")?;
        let label = reader.text()?.to_owned();
        fields.optional += marks.read_types(reader)?;
        reader.key("source")?;
        let source = reader.link()?;
        reader.key("target")?;
        let target = reader.link()?;
        reader.key("properties")?;
        let properties = fields.depth.properties(reader)?;
        reader.key("source_generation")?;
        let source_generation = Generation(reader.unsigned()?);
        reader.key("target_generation")?;
        let target_generation = Generation(reader.unsigned()?);
        marks.edge_key = fields.owned_key();
        fields.end(Self::ENTRIES)?;
        Ok(Self { label, source, target, source_generation, target_generation, properties })
    }
}

impl VersionBlock {
    const ENTRIES: u64 = 6;

    /// The canonical bytes.
    ///
    /// # Errors
    /// If a property cannot be encoded.
    pub fn encode(&self) -> Result<Bytes, ValueError> {
        self.encode_with(&Marks::default())
    }

    /// The canonical bytes, with marks.
    ///
    /// # Errors
    /// If a property cannot be encoded.
    pub fn encode_with(&self, marks: &Marks) -> Result<Bytes, ValueError> {
        let mut writer = Writer::with_capacity(512);
        writer.map(Self::ENTRIES as usize + marks.count());
        writer.text("type");
        writer.text(VERSION);
        marks.write_types(&mut writer)?;
        marks.write_labels(&mut writer)?;
        writer.text("deleted");
        writer.boolean(self.deleted);
        writer.text("identity");
        writer.link(self.identity);
        writer.text("previous");
        writer.link(self.previous);
        writer.text("generation");
        writer.unsigned(self.generation.0);
        writer.text("properties");
        writer.properties(&self.properties)?;
        Ok(writer.finish().into())
    }

    fn decode_rest(mut fields: Fields<'_>, marks: &mut Marks) -> Result<Self, DagCborError> {
        fields.read_marks(marks)?;
        let reader = &mut fields.reader;
        reader.key("deleted")?;
        let deleted = reader.boolean()?;
        reader.key("identity")?;
        let identity = reader.link()?;
        reader.key("previous")?;
        let previous = reader.link()?;
        reader.key("generation")?;
        let generation = Generation(reader.unsigned()?);
        reader.key("properties")?;
        // A tombstone must have none, which its readers check.
        let properties = if deleted { Depth::Values } else { fields.depth }.final_properties(reader)?;
        if fields.key.is_some() {
            return Err(unexpected());
        }
        fields.end(Self::ENTRIES)?;
        Ok(Self { identity, previous, generation, deleted, properties })
    }
}

/// How much of a block is decoded. The rest is left empty.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Its kind, links and generations. Only for a block that was checked before.
    Outline,
    /// Also its key. The rest is checked, including the lengths of a node's labels.
    Checked,
    Values,
}

impl Depth {
    /// The properties that a block ends with.
    fn final_properties(self, reader: &mut Reader<'_>) -> Result<Properties, DagCborError> {
        if self != Self::Outline {
            return self.properties(reader);
        }
        reader.skip_to_end();
        Ok(Properties::new())
    }

    fn properties(self, reader: &mut Reader<'_>) -> Result<Properties, DagCborError> {
        match self {
            Self::Outline => {
                (0..reader.map()?).try_for_each(|_| reader.skip().and_then(|()| reader.skip()))?;
            }
            Self::Checked => reader.check_properties()?,
            Self::Values => return reader.properties(),
        }
        Ok(Properties::new())
    }
}

/// A block decoder, positioned after the type.
struct Fields<'a> {
    reader: Reader<'a>,
    depth: Depth,
    /// The number of map entries, and of optional ones that were present.
    entries: u64,
    optional: u64,
    key: Option<&'a str>,
}

impl Fields<'_> {
    fn read_marks(&mut self, marks: &mut Marks) -> Result<(), DagCborError> {
        self.optional += marks.read_types(&mut self.reader)?;
        if self.depth == Depth::Values {
            self.optional += marks.read_labels(&mut self.reader)?;
        } else if self.reader.takes_key("labels")? {
            if self.depth == Depth::Checked { self.check_labels() } else { self.reader.skip() }?;
            self.optional += 1;
        }
        Ok(())
    }

    /// The labels must be ascending and not empty, and there must be at least one.
    fn check_labels(&mut self) -> Result<(), DagCborError> {
        let mut last = "";
        for _ in 0..self.reader.list()? {
            let label = self.reader.text()?;
            if label <= last || label.len() > LABEL_BYTES_MAX {
                return Err(unexpected());
            }
            last = label;
        }
        if last.is_empty() { Err(unexpected()) } else { Ok(()) }
    }

    fn owned_key(&self) -> Option<String> {
        self.key.filter(|_| self.depth != Depth::Outline).map(str::to_owned)
    }

    fn end(self, required: u64) -> Result<(), DagCborError> {
        if self.entries != required + self.optional {
            return Err(unexpected());
        }
        self.reader.end()
    }
}

impl Block {
    /// Reads a block of any of the three types.
    ///
    /// # Errors
    /// If the bytes are not a canonical block.
    pub fn decode(bytes: &[u8]) -> Result<Self, DagCborError> {
        Self::decode_with_marks(bytes).map(|(block, _)| block)
    }

    /// Like [`Self::decode`], with the block's marks.
    ///
    /// # Errors
    /// If the bytes are not a canonical block.
    pub fn decode_with_marks(bytes: &[u8]) -> Result<(Self, Marks), DagCborError> {
        Self::decode_to(bytes, Depth::Values)
    }

    /// Decodes a block to [`Depth::Outline`].
    pub(crate) fn outline(bytes: &[u8]) -> Result<Self, DagCborError> {
        Self::decode_to(bytes, Depth::Outline).map(|(block, _)| block)
    }

    pub(crate) fn decode_to(bytes: &[u8], depth: Depth) -> Result<(Self, Marks), DagCborError> {
        let mut reader = Reader::new(bytes);
        let entries = reader.map()?;
        let key = if reader.takes_key("key")? { Some(reader.text()?) } else { None };
        reader.key("type")?;
        let kind = reader.text()?;
        let mut marks = Marks::default();
        let fields = Fields { reader, depth, entries, optional: u64::from(key.is_some()), key };
        let block = match kind {
            NODE => NodeBlock::decode_rest(fields, &mut marks).map(Self::Node)?,
            EDGE => EdgeBlock::decode_rest(fields, &mut marks).map(Self::Edge)?,
            VERSION => VersionBlock::decode_rest(fields, &mut marks).map(Self::Version)?,
            _ => return Err(unexpected()),
        };
        Ok((block, marks))
    }

    /// The properties of this version.
    #[must_use]
    pub fn into_properties(self) -> Properties {
        match self {
            Self::Node(block) => block.properties,
            Self::Edge(block) => block.properties,
            Self::Version(block) => block.properties,
        }
    }
}

/// The digest of an entity's identity.
pub type Identity = [u8; 32];

/// Whether a node is deleted by this version.
pub(crate) fn is_tombstone(block: &[u8]) -> bool {
    matches!(Block::outline(block), Ok(Block::Version(version)) if version.deleted)
}
